unit_test(test_http_parse SOURCES test_parse.c USES server_http_parse resp SUITES http_framing http_target http_percent http_query http_decimal http_host http_base64 http_json)
unit_test(test_http_txn SOURCES test_txn.c ../fake_node.c ../fake_backup.c ../fake_limits.c USES server_http server_redis SUITES http_txn)
unit_test(test_http_changes SOURCES test_changes.c USES server_http SUITES http_changes)
unit_test(test_http_news SOURCES test_news.c USES server_http SUITES http_news)
