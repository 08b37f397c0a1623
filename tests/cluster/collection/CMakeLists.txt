unit_test(test_collection SOURCES test_collection.c shelf.c USES cluster_collection SUITES collection collection_cost)
