# Scripts without test functions. tests/catalog.py finds the others.
script_test(compatibility/redis_suite.sh LABELS long)
script_test(compatibility/redis_suite.sh NAME valkey_suite ARGS --valkey LABELS long)
script_test(compatibility/redis_suite.sh NAME redis_suite_cluster ARGS --cluster LABELS long serial)
script_test(compatibility/clients.sh LABELS long io)
