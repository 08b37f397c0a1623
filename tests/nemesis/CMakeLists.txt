script_test(nemesis.py ARGS --seconds 120 LABELS "cluster;once;long;threads;races;disk")
