unit_test(test_query USES modules_search_core SUITES query pattern)
unit_test(test_vector USES modules_search_core SUITES vector LABELS search)
unit_test(test_expression USES modules_search_core SUITES expression cell LABELS search)
