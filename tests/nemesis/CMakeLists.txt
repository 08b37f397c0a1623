script_test(nemesis.py ARGS --seconds 120 LABELS "cluster;long;two_cpus;races;disk")
