unit_test(test_script USES cluster_script -Wl,--wrap=malloc,--wrap=calloc,--wrap=realloc
  SUITES script script_libraries script_sandbox script_limits script_functions script_faults)
