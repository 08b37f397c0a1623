# Runs during `cmake --install`, for the files that depend on the prefix, which may be given only then.
# cmake/package.cmake sets `source`, `bindir` and `datadir`.
cmake_path(ABSOLUTE_PATH CMAKE_INSTALL_PREFIX NORMALIZE OUTPUT_VARIABLE prefix)
string(REGEX REPLACE "/$" "" prefix "${prefix}")
cmake_path(ABSOLUTE_PATH bindir BASE_DIRECTORY "${prefix}/")
cmake_path(ABSOLUTE_PATH datadir BASE_DIRECTORY "${prefix}/")

set(units "${prefix}/lib/systemd/system")
set(program "${bindir}/duramen")
if(program MATCHES " ")
  set(program "\"${program}\"")
endif()
foreach(unit duramen.service duramen-backup.service duramen-backup.timer duramen-backup-continuous.service)
  file(INSTALL "${source}/packaging/${unit}" DESTINATION "${units}")
  file(READ "${source}/packaging/${unit}" text)
  string(REPLACE "=/usr/bin/duramen " "=${program} " text "${text}")
  file(WRITE "$ENV{DESTDIR}${units}/${unit}" "${text}")
endforeach()

set(functions site-functions)
if(prefix STREQUAL "/usr" AND EXISTS /etc/debian_version)
  set(functions vendor-completions)
endif()
file(INSTALL "${source}/scripts/completion/_duramen" DESTINATION "${datadir}/zsh/${functions}")

# Only an installation into /usr writes outside its prefix, and never over an operator's settings.
foreach(name duramen.conf backup.conf)
  file(INSTALL "${source}/packaging/${name}" DESTINATION "${datadir}/duramen")
  if(prefix STREQUAL "/usr" AND NOT EXISTS "$ENV{DESTDIR}/etc/duramen/${name}")
    file(INSTALL "${source}/packaging/${name}" DESTINATION /etc/duramen)
  endif()
endforeach()
