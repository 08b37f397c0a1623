unit_test(test_acl USES cluster_acl SUITES acl)
