unit_test(test_acl USES modules_acl_rules SUITES acl)
