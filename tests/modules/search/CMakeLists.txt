unit_test(test_query USES modules_search_core SUITES query pattern)
