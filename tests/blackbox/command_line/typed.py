#!/usr/bin/env python3
"""What people type, as their editors, shells and systems give it on: it means the same, or is refused with the cause."""

import json
import os
import socket
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Node, NodeExited, RespError, check, eventually, in_time, labels, main, run, skip, temp_folder  # noqa: E402

MARK = b"\xef\xbb\xbf"


def saved_by_others(text):
    """(how, bytes) of a text file whose content is the same, and whether that may be refused."""
    lines = text.splitlines()
    plain = text.encode()
    return [
        ("windows", text.replace("\n", "\r\n").encode(), False),
        ("notepad", MARK + text.replace("\n", "\r\n").encode(), False),
        ("old mac", text.replace("\n", "\r").encode(), False),
        ("edited on two systems", (lines[0] + "\r\n" + "\n".join(lines[1:]) + "\n").encode(), False),
        ("no last line end", plain.rstrip(b"\n"), False),
        ("more lines at the end", plain + b"\n \n\n", False),
        ("powershell", text.encode("utf-16"), True),
        ("utf-16 without a mark", text.encode("utf-16-le"), True),
    ]


def write(folder, name, content, mode=0o600):
    path = os.path.join(folder, name)
    with open(path, "wb") as file:
        file.write(content if isinstance(content, bytes) else content.encode())
    os.chmod(path, mode)
    return path


SETTINGS = "name = alpha\ndata = %s/data\nmemory = 64MiB\nallowed-hosts = a.example,b.example\n"


@labels("long")
def test_a_configuration_file_means_what_its_writer_sees():
    folder = temp_folder()
    text = SETTINGS % folder
    wanted = run("config", "show", "--config", write(folder, "node.conf", text))
    variants = saved_by_others(text) + [
        ("remarks", text.replace("\n", "   # why\n").encode(), False),
        ("other remarks", text.replace("\n", "\t; why\n").encode(), False),
        ("quotes", "".join('%s = "%s"\n' % tuple(line.split(" = ")) for line in text.splitlines()).encode(), False),
        ("blanks", text.replace(" = ", "=").replace("\n", "  \n  ").encode(), False),
        ("copied from a page", text.replace(" = ", "\u00a0= ").encode(), False),
    ]
    for how, content, refusable in variants:
        write(folder, "node.conf", content)
        found = run("config", "show", "--config", os.path.join(folder, "node.conf"))
        if refusable:
            check(found.code == 2 and "UTF-16" in found.err, how, found)
        else:
            check((found.code, found.out, found.err) == (0, wanted.out, ""), how, found)


class NodeOfEnvironment(Node):
    def command(self):
        return [word for word in super().command() if word not in ("--data", self.data)]


@labels("quick")
def test_no_spelling_of_a_path_is_a_new_folder():
    """The data is found, or nothing is made."""
    folder = temp_folder()
    data = os.path.join(folder, "data")
    with Node(data=data) as node:
        node.client().must("SET", "k", "v")
        check(node.term() == 0)
    for typed in (data + "\r", data + "\u3000\u200e", '"%s" # the fast disk' % data):
        with NodeOfEnvironment(data=data, env={"DURAMEN_DATA": typed}) as node:
            check(node.client().cmd("GET", "k") == b"v", typed)
            check(node.term() == 0)
    for flag in ("--data=%s " % data, "--data=~/data", "--data=%s\n/x" % data, "--data=\u201c%s\u201d" % data):
        refused = run("serve", flag, "--listen", "off", "--http", "off", "--peer", "off")
        check(refused.code == 2 and "does not exist, and" in refused.err, flag, refused)
    for path in (folder + "/$(POD_NAME)", folder + "/${HOSTNAME}/data", data + '2"', data + "# fast", data + ";", data + "#fast"):
        refused = run("config", "check", "--data", path)
        check(refused.code == 2 and "does not exist, and" in refused.err, path, refused)
    for typed in (" #2", " #2/node", " ;2"):
        refused = run("config", "check", env={"DURAMEN_DATA": data + typed})
        check(refused.code == 2 and "in quotes" in refused.err, typed, refused)
    for command in (("restore", "--in", "/dev/null", "--data"), ("backup", "--out")):
        refused = run(*command, data + "2\r")
        check(refused.code == 2 and "control character" in refused.err, command, refused)
    check(os.listdir(folder) == ["data"], os.listdir(folder))


@labels("quick")
def test_a_folder_that_was_made_with_the_remark_in_its_name_is_found():
    folder = temp_folder()
    typed = os.path.join(folder, "data   # the fast disk")
    conf = write(folder, "node.conf", "data = %s\n" % typed)
    os.mkdir(typed)
    found = run("config", "show", "--config", conf)
    check(found.code == 0 and '"%s"' % typed in found.out and "rename it" in found.err, found)
    os.mkdir(os.path.join(folder, "data"))
    found = run("config", "show", "--config", conf)
    check(found.code == 2 and "both are there" in found.err, found)


@labels("long")
def test_nodes_and_commands_read_the_same_password():
    folder = temp_folder()
    for password, content in (("correct horse", MARK + b"correct horse\r\n"), ('a "b" #c', b'a "b" #c\nnot this\n')):
        path = write(folder, "password", content)
        with Node(args=["--password-file", path]) as node:
            check(node.client().cmd("AUTH", password) == "OK", password)
            for other in (content, password.encode()):
                listed = run("member", "list", "--node", node.http_address, "--password-file", write(folder, "other", other))
                check(listed.code == 0, listed)
    # who types the password leaves out what nobody sees, and who sends the file's line does not
    for hashed in (False, True):
        content = run("passwd", stdin=b"secret \n").out if hashed else b"secret \n"
        with Node(args=["--password-file", write(folder, "password", content)]) as node:
            for given, right in (("secret", True), ("secret ", True), ("secre", False), (" ", False)):
                check((node.client().cmd("AUTH", given) == "OK") == right, given)
    for content, why in (("secret".encode("utf-16"), "UTF-16"), (b"\nsecret\n", "first line"), (b"", "first line")):
        path = write(folder, "password", content)
        readers = [("serve", "--data", os.path.join(folder, "x"), "--password-file", path), ("passwd",)]
        if content != b"\nsecret\n":  # for commands an empty line is how scripts say that the node has none
            readers.append(("member", "list", "--password-file", path))
        for refused in (run(*reader, stdin=content) for reader in readers):
            check(refused.code in (1, 2) and why in refused.err and refused.out == "", content, refused)
    hashed = write(folder, "password", run("passwd", stdin=MARK + b"secret\r\n").out)
    check("hash" in run("member", "list", "--password-file", hashed).err)
    with Node(args=["--password-file", hashed]) as node:
        check(node.client().cmd("AUTH", "secret") == "OK")


@labels("quick")
def test_a_password_of_the_release_before_still_opens():
    folder = temp_folder()
    hashed = run("passwd", stdin=b"secret\n").out.strip()
    for typed, right, wrong in (
            ('"secret" # why', ("secret", '"secret" # why'), ("secret # other", "why")),
            ("blue horse #7", ("blue horse #7",), ("blue horse",)),
            ('"%s"' % hashed, ("secret",), (hashed, '"%s"' % hashed))):
        with Node(args=["--config", write(folder, "node.conf", "requirepass = %s\n" % typed)]) as node:
            for given in right + wrong:
                check((node.client().cmd("AUTH", given) == "OK") == (given in right), typed, given)


@labels("long")
def test_a_command_reads_only_the_first_line_of_its_password():
    pipe = os.path.join(temp_folder(), "pipe")
    os.mkfifo(pipe)
    for args, line in ((["--requirepass", "secret"], b"secret\n"), ([], b"\n")):
        with Node(args=args) as node, open(pipe, "r+b", buffering=0) as stays_open:
            stays_open.write(line)
            listed = run("member", "list", "--node", node.http_address, "--password-file", pipe)
            check(listed.code == 0, listed)


JOB = "# counts\nif exists(KEY[1]) {\n  fail 'it is there'\n}\nset KEY[1], ARG[1]\nreturn 'a\nb', 2\n"


@labels("long")
def test_a_job_is_the_same_however_it_was_saved():
    with Node(args=["--memory", "64MiB"]) as node:
        client = node.client()
        for index, (how, content, refusable) in enumerate(saved_by_others(JOB)):
            defined = client.cmd("JOB", "DEFINE", "count", content)
            if refusable:
                check(isinstance(defined, RespError) and "UTF-16" in str(defined), how, defined)
                continue
            check(defined == "OK", how, defined)
            answer = client.cmd("JOB", "RUN", "count", "KEYS", 1, "k%d" % index, "ARGS", 7)
            check(answer == [b"a\nb", 2], how, answer)
            check(client.cmd("GET", "k%d" % index) == b"7", how)
        body = MARK + json.dumps({"then": [["JOB", "DEFINE", "web", "\ufeff" + JOB]]}).encode()
        status, _, answer = node.http("POST", "/txn", body)
        check(status == 200, status, answer)
        status, _, answer = node.http("POST", "/txn", json.dumps({"then": []}).encode("utf-16"))
        check(status == 400 and b"UTF-16" in answer, status, answer)


@labels("long")
def test_an_executable_that_cannot_run_says_why():
    folder = temp_folder()
    os.chmod(folder, 0o755)
    write(folder, "windows", "#!/bin/sh\r\necho done\r\n", 0o755)
    write(folder, "options", "#!/bin/sh -e\r\necho done\r\n", 0o755)
    write(folder, "notepad", MARK + b"#!/bin/sh\necho done\n", 0o755)
    with Node(args=["--jobs-dir", folder]) as node:
        for name, why in (("windows", "CR LF"), ("options", "CR LF"), ("notepad", "byte-order mark"), ("absent", "no job")):
            answer = node.client().cmd("JOB", "RUN", name, "KEYS", 0)
            check(isinstance(answer, RespError) and why in str(answer), name, answer)


def refused_to_start(data, args, why):
    """A node that starts nevertheless is found out at once."""
    try:
        Node(data=data, args=args).close()
    except NodeExited as error:
        check(error.code == 2 and why in error.stderr, error.stderr)
        return
    check(False, "started", args)


def unused_address():
    with socket.create_server(("127.0.0.1", 0)) as server:
        return "127.0.0.1:%d" % server.getsockname()[1]


@labels("quick")
def test_a_folder_keeps_its_name_and_its_cluster():
    with Node(args=["--name", "a"]) as first, Node(args=["--name", "b"]) as other:
        join = ["--join", "127.0.0.1:%d" % first.peer_port]
        check(other.term() == 0)
        own = "127.0.0.1:%d" % other.peer_port
        for args, why in ((["--name", "c"], "name is c"), (join, "another cluster"),
                          (["--peer", own, "--join", own + "," + join[1]], "another cluster"),
                          (["--join", join[1] + "," + unused_address()], "another cluster")):
            refused_to_start(other.data, args, why)
        with Node(args=["--name", "c", *join]) as member:
            check(member.term() == 0)
            member.start()  # its own cluster may stay on the line
            eventually(lambda: len(json.loads(member.http("GET", "/status")[2])["members"]) == 2, what="it is a member")


@labels("long")
def test_a_join_line_that_leads_nowhere_delays_no_start():
    """All nodes may have the same file, which names each of them: also the one that starts first, and alone."""
    with Node(args=["--memory", "64MiB"]) as node:
        node.args += ["--peer", "127.0.0.1:%d" % node.peer_port]
        args = node.args
        nowhere = unused_address()
        for seeds in (nowhere, "127.0.0.1:%d" % node.peer_port):
            node.args = args + ["--join", seeds]
            began = time.monotonic()
            node.restart()
            in_time(time.monotonic() - began < 3, "it has waited for an answer that nobody gives", seeds)
            check(("no node at --join" in node.stderr()) == (seeds == nowhere), "it may be another cluster", node.stderr())


@labels("long")
def test_a_restored_folder_takes_the_name_that_it_is_given():
    folder = temp_folder()
    backup, data = os.path.join(folder, "backup"), os.path.join(folder, "restored")
    with Node(args=["--name", "a"]) as node:
        check(run("backup", "--node", node.http_address, "--out", backup).code == 0)
    check(run("restore", "--in", backup, "--data", data).code == 0)
    with Node(data=data, args=["--name", "f"]) as node:
        check(json.loads(node.http("GET", "/status")[2])["node"] == "f")
        check(node.term() == 0)
    # 0.2 left the backup's name in such a folder, and went on with any other on its line
    with Node(data=data, args=["--name", "g"]) as node:
        check("name is g" in node.stderr(), node.stderr())


@labels("long")
def test_a_secret_may_be_mounted_as_kubernetes_does():
    if os.geteuid() != 0:
        skip("it needs root")
    folder = temp_folder()
    os.mkdir(os.path.join(folder, "..data"))
    file = write(os.path.join(folder, "..data"), "secret", "a secret of the cluster\n", 0o440)
    os.symlink("..data/secret", os.path.join(folder, "secret"))
    args = ["--cluster-secret-file", os.path.join(folder, "secret")]
    with Node(args=args) as node:
        check("invisible characters" not in node.stderr(), node.stderr())
    for mode, owner in ((0o444, 0), (0o460, 0), (0o440, 12345)):
        os.chmod(file, mode)
        os.chown(file, owner, 0)
        refused_to_start(None, args, "can be read by other users")


@labels("long")
def test_cli_says_that_its_input_is_utf16():
    with Node(args=["--ranges", "2"]) as node:
        for flags in ([], ["--eval", "-"]):
            result = run("cli", "--node", node.http_address, *flags, stdin="PING\nPING\n".encode("utf-16"))
            check(result.code != 0 and "is UTF-16" in result.err and not result.out, flags, result)


@labels("long")
def test_a_file_of_redis_is_called_so():
    folder = temp_folder()
    for text in ("# comment\nbind 127.0.0.1 -::1\nport 6379\nrequirepass aHVudGVyMg==\n", "\ufeffREQUIREPASS\taHVudGVyMg==\r\n",
                 "sentinel auth-pass mymaster aHVudGVyMg==\n", "user default on >aHVudGVyMg== ~* +@all\n"):
        result = run("config", "check", "--config", write(folder, "file", text))
        check(result.code == 2 and "file of Redis" in result.err and result.err.count("\n") == 1, text, result)
        check("aHVudGVyMg" not in result.err, result)


@labels("long")
def test_no_error_repeats_a_secret():
    folder, secret = temp_folder(), "Xq7zzTop"
    key = "-----BEGIN PRIVATE KEY-----\n%s\n-----END PRIVATE KEY-----" % secret
    uses = [(["config", "check", "--config", write(folder, "file%d" % i, "name = a\nzone = b\n" + line % secret)], {})
            for i, line in enumerate(("requirepass %s==", "requirpass %s:x", "%s=", "join = redis://:%s@db", "http = 1 requirepass = %s"))]
    for url in ("redis://ann:%s@db:1", "rediss://:%s/ ,@x@db", "ann:%s@db", "redis://db?auth=%s", "db:1,password=%s",
                "redis://ann:%s" + "x" * 200 + "@db"):
        uses += [(["get", "k", "--node", url % secret], {}), (["status"], {"DURAMEN_NODE": url % secret}),
                 (["config", "check", "--join", url % secret], {}), (["status", url % secret], {}), ([url % secret], {})]
    uses += [(words, {}) for words in (
        ["bench", "--node", "redis://:%s@db" % secret], ["verify", "https://ann:%s@db/backup" % secret], ["get", "k", "-a" + secret],
        ["get", "k", "--password", secret], ["config", "check", "--password", "$" + secret], ["serve", "--requirepass " + secret],
        ["serve", "requirepass=" + secret], ["config", "check", "--cluster-secret", secret], ["secret", "show", secret],
        ["verify", write(folder, "backup", "x"), "--key-file", secret], ["passwd", secret], ["serve", "--requirepass", "my", secret],
        ["bench", "--password", "my", secret])]
    uses += [(["config", "check"], {"DURAMEN_TLS_KEY": key}), (["status"], {"DURAMEN_CERT_FILE": key})]
    for words, env in uses:
        result = run(*words, env=env)
        check(result.code != 0 and result.err and secret not in result.out + result.err, words, env, result)
    for path in (os.path.join(folder, "absent"), "absent.txt"):
        check(path in run("get", "k", "--password-file", path).err, "a path is named", path)


@labels("long")
def test_invisible_characters_part_no_nodes_and_lose_no_backup():
    folder, text = temp_folder(), b"0123456789abcdef0123456789abcdef"
    plain, marked, blank = (write(folder, name, content) for name, content in
                            (("plain", text + b"\n"), ("marked", MARK + text + b"\r\n"), ("blank", text + b" \n")))
    with Node(args=["--ranges", "2", "--cluster-secret-file", marked]) as first, \
            Node(args=["--cluster-secret-file", plain, "--join", first.ready["peer"], "--join-timeout", "30"]) as second:
        eventually(lambda: second.client().cmd("SET", "k", "v") == "OK", what="a write through the second node")
        for made_with, opened_with in ((plain, marked), (marked, blank), (blank, plain)):
            out = os.path.join(temp_folder(), "backup")
            check(run("backup", "--node", first.http_address, "--out", out, "--key-file", made_with).code == 0)
            check(run("verify", out, "--key-file", opened_with).code == 0, made_with, opened_with)
        check(run("verify", out, "--key-file", write(folder, "other", text + b"0")).code == 1)


@labels("long")
def test_every_address_of_a_long_join_list_is_asked():
    with Node(args=["--ranges", "2"]) as first:
        seeds = [unused_address() for _ in range(17)] + [first.ready["peer"]]
        with Node(args=["--join", ",".join(seeds), "--join-timeout", "30"]) as second:
            check(second.client().cmd("PING") == "PONG")


if __name__ == "__main__":
    main()
