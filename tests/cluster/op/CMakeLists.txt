unit_test(test_page SOURCES test_page.c ../../server/fake_node.c USES cluster_op SUITES page)
unit_test(test_fill_source USES cluster_op SUITES fill_source)
unit_test(test_clear USES cluster_op SUITES clear)
unit_test(test_keyspace SOURCES test_keyspace.c ../../server/fake_node.c USES cluster_command -Wl,--wrap=node_level
  SUITES keyspace)
unit_test(test_versioned SOURCES test_versioned.c ../../server/fake_node.c USES cluster_command -Wl,--wrap=node_level
  SUITES versioned)
unit_test(test_eval_time USES cluster_op SUITES eval_time)
unit_test(test_waiter SOURCES test_waiter.c ../../server/fake_node.c USES cluster_op SUITES waiter)
