unit_test(test_pubsub USES modules_pubsub_core SUITES pubsub LABELS search)
