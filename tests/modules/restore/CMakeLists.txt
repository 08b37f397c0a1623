unit_test(test_fill_source USES modules_restore SUITES fill_source)
unit_test(test_downgrade USES modules_restore SUITES downgrade)
