unit_test(test_position USES modules_changefeed SUITES position)
