unit_test(test_gossip_record SOURCES test_gossip_record.c laws.c USES cluster_gossip SUITES gossip_record)
unit_test(test_gossip_histories SOURCES test_gossip_histories.c laws.c USES cluster_gossip SUITES gossip_histories LABELS search)
