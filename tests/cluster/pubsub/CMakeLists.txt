unit_test(test_pubsub USES cluster_pubsub SUITES pubsub)
