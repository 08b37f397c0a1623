#!/usr/bin/env python3
"""What comes before the compiler: scripts/install-deps, CMake's check of the libraries, and who gets -Werror."""

import os
import pathlib
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import SOURCE, check, main, temp_folder  # noqa: E402


def call(*command, succeeds=True, cwd=None, **variables):
    done = subprocess.run(command, cwd=cwd, env=dict(os.environ, **variables), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, timeout=300)
    check((done.returncode == 0) == succeeds, command, done.returncode, done.stdout)
    return done.stdout


def folder_with(files):
    folder = pathlib.Path(temp_folder())
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
        (folder / name).chmod(0o755)
    return folder


def test_an_absent_package_does_not_keep_the_others_out():
    tools = folder_with({
        "dpkg-query": "#!/bin/sh\necho installed:file\n",
        "sudo": '#!/bin/sh\nexec "$@"\n',
        "apt-get": '#!/bin/sh\ncase "$*" in *lintian*) exit 100 ;; *--simulate*) ;; *) echo "$*" >>"$0.log" ;; esac\n'})
    output = call(SOURCE + "/scripts/install-deps", "docs", succeeds=False, PATH="%s:%s" % (tools, os.environ["PATH"]))
    installed = (tools / "apt-get.log").read_text().split()
    check(": lintian could not be installed" in output, output)
    check("scdoc" in installed and "fakeroot" in installed and "file" not in installed, installed)


def test_cmake_names_every_library_that_is_too_old_or_missing():
    module = "Name: any\nDescription: any\nVersion: %s\n"
    root = folder_with({
        "liburing.pc": module % "2.2", "libcurl.pc": module % "7.74.0", "lmdb.pc": module % "0.9.17",
        "usr/lib/cmake/nng/nng-config.cmake": "", "usr/lib/cmake/nng/nng-config-version.cmake": "set(PACKAGE_VERSION 1.1.1)\n"})

    def configure():
        return call("cmake", "-S", SOURCE, "-B", root / "build", "-DCMAKE_FIND_ROOT_PATH=%s" % root,
                    "-DCMAKE_FIND_ROOT_PATH_MODE_PACKAGE=ONLY", succeeds=False, PKG_CONFIG_LIBDIR=str(root), PKG_CONFIG_PATH="")

    output = configure()
    for line in ("liburing 2.2 is too old: 2.3 or newer is needed (on Debian: liburing-dev)", "libcurl 7.74.0 is too old",
                 "nng 1.1.1 is too old", "jansson is missing"):
        check(line in output, line, output)
    check("lmdb" not in output, output)
    (root / "liburing.pc").write_text(module % "2.10")
    output = configure()
    check("liburing" not in output and "libcurl" in output, "after an upgrade", output)


def test_a_warning_stops_only_the_build_of_the_tests():
    """The real presets, Makefile and scripts/run build a small program, each in the folder that the tests have configured."""
    tree = folder_with({
        "main.c": "#warning from a newer compiler\nint main(void) { return 0; }\n",
        "scripts/install-deps": "#!/bin/sh\n",
        "CMakeLists.txt": """cmake_minimum_required(VERSION 3.25)
            project(duramen C)
            option(DURAMEN_WERROR "" OFF)
            add_compile_options($<$<BOOL:${DURAMEN_WERROR}>:-Werror>)
            add_executable(duramen main.c)
            add_custom_target(installed DEPENDS duramen)"""})
    for name in "CMakePresets.json", "Makefile", "scripts/run":
        shutil.copy(os.path.join(SOURCE, name), tree / name)
    for command in "cmake --preset release && cmake --build --preset release", "scripts/run", "make BUILD=build/release":
        call("cmake", "--preset", "release", "-DDURAMEN_WERROR=ON", cwd=tree)
        call("cmake", "--build", "--preset", "release", cwd=tree, succeeds=False)
        call("sh", "-c", command, cwd=tree)


if __name__ == "__main__":
    main()
