unit_test(test_quota USES modules_quota_ledger SUITES ledger heat LABELS search)
