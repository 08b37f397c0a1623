script_test(apps.py ARGS test_while_the_leader_is_killed_and_comes_back LABELS "cluster;once")
script_test(apps.py NAME apps_through_each ARGS test_on_one_node test_through_each_of_three_nodes test_each_is_the_first_to_use_its_bucket
  test_clients_of_sentinel_take_the_next_node LABELS "cluster;once;long;threads")
foreach(library bullmq rq sidekiq)
  script_test(queues.py NAME queue_${library} ARGS test_${library} LABELS "cluster;once;long")
endforeach()
script_test(queues.py NAME queue_spared ARGS test_nothing_is_lost_or_doubled_when_the_leader_is_another_node
  LABELS "cluster;once;long")
script_test(queues.py NAME queue_growth ARGS test_no_error_while_the_cluster_grows_and_shrinks LABELS "cluster;once;long")
script_test(suites.py NAME library_suites LABELS "once;long")
script_test(tls_clients.py ARGS test_a_sample LABELS once)
script_test(tls_clients.py NAME tls_clients_all LABELS "cluster;once;long")
script_test(rights.py NAME apps_as_users LABELS "cluster;once;long")
script_test(moving.py NAME queue_moves_in LABELS "cluster;once;long")
