# `cmake --install`, and a Debian package by `cpack -G DEB` in the build folder.
if(NOT TARGET duramen)
  return()
endif()
include(GNUInstallDirs)
set(CMAKE_INSTALL_DEFAULT_DIRECTORY_PERMISSIONS
  OWNER_READ OWNER_WRITE OWNER_EXECUTE GROUP_READ GROUP_EXECUTE WORLD_READ WORLD_EXECUTE)
set(packaging ${PROJECT_SOURCE_DIR}/packaging)

install(TARGETS duramen RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
install(DIRECTORY docs/ DESTINATION ${CMAKE_INSTALL_DOCDIR} PATTERN man EXCLUDE PATTERN *.in EXCLUDE)
install(FILES scripts/completion/duramen.bash
  DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions RENAME duramen)
install(FILES scripts/completion/duramen.fish DESTINATION ${CMAKE_INSTALL_DATADIR}/fish/vendor_completions.d)
install(FILES ${packaging}/duramen.sysusers DESTINATION lib/sysusers.d RENAME duramen.conf)
install(CODE "
  set(source [[${PROJECT_SOURCE_DIR}]])
  set(bindir [[${CMAKE_INSTALL_BINDIR}]])
  set(datadir [[${CMAKE_INSTALL_DATADIR}]])
  set(docdir [[${CMAKE_INSTALL_DOCDIR}]])
  include([[${CMAKE_CURRENT_LIST_DIR}/install.cmake]])")
# all that is installed, and nothing else
add_custom_target(installed)
add_dependencies(installed duramen changelog)

find_program(SCDOC scdoc)
if(SCDOC)
  set(manual ${PROJECT_BINARY_DIR}/duramen.1.gz)
  add_custom_command(OUTPUT ${manual}
    COMMAND sh -c "'${SCDOC}' < '${PROJECT_SOURCE_DIR}/docs/man/duramen.1.scd' | gzip -9n > '${manual}'"
    DEPENDS ${PROJECT_SOURCE_DIR}/docs/man/duramen.1.scd VERBATIM)
  add_custom_target(manual ALL DEPENDS ${manual})
  install(FILES ${manual} DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
  add_dependencies(installed manual)
else()
  message(STATUS "scdoc is not installed, so the man page is left out")
endif()
set(changelog ${PROJECT_BINARY_DIR}/changelog.gz)
add_custom_command(OUTPUT ${changelog} COMMAND sh -c "gzip -9nc '${packaging}/changelog' > '${changelog}'"
  DEPENDS ${packaging}/changelog VERBATIM)
add_custom_target(changelog ALL DEPENDS ${changelog})
install(FILES ${changelog} ${packaging}/copyright DESTINATION ${CMAKE_INSTALL_DOCDIR})
# Lua is linked statically, so its licence goes with the program.
install(FILES /usr/share/doc/liblua5.1-0-dev/copyright DESTINATION ${CMAKE_INSTALL_DOCDIR} RENAME lua.copyright OPTIONAL)

set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGING_INSTALL_PREFIX /usr)
set(CPACK_SET_DESTDIR ON)
set(CPACK_INSTALL_PREFIX /usr)
set(CPACK_STRIP_FILES ON)
set(CPACK_PACKAGE_NAME duramen)
set(CPACK_PACKAGE_CONTACT "The Duramen authors <maintainers@duramen.invalid>")
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "durable key-value store for Redis clients")
set(CPACK_DEBIAN_PACKAGE_DESCRIPTION
"Duramen speaks the Redis protocol and HTTP, and acknowledges a write when it
is on disk. Data is kept in LMDB, new writes in memory, and a write-ahead log
is before both, so that many clients share one disk write.

The same program is the client. Installing it starts no service.")
set(CPACK_DEBIAN_PACKAGE_SECTION database)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_DEPENDS passwd)
set(CPACK_DEBIAN_PACKAGE_SUGGESTS redis-tools)
set(CPACK_DEBIAN_PACKAGE_PROVIDES duramen-tools)
set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA ${packaging}/postinst ${packaging}/prerm ${packaging}/postrm ${packaging}/conffiles)
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
include(CPack)
