unit_test(test_wire USES exec_wire SUITES forward_wire versions)
unit_test(test_page SOURCES test_page.c ../server/fake_node.c ../server/fake_backup.c ../server/fake_limits.c USES commands SUITES page)
unit_test(test_keyspace SOURCES test_keyspace.c ../server/fake_node.c ../server/fake_backup.c ../server/fake_limits.c USES commands -Wl,--wrap=node_level
  SUITES keyspace)
unit_test(test_versioned SOURCES test_versioned.c ../server/fake_node.c ../server/fake_backup.c ../server/fake_limits.c USES commands -Wl,--wrap=node_level
  SUITES versioned)
unit_test(test_waiter SOURCES test_waiter.c ../server/fake_node.c ../server/fake_backup.c ../server/fake_limits.c USES commands SUITES waiter)
