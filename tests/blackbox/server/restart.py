#!/usr/bin/env python3
"""A restart needs only the folder: what it remembers of the last start, and what it refuses to do without."""

import os
import shutil
import socket
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import pki  # noqa: E402
from lib import (  # noqa: E402
    EXIT_DAMAGED, EXIT_FAILED, EXIT_USAGE, Node, NodeExited, check, eventually, labels, main, run, skip, temp_folder)

TEST_LABELS = ["disk"]


class Bare(Node):
    """Gets no address that its args do not have."""

    def command(self):
        return self.wrapper + [self.program, "serve", "--data", self.data] + [str(arg) for arg in self.args]

    def again(self, *args):
        if self.alive():
            self.kill9()
        self.args = list(args)
        return self.start()

    def refused(self, code, *args):
        try:
            self.again(*args)
        except NodeExited as ended:
            check(ended.code == code, "exit code", ended.code, ended.stderr)
            return ended.stderr
        return check(False, "it started", args)

    def note(self):
        with open(os.path.join(self.data, "last-start"), encoding="utf-8") as file:
            return file.read()


ANY = ["--listen", "0", "--http", "0", "--peer", "0"]


def write(name, text):
    path = os.path.join(temp_folder(), name)
    with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "w", encoding="utf-8") as file:
        file.write(text)
    return path


def occupy(port):
    return socket.create_server(("127.0.0.1", port))


def shown(node, name, *flags):
    lines = run("config", "show", "--data", node.data, *flags).out.splitlines()
    return next(line.split()[2] for line in lines if line.split()[0] == name)


def test_addresses_and_settings_come_back():
    with Bare(args=ANY + ["--zone", "east", "--weight", "2", "--enable-debug-command", "--ranges", "1"]) as node:
        first = node.ready
        check(node.again().ready == first, first, node.ready)
        check([shown(node, name) for name in ("zone", "weight", "enable-debug-command")] == ["east", "2", "no"])
        node.kill9()
        with occupy(node.resp_port), occupy(node.peer_port):
            now = node.again().ready
            check(now["http"] == first["http"] and now["resp"] != first["resp"] and now["peer"] != first["peer"], now)

        node.again("--listen", now["resp"], "--http", "off")
        note = node.note()
        node.kill9()
        with occupy(node.resp_port):
            said = node.refused(EXIT_FAILED, "--zone", "west")
        check(now["resp"] in said and "last served" in said and "--listen" in said and said.count("\n") == 1, said)
        check(node.note() == note, "a start that failed was remembered")
        check(node.again().ready == dict(now, http="off"), node.ready)
        second = run("serve", "--data", node.data)
        check(second.code == EXIT_FAILED and "port" not in second.err, second)

        node.again(*ANY)
        check(shown(node, "weight") == "1", "all three addresses begin afresh")


def test_what_was_protected_stays_so():
    password = write("password", "correct horse\n")
    with Bare(args=ANY + ["--password-file", os.path.relpath(password), "--ranges", "1"]) as node:
        node.wrapper = ["env", "-C", "/"]
        check(node.again().client().cmd("GET", "k").word == "NOAUTH")
        os.unlink(password)
        check("--password-file" in node.refused(EXIT_USAGE))
        node.again("--requirepass", "battery staple")
        check("horse" not in node.note() and "staple" not in node.note() and "argon" not in node.note(), node.note())
        check("with a password" in node.refused(EXIT_USAGE))


def test_a_damaged_note_is_said():
    with Bare(args=ANY + ["--ranges", "1"]) as node:
        node.kill9()
        damaged = node.note().replace("127.0.0.1", "127.0.0.2")
        with open(os.path.join(node.data, "last-start"), "w", encoding="utf-8") as file:
            file.write(damaged)
        check("last-start" in node.refused(EXIT_DAMAGED, "--listen", "0", "--http", "0"))
        verified = run("verify", node.data)
        check(verified.code == EXIT_DAMAGED and "last-start" in verified.out + verified.err, verified)
        check("is damaged" in node.again(*ANY).stderr())
        check(node.ready == node.again().ready)


@labels("long")
def test_a_line_that_leaves_the_file_holds_no_more():
    addresses = "listen = 0\nhttp = 0\n"
    with Bare(args=["--config", write("a.conf", addresses + "weight = 3\n"), "--peer", "off"]) as node:
        node.again()
        check(shown(node, "weight") == "3")
        check(node.again("--config", write("b.conf", addresses)).ready["peer"] == "off")
        check(shown(node, "weight") == "1")


def test_a_start_that_needs_no_address_from_the_folder_is_taken_at_its_word():
    """As the packaged settings, and scripts for a single node, which name no peer address. With a password and no secret,
    the default one is not listened on."""
    settings = write("a.conf", "listen = 0\nhttp = 0\n")
    with Bare(args=["--config", settings, "--requirepass", "for once", "--weight", "2", "--ranges", "1"]) as node:
        node.kill9()
        for flags in ["--config", settings], ["--listen", "0", "--http", "0"]:
            said = run("config", "show", "--data", node.data, *flags)
            check(said.code == 0 and "last-start" not in said.out, said)
        check(run("config", "show", "--data", node.data, "--listen", "0").code == EXIT_USAGE)
        check("settings=weight,requirepass" in node.again(*ANY).stderr(), node.stderr())


def test_a_remembered_address_is_no_way_round_tls_or_in_the_way_of_a_rescue():
    files, password = pki.Pki(), write("password", "correct horse\n")
    with socket.create_server(("127.0.0.2", 0)) as free:
        port = free.getsockname()[1]
    address = f"127.0.0.2:{port}"
    with Bare(args=["--listen", address, "--http", "off", "--peer", "off", "--password-file", password]) as node:
        node.kill9()
        check(shown(node, "listen", "--rescue") == f"127.0.0.1:{port}" and shown(node, "http", "--rescue") == "off")
        check(shown(node, "listen", *files.serve(), "--tls-listen", address) != address)
        check(shown(node, "listen", *files.serve()) == address)


@labels("long")
def test_memory_is_remembered_as_it_was_asked_for():
    """The next machine may have more."""
    with Bare(args=ANY + ["--memory", "1024GiB", "--ranges", "1"]) as node:
        check("given memory 1024GiB\n" in node.note() and shown(node, "memory") != "1024GiB", node.note())


@labels("long")
def test_tls_comes_back():
    files = pki.Pki()
    with Bare(args=ANY + files.serve(clients="required")) as node:
        check(node.ready == node.again().ready and ":" in node.ready["tls-http"], node.ready)
        check(shown(node, "tls-clients") == "required")
        shutil.rmtree(files.folder)
        check("--tls-cert" in node.refused(EXIT_USAGE))
        check("tls-resp" not in node.again("--tls-listen", "off", "--tls-http", "off").ready)


@labels("long")
def test_three_nodes_with_a_secret_find_each_other():
    flags = ANY + ["--cluster-secret-file", write("secret", "a secret of all three nodes, long enough\n")]
    with Bare(args=flags) as first, Bare(args=flags + ["--join", first.ready["peer"]]) as second, \
            Bare(args=flags + ["--join", first.ready["peer"]]) as third:
        nodes = first, second, third
        eventually(lambda: third.client().cmd("SET", "k", "v") == "OK")
        for node in nodes:
            node.kill9()
        for node in nodes:
            check(node.ready == node.again().ready)
        eventually(lambda: second.client().cmd("GET", "k") == b"v")


@labels("long")
def test_a_restored_folder_remembers_nothing():
    with Bare(args=ANY) as node:
        backup, data = os.path.join(temp_folder(), "backup"), os.path.join(temp_folder(), "data")
        check(run("backup", "--node", node.http_address, "--out", backup).code == 0)
        check(run("restore", "--in", backup, "--data", data).code == 0)
        check("last-start" not in run("config", "show", "--data", data).out)


@labels("long")
def test_root_opens_nothing_that_the_user_names():
    if os.geteuid() != 0:
        skip("only root can become another user")
    above, password = temp_folder(), write("password", "correct horse\n")
    os.chmod(above, 0o755)
    with Bare(os.path.join(above, "data"), ANY + ["--user", "65534", "--password-file", password]) as node:
        check("--password-file" in node.refused(EXIT_USAGE, "--user", "65534"))
        check("--user" in node.refused(EXIT_USAGE, "--password-file", password))
        check(node.ready == node.again("--user", "65534", "--password-file", password).ready)


main()
