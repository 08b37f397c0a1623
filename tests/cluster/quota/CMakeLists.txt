unit_test(test_quota USES cluster_quota SUITES ledger heat)
