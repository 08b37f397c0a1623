"""The suites that measure one node beside other servers."""
