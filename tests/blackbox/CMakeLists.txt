# Scripts without test functions. tests/catalog.py finds the others.
foreach(slice RANGE 1 8) # these slices share the CPUs with other tests, so each has fewer tests
    script_test(compatibility/redis_suite.sh NAME redis_suite.${slice} ARGS --slice ${slice} 8 LABELS long)
    script_test(compatibility/redis_suite.sh NAME valkey_suite.${slice} ARGS --valkey --slice ${slice} 8 LABELS long)
endforeach()
foreach(slice RANGE 1 4)
    script_test(compatibility/redis_suite.sh NAME valkey_suite_cluster.${slice} ARGS --cluster --valkey --slice ${slice} 4 LABELS long serial)
    script_test(compatibility/redis_suite.sh NAME redis_suite_cluster.${slice} ARGS --cluster --slice ${slice} 4 LABELS long serial)
endforeach()
script_test(compatibility/clients.sh LABELS long io)
