# For those who expect make; CMake does the work. docs/operations/setup.md says what is needed.
#
#   make                  builds the program, without the tests
#   make optimize         builds it again with a profile of a short load: it then runs a tenth fewer instructions
#   make install          installs it under PREFIX, and that under DESTDIR if there is one
#   make uninstall        removes what that has installed, except settings in /etc
#   make dist             a tarball of the sources, in BUILD
#   make tarball          a tarball of the optimised program, in BUILD
#   make clean            removes what was compiled
#
# BUILD may be a folder that CMake has configured already, such as build/release.

PREFIX ?= /usr/local
BUILD = build/make
CMAKE = cmake
CMAKE_FLAGS =
JOBS = $(shell getconf _NPROCESSORS_ONLN)

.PHONY: all optimize install uninstall dist tarball clean
.NOTPARALLEL:

all:
	@command -v $(CMAKE) >/dev/null || { echo "cmake is missing: install CMake 4.4 or newer" >&2; exit 1; }
	@test -f "$(BUILD)/cmake_install.cmake" || $(CMAKE) -S . -B "$(BUILD)" -G "Unix Makefiles" \
	    -DDURAMEN_TESTS=OFF -DDURAMEN_LTO=ON $(CMAKE_FLAGS)
	@! grep -qx DURAMEN_WERROR:BOOL=ON "$(BUILD)/CMakeCache.txt" || $(CMAKE) -DDURAMEN_WERROR=OFF $(CMAKE_FLAGS) "$(BUILD)"
	+@$(CMAKE) --build "$(BUILD)" --target installed $(if $(filter -j%,$(MAKEFLAGS)),,--parallel $(JOBS))

optimize: all
	@CMAKE="$(CMAKE)" scripts/optimize "$(BUILD)"

install: all
	DESTDIR="$(DESTDIR)" $(CMAKE) --install "$(BUILD)" --prefix "$(PREFIX)"

uninstall:
	@CMAKE="$(CMAKE)" scripts/package uninstall "$(BUILD)" "$(PREFIX)" "$(DESTDIR)"

dist:
	@scripts/package sources "$(BUILD)"

tarball: optimize
	@CMAKE="$(CMAKE)" scripts/package program "$(BUILD)" "$(BUILD)"

clean:
	@test ! -f "$(BUILD)/cmake_install.cmake" || $(CMAKE) --build "$(BUILD)" --target clean
