"""The suites of scripts/benchmark. The C files beside them are `duramen bench`, the load generator."""
