unit_test(test_collection SOURCES test_collection.c shelf.c USES types_collection SUITES collection collection_order collection_cost LABELS search)
unit_test(test_stream SOURCES test_stream.c shelf.c USES types_collection SUITES stream stream_cost LABELS search)
unit_test(test_check SOURCES test_check.c shelf.c USES types_collection SUITES check)
unit_test(test_hints SOURCES test_hints.c shelf.c USES types_collection SUITES hints LABELS search)
