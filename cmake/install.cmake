# Runs during `cmake --install`, for the files that are edited, or depend on the prefix, which may be given only then.
# cmake/package.cmake sets `source`, `bindir`, `datadir` and `docdir`.
cmake_path(ABSOLUTE_PATH CMAKE_INSTALL_PREFIX NORMALIZE OUTPUT_VARIABLE prefix)
string(REGEX REPLACE "/$" "" prefix "${prefix}")
cmake_path(ABSOLUTE_PATH bindir BASE_DIRECTORY "${prefix}/")
cmake_path(ABSOLUTE_PATH datadir BASE_DIRECTORY "${prefix}/")
cmake_path(ABSOLUTE_PATH docdir BASE_DIRECTORY "${prefix}/")

# Installs a file of the source tree, with `old` replaced by `new`.
function(install_edited path destination old new)
  file(INSTALL "${source}/${path}" DESTINATION "${destination}")
  file(READ "${source}/${path}" text)
  string(REPLACE "${old}" "${new}" text "${text}")
  cmake_path(GET path FILENAME name)
  file(WRITE "$ENV{DESTDIR}${destination}/${name}" "${text}")
endfunction()

# The pages of docs/ are installed beside the README and the changelog, so their links lose "docs/".
foreach(page README.md CHANGELOG.md)
  install_edited(${page} "${docdir}" "docs/" "")
endforeach()

set(units "${prefix}/lib/systemd/system")
set(program "${bindir}/duramen")
if(program MATCHES " ")
  set(program "\"${program}\"")
endif()
foreach(unit duramen.service duramen-backup.service duramen-backup.timer duramen-backup-continuous.service)
  install_edited(packaging/${unit} "${units}" "=/usr/bin/duramen " "=${program} ")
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
