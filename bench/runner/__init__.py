"""What all suites share: the command line, the servers and the table of results."""
