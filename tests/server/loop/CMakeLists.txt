unit_test(test_loop USES server_loop SUITES loop_epoll loop_uring loop_threads)
unit_test(test_tls SOURCES test_tls.c USES server_loop tls_client SUITES tls gate)
