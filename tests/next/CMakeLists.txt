# The program as the next release may be, for tests of upgrades. Not installed.
set(wrapped node_open net_nng_open op_execute op_turn)
add_executable(duramen_next next.c release.c $<TARGET_OBJECTS:duramen>)
get_target_property(libraries duramen LINK_LIBRARIES)
target_link_libraries(duramen_next PRIVATE ${libraries})
foreach(name ${wrapped})
  target_link_options(duramen_next PRIVATE -Wl,--wrap=${name})
endforeach()
