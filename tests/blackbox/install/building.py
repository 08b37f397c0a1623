#!/usr/bin/env python3
"""What comes before the compiler: scripts/install-deps, CMake's check of the libraries, and who gets -Werror."""

import os
import pathlib
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import SOURCE, check, main, temp_folder  # noqa: E402

TEST_LABELS = ["long"]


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
    shutil.rmtree(root / "build")  # it remembers the libraries that were right
    for version, is_refused in ("1.0.1", True), ("0.9.90", True), ("0.9.36", False):
        (root / "lmdb.pc").write_text(module % version)
        output = configure()
        check(("lmdb %s is too new" % version in output) == ("lmdb" in output) == is_refused, version, output)


def copy_of_scripts():
    """scripts/run can build nothing there."""
    tree = folder_with({})
    for name in "scripts/run", "scripts/install-deps", "cmake/dependencies.cmake", "CMakePresets.json":
        (tree / name).parent.mkdir(exist_ok=True)
        shutil.copy(os.path.join(SOURCE, name), tree / name)
    return tree


def test_nothing_is_installed_on_a_system_whose_packages_cannot_build_it():
    offered = {"libcurl4-openssl-dev": "7.81.0-1", "liblmdb-dev": "1.0.1-1", "libnng-dev": "(none)"}
    tools = folder_with({
        "dpkg-query": "#!/bin/sh\n", "sudo": '#!/bin/sh\nexec "$@"\n',
        "pkg-config": '#!/bin/sh\ncase "$*" in *liburing) echo 2.9 ;; *) exit 1 ;; esac\n',  # built by hand
        "apt-get": '#!/bin/sh\necho "$*" >>"$0.log"\n',
        "apt-cache": '#!/bin/sh\ncase $2 in %s liburing-dev) v=2.1-2 ;; *) v=1:99-1 ;; esac\necho "  Candidate: $v"\n'
                     % " ".join("%s) v='%s' ;;" % pair for pair in offered.items())})
    output = call(copy_of_scripts() / "scripts/run", succeeds=False, PATH="%s:%s" % (tools, os.environ["PATH"]))
    for line in ("libcurl4-openssl-dev 7.81.0 is too old: 7.85", "liblmdb-dev 1.0.1 is too new", "libnng-dev is not available"):
        check(line in output, line, output)
    check("liburing" not in output and "zlib" not in output and "building" not in output, output)
    check("install" not in (tools / "apt-get.log").read_text())


def test_old_tools_are_named_and_never_taken_from_debian():
    def install_deps(group, succeeds, **versions):
        tools = folder_with({
            "dpkg-query": "#!/bin/sh\nprintf 'installed:%%s ' %s\n" % " ".join(packages),
            "apt-get": '#!/bin/sh\ntouch "$0.log"\n', "sudo": '#!/bin/sh\nexec "$@"\n',
            **{name: "#!/bin/sh\necho %s\n" % version for name, version in versions.items()}})
        output = call(SOURCE + "/scripts/install-deps", group, succeeds=succeeds, CC="cc", PATH="%s:%s" % (tools, os.environ["PATH"]))
        check(not (tools / "apt-get.log").exists(), output)
        return output

    packages = call(SOURCE + "/scripts/install-deps", "--list", "test").split()
    check(not {"gcc", "cmake", "nodejs", "npm"} & set(packages), packages)
    output = install_deps("test", False, cc="12", cmake="cmake version 3.25.1", node="")
    for line in "GCC 12 is too old: 16", "CMake 3.25.1 is too old: 4.4", "Node.js is missing: 26", "conda-forge":
        check(line in output, line, output)
    check("clang 19.1.7 is too old: 22" in install_deps("build", False, cc="clang version 19.1.7"))
    install_deps("build", True, cc="16", cmake="cmake version 4.10.0", node="v18.19.0")


def test_cmake_refuses_an_old_compiler():
    for name, version, is_refused in ("GNU", "15.2.0", True), ("Clang", "21.1.0", True), ("GNU", "16.1.0", False):
        script = folder_with({"check.cmake": 'macro(find_package)\nmessage(FATAL_ERROR "it goes on")\nendmacro()\n'
                                             "include(%s/cmake/dependencies.cmake)\n" % SOURCE}) / "check.cmake"
        output = call("cmake", "-DCMAKE_C_COMPILER_ID=" + name, "-DCMAKE_C_COMPILER_VERSION=" + version, "-P", script, succeeds=False)
        check(("GCC 16 or clang 22" if is_refused else "it goes on") in output, name, version, output)


def test_another_distribution_is_told_what_it_lacks_or_builds():
    tools = folder_with({})
    for name in os.listdir("/usr/bin"):
        if not name.startswith(("apt", "dpkg", "ninja")) and name not in ("cc", "cmake"):
            (tools / name).symlink_to("/usr/bin/" + name)
    for name in "cc", "cmake":
        (tools / name).symlink_to(shutil.which(name))
    tree = copy_of_scripts()
    (tree / "main.c").write_text('#include <stdio.h>\nint main(void) { return puts("it runs") < 0; }\n')
    (tree / "CMakeLists.txt").write_text("""cmake_minimum_required(VERSION 4.4)
        project(duramen C)
        set(DURAMEN_CRITERION ON)
        include(cmake/dependencies.cmake)
        add_executable(duramen main.c)""")
    (tree / "scripts/optimize").symlink_to("/bin/true")
    modules = folder_with({})
    for folder in call("pkg-config", "--variable", "pc_path", "pkg-config").strip().split(":"):
        for path in pathlib.Path(folder).glob("*.pc"):
            if path.name not in ("criterion.pc", "jansson.pc"):
                shutil.copy(path, modules)
    system = {"PATH": str(tools), "PKG_CONFIG_LIBDIR": str(modules)}

    check("lacks ninja" in call(tree / "scripts/install-deps", succeeds=False, **system))
    (tools / "ninja").symlink_to(shutil.which("ninja"))
    check("jansson is missing" in call(tree / "scripts/install-deps", succeeds=False, **system))
    shutil.copy(call("pkg-config", "--variable", "pcfiledir", "jansson").strip() + "/jansson.pc", modules)
    check("it runs" in call(tree / "scripts/run", **system))
    check("group docs" in call(tree / "scripts/install-deps", "docs", succeeds=False, **system))


def test_a_warning_stops_only_the_build_of_the_tests():
    """The real presets, Makefile and scripts/run build a small program, each in the folder that the tests have configured."""
    tree = folder_with({
        "main.c": "#warning from a newer compiler\nint main(void) { return 0; }\n",
        "scripts/install-deps": "#!/bin/sh\n",
        "CMakeLists.txt": """cmake_minimum_required(VERSION 4.4)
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
