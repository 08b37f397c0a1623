# Crashes of the real program: process death, power loss, a full disk.
script_test(kill9.py LABELS crash)
script_test(powercut.py LABELS crash)
script_test(diskfull.py LABELS crash)
script_test(first_start.py LABELS "crash;long")
script_test(sweeps.py ARGS test_one_kill9 LABELS crash)
script_test(sweeps.py NAME sweeps.kill9 ARGS test_kill9 LABELS "crash;long")
script_test(sweeps.py NAME sweeps.power ARGS test_power_cuts LABELS "crash;long")
