unit_test(test_vector USES modules_search_core SUITES vector)
