script_test(nemesis.py ARGS --seconds 120 LABELS "cluster;long;threads;races;disk")
