# Crashes of the real program: process death, power loss, a full disk.
script_test(kill9.py LABELS crash)
script_test(powercut.py LABELS crash)
script_test(diskfull.py LABELS "crash;long")
script_test(first_start.py ARGS test_a_first_start_that_is_killed LABELS "crash;long")
script_test(first_start.py NAME first_start.full ARGS test_a_first_start_on_a_disk_that_gets_full LABELS "crash;long")
script_test(first_start.py NAME first_start.power ARGS test_a_first_start_in_a_power_cut LABELS "crash;long")
script_test(first_start.py NAME first_start.join ARGS test_a_join_that_is_killed
  test_a_first_start_after_a_restore_that_is_killed LABELS "crash;long")
script_test(first_start.py NAME first_start.restore ARGS test_a_restore_that_is_killed
  test_a_restore_into_an_empty_folder_that_is_killed test_a_restore_on_a_disk_that_gets_full
  test_a_restore_in_a_power_cut LABELS "crash;long")
script_test(sweeps.py ARGS test_one_kill9 LABELS crash)
script_test(sweeps.py NAME sweeps.kill9 ARGS test_kill9 LABELS "crash;long")
script_test(sweeps.py NAME sweeps.power ARGS test_power_cuts LABELS "crash;long")
