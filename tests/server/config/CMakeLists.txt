unit_test(test_config USES server_config SUITES config suggest)
unit_test(test_machine USES server_config SUITES machine)
