unit_test(test_eval_time USES commands SUITES eval_time)
unit_test(test_script USES modules_lua_sandbox -Wl,--wrap=malloc,--wrap=calloc,--wrap=realloc
  SUITES script script_libraries script_sandbox script_limits script_functions script_faults LABELS search)
