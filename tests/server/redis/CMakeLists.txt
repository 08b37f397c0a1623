unit_test(test_command_table USES server_redis SUITES command_table)
unit_test(test_session USES server_redis SUITES session LABELS search)
