#!/usr/bin/env python3
"""Backups with nobody watching: a folder of them, what is removed and what never is, --after, keys, the last success."""

import glob
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
from cluster import Cluster, private  # noqa: E402
from lib import Node, check, dump, eventually, labels, main, run, skip, temp_folder  # noqa: E402

ARGS = ["--ranges", "2", "--memory", "64MiB"]
METRIC = "duramen_backup_last_success_timestamp_seconds"


def read(path):
    with open(path, "rb") as file:
        return file.read()


def write(path, content):
    with open(path, "wb") as file:
        file.write(content)
    return path


def flipped(content, at):
    return content[:at] + bytes([content[at] ^ 1]) + content[at + 1:]


def backups(folder):
    return sorted(glob.glob(os.path.join(glob.escape(folder), "*.backup")))


def back_up(node, *flags, **env):
    result = run("backup", "--node", node.http_address, "--json", *flags, env=env)
    check(result.code == 0, result)
    return dict(json.loads(result.out), said=result.err)


def refused(code, says, *words):
    result = run(*words)
    check(result.code == code and says in result.err, words, code, says, result)


def last_success(node):
    at_ms = json.loads(node.http("GET", "/status")[2])["last_backup_ms"]
    check("\n%s %d\n" % (METRIC, (at_ms or 0) // 1000) in node.http("GET", "/metrics")[2].decode(), at_ms)
    return at_ms


class Loop:
    """`duramen backup --every`, and what it has printed."""

    def __init__(self, address, folder, *flags):
        self.out, self.err = (os.path.join(temp_folder(), name) for name in ("out", "err"))
        with open(self.out, "wb") as out, open(self.err, "wb") as err:
            self.process = subprocess.Popen(
                [lib.DURAMEN, "backup", "--node", address, "--dir", folder, "--every", "100ms", "--json", *flags],
                stdin=subprocess.DEVNULL, stdout=out, stderr=err, env=lib.own_environment(), preexec_fn=lib._die_with_parent())

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def rounds(self):
        return [json.loads(line) for line in read(self.out).split(b"\n")[:-1]]

    def next(self, field, count=1):
        """Waits for so many further rounds that have the field; returns the last."""
        before = len(self.rounds())

        def enough():
            check(self.process.poll() is None, "the loop has ended", read(self.err))
            return [each for each in self.rounds()[before:] if field in each][count - 1:]
        return eventually(enough, what="rounds with " + field)[-1]


def test_only_old_good_backups_of_this_cluster_go():
    folder = os.path.join(temp_folder(), "made by the command")
    keep = ("--dir", folder, "--keep", 2)
    with Node(args=ARGS) as node, Node(args=ARGS) as wiped:
        node.client().must("SET", "k", "v")
        made = [back_up(node, *keep) for _ in range(3)]
        first, second, third = (each["file"] for each in made)
        check([each["removed"] for each in made] == [[], [], [first]] and backups(folder) == [second, third], made)
        check(os.stat(folder).st_mode & 0o077 == 0 and os.stat(third).st_mode & 0o077 == 0)

        empty = [back_up(wiped, "--dir", folder, "--keep", 1) for _ in range(2)]
        check("another cluster" in empty[0]["said"] and backups(folder) == [second, third, empty[1]["file"]], empty)

        suffix = third[third.rindex("Z-"):]
        strangers = [
            write(os.path.join(folder, "monday.backup"), read(third)),
            write(os.path.join(folder, "duramen-20200230T000000.000" + suffix), read(third)),
            write(os.path.join(folder, "duramen-20200101T000000.000" + suffix), b"only its name is ours"),
            shutil.move(empty[1]["file"], os.path.join(folder, "duramen-20200102T000000.000" + suffix)),
            os.path.join(folder, "duramen-20200103T000000.000" + suffix)]
        os.symlink(second, strangers[-1])
        write(third, flipped(read(third), 300))
        partial = write(os.path.join(folder, "duramen-next.partial"), b"of a process that was killed" * 1000)
        fourth = back_up(node, *keep)
        check(fourth["removed"] == [] and third in fourth["said"], "a damaged one counts as kept", fourth)
        check(not os.path.exists(partial) and run("verify", fourth["file"]).code == 0)

        # it was made while the clock was ahead
        ahead = shutil.move(fourth["file"], os.path.join(folder, "duramen-20991231T235959.999" + suffix))
        fifth, sixth = back_up(node, *keep), back_up(node, *keep)
        check(fifth["file"].endswith("duramen-21000101T000000.000" + suffix) and "clock" in fifth["said"], fifth)
        check((fifth["removed"], sixth["removed"]) == ([second], [ahead]), fifth, sixth)
        left = sorted(strangers + [third, fifth["file"], sixth["file"]])
        check(backups(folder) == left, backups(folder))

        node.kill9()
        refused(1, node.http_address, "backup", "--node", node.http_address, "--dir", folder, "--keep", 1)
        check(backups(folder) == left and len(os.listdir(folder)) == len(left), os.listdir(folder))


def put(node, bucket, numbers, *options):
    node.client().must_all([("SELECT", bucket)] + [("SET", "key:%d" % i, "value", *options) for i in numbers])


@labels("long")
def test_the_last_backup_before_a_sharp_drop_stays():
    folder, key = temp_folder(), write(os.path.join(temp_folder(), "key"), os.urandom(32))
    os.chmod(key, 0o600)
    keep = ("--dir", folder, "--keep", 1, "--key-file", key)
    with Node(args=ARGS) as node:
        put(node, 0, range(1000))
        back_up(node, *keep)
        node.client().must("DEL", *["key:%d" % i for i in range(400)])
        full = back_up(node, *keep)
        check(full["said"] == "" and backups(folder) == [full["file"]], "a moderate drop", full)

        node.client().must("FLUSHALL")
        for count in (0, 10, 400, 900):  # other keys take the place of the lost ones
            put(node, 0, range(2000, 2000 + count))
            made = back_up(node, *keep)
            check(backups(folder) == [full["file"], made["file"]], count, backups(folder))
            check(made["kept"] == [full["file"]] and full["file"] in made["said"] and "600 keys" in made["said"], made)
        os.unlink(full["file"])
        made = back_up(node, *keep)
        check(made["said"] == "" and backups(folder) == [made["file"]], made)

        # a bucket that fills and drains keeps its largest backup and its last one, not one for each time
        largest = made
        for _ in range(3):
            node.client().must("FLUSHALL")
            back_up(node, *keep)
            put(node, 0, range(50))
            last = back_up(node, *keep)
        node.client().must("FLUSHALL")
        made = back_up(node, *keep)
        check(backups(folder) == [largest["file"], last["file"], made["file"]], backups(folder))
        check(len(glob.glob(os.path.join(folder, "*.keep"))) == 3, "those of the kept ones, and of the deleted one")


@labels("long")
def test_a_drop_in_one_bucket_counts_and_expiry_does_not():
    with Node(args=ARGS) as node:
        client = node.client()
        client.must("BUCKET", "CREATE", "orders", "MODE", "quorum")
        put(node, 0, range(3000))
        put(node, "orders", range(20))
        put(node, 1, range(20))
        client.must_all([("SELECT", 2), ("SET", "small", 1), ("RPUSH", "large", *range(5000))])
        for name, commands in (("1", [("SELECT", 1), ("FLUSHDB",), ("SET", "heartbeat", 1)]),
                               ("2", [("SELECT", 2), ("DEL", "large")]), ("orders", [("BUCKET", "DROP", "orders")])):
            keep = ("--dir", temp_folder(), "--keep", 3)
            full = back_up(node, *keep)["file"]
            client.must_all(commands)
            eventually(lambda: name != "2" or back_up(node, "--dir", temp_folder())["entries"] < 3080, what="no pages")
            made = [back_up(node, *keep) for _ in range(4)]
            check("bucket %s shrank" % name in made[0]["said"] and made[1]["said"] == "", made)
            check(backups(keep[1]) == [full] + [each["file"] for each in made[1:]], name, backups(keep[1]))

        keep = ("--dir", temp_folder(), "--keep", 1)
        put(node, 3, range(100), "PX", 1000)
        back_up(node, *keep)
        client.must("SELECT", 3)
        eventually(lambda: client.must("DBSIZE") == 0, what="expiry")
        check(back_up(node, *keep)["said"] == "" and len(os.listdir(keep[1])) == 1)


@labels("long")
def test_each_flush_is_one_line_of_the_log():
    def logged(nodes):
        return [line for node in nodes for line in node.stderr().splitlines() if "flush" in line or "dropped" in line]

    def expect(nodes, words, act):
        before = len(logged(nodes))
        act()
        eventually(lambda: len(logged(nodes)) > before, what="a line with " + words)
        check(len(logged(nodes)) == before + 1 and words in "".join(logged(nodes)), words, logged(nodes))

    def flush_over_http(node):
        check(node.http("POST", "/txn", json.dumps({"then": [["FLUSHDB"]]}))[0] == 200)

    with Node(args=ARGS) as node:
        client = node.client()
        client.must("SET", "k", "v")
        client.pipeline([("MULTI",), ("FLUSHALL",), ("DISCARD",), ("WATCH", "k"), ("SET", "k", 1), ("MULTI",), ("FLUSHALL",),
                         ("EXEC",), ("FLUSHALL", "nonsense"), ("BUCKET", "DROP", "absent")])
        expect([node], "command=FLUSHALL bucket=* client=127.0.0.1:", lambda: client.must("FLUSHALL"))
        expect([node], "FLUSHDB bucket=3", lambda: client.pipeline([("MULTI",), ("SELECT", 3), ("FLUSHDB",), ("EXEC",)]))
        expect([node], "FLUSHDB bucket=4", lambda: client.must("EVAL", "redis.call('SELECT', 4) redis.call('FLUSHDB')", 0))
        expect([node], "FLUSHDB bucket=0", lambda: flush_over_http(node))
        client.must("BUCKET", "CREATE", "orders", "MODE", "leader")
        expect([node], "bucket=orders", lambda: node.http("DELETE", "/buckets/orders"))
    with Cluster(3, ranges=4) as cluster:
        nodes, client = [cluster[i] for i in range(3)], cluster.client(2)
        client.must("BUCKET", "CREATE", "votes", "MODE", "quorum")
        expect(nodes, "FLUSHALL", lambda: client.must("FLUSHALL"))
        expect(nodes, "FLUSHDB bucket=votes", lambda: client.pipeline([("SELECT", "votes"), ("FLUSHDB",), ("SELECT", 0)]))
        expect(nodes, "with all its keys\" bucket=votes", lambda: client.must("BUCKET", "DROP", "votes"))
        with nodes[2].client() as hasty:
            hasty.send("SELECT", 5)
            hasty.read()
            expect(nodes, "FLUSHDB bucket=5", lambda: (hasty.send("FLUSHDB"), hasty.close()))


def test_the_command_after_and_the_last_success():
    root = temp_folder()
    folder, told = os.path.join(root, "x';exit 9;\"`exit 9` y"), os.path.join(root, "told")
    os.mkdir(folder)
    with Node(args=ARGS) as node:
        backup = ("backup", "--node", node.http_address)
        refused(1, "exit code 7", *backup, "--dir", folder, "--after", "exit 7")
        refused(1, "--after-timeout", *backup, "--dir", folder, "--after", "sleep 1000", "--after-timeout", "10ms")
        check(run(*backup, "--out", "-", text=False).code == 0)
        check(node.http("POST", "/backup/verified?cluster=" + "0" * 32)[0] == 409)
        check(len(backups(folder)) == 2 and last_success(node) is None)

        began = time.time()
        made = back_up(node, "--dir", folder, "--after", 'echo noise; printf "%s|%s" "$1" "$DURAMEN_BACKUP_FILE" >"$TOLD"', TOLD=told)
        check(read(told).decode() == made["file"] + "|" + made["file"] and made["recorded"], made)
        first = last_success(node)
        check(began - 1 <= first / 1000 <= time.time() + 1, began, first)

        node.client().must("ACL", "SETUSER", "saver", "on", ">secret", "%R~*", "+dump", "+acl|list")
        program = write(os.path.join(root, "copy"), b'#!/bin/sh\ncp "$1" "$1.copy"\n')
        os.chmod(program, 0o700)
        file = os.path.join(root, "plain")
        back_up(node, "--out", file, "--after", program, DURAMEN_USERNAME="saver", DURAMEN_PASSWORD="secret")
        second = last_success(node)
        check(read(file + ".copy") == read(file) and second > first, first, second)
        check(last_success(node.restart()) == second, "it is forgotten")


def test_encrypted_backups():
    root = temp_folder()
    key, file, broken, data = (os.path.join(root, name) for name in ("key", "backup", "broken", "data"))
    check(run("backup", "--make-key", key).code == 0 and os.stat(key).st_mode & 0o077 == 0)
    refused(1, "exists", "backup", "--make-key", key)
    noise = random.Random(1).randbytes(200000)
    other = write(os.path.join(root, "other"), noise[:32])
    with Node(args=ARGS) as node, Node(args=ARGS) as empty:
        node.client().must("SET", "k", noise)
        backup = ("backup", "--node", node.http_address)
        refused(1, "too short", *backup, "--out", file, "--key-file", write(broken, b"secret\n"))
        refused(1, "cannot be read", *backup, "--out", file, "--key-file", "")
        refused(2, "names the key file", *backup, "--out", key, "--key-file", key)
        made = back_up(node, "--out", file, "--key-file", key)
        whole = read(file)
        check(made["encrypted"] and made["bytes"] == len(whole) and noise[70000:70016] not in whole, made)
        piped = run(*backup, "--out", "-", "--key-file", other, text=False).out
        check(noise[70000:70016] not in piped)
        check(run("restore", "--in", "-", "--data", data, "--key-file", other, stdin=piped).code == 0)
        check(run("restore", "--in", file, "--node", empty.http_address, "--key-file", key).code == 0)
        with Node(data=data, args=ARGS) as restored:
            check(dump(restored.client()) == dump(empty.client()) == {b"k": (noise, -1)})

        series = ("--dir", os.path.join(root, "series"), "--keep", 1, "--key-file")
        old, new, newer = (back_up(node, *series, each) for each in (other, key, key))
        check(backups(series[1]) == [old["file"], newer["file"]] and "another key" in new["said"], new)
    refused(1, "give its key with --key-file", "verify", file)
    refused(1, "another key", "verify", file, "--key-file", other)
    one, two, three = (256 + i * (65536 + 33) for i in range(3))
    for says, content in (("cut off", whole[:two]), ("cut off", whole[:-1]), ("after its end", whole + b"x"),
                          ("out of order", whole[:one] + whole[two:three] + whole[one:two] + whole[three:]),
                          ("was changed", flipped(whole, two + 99)), ("header is damaged", flipped(whole, 20))):
        refused(3, says, "restore", "--in", write(broken, content), "--data", data + "2", "--key-file", key)
    check(sorted(os.listdir(root)) == ["backup", "broken", "data", "key", "other", "series"], os.listdir(root))


def test_two_loops_outlive_their_node_and_end_on_a_signal():
    folder = temp_folder()
    with Node(args=ARGS) as node:
        flags = (node.http_address, folder, "--keep", "2", "--after", 'test -s "$1"')
        with Loop(*flags) as one, Loop(*flags) as other:
            one.next("file", 2)
            other.next("file", 2)
            check(not [each for each in one.rounds() + other.rounds() if "error" in each], read(one.err), read(other.err))
            node.kill9()
            one.next("error", 2)
            other.next("error")
            names = [each["file"] for each in one.rounds() + other.rounds() if "file" in each]
            check(len(set(names)) == len(names) and backups(folder) == sorted(names)[-2:], names, backups(folder))
            for loop in one, other:
                loop.process.terminate()
                check(loop.process.wait(60) == 0)
    check(len(os.listdir(folder)) == 2, os.listdir(folder))


# ---- the long run ----

@labels("long")
def test_the_loop_follows_its_cluster():
    folder = temp_folder()
    with Cluster(3, ranges=4) as cluster:
        cluster.client(0).must("SET", "k", "v")
        with Loop(cluster[0].http_address, folder, "--keep", "2") as loop:
            identity = loop.next("file")["cluster_id"]
            cluster[0].freeze()
            loop.next("file", 3)
            cluster[0].kill9()
            with Node(args=ARGS + ["--http", cluster[0].http_address]):
                check(loop.next("file", 3)["keys"] == 1)
            check({each.get("cluster_id", identity) for each in loop.rounds()} == {identity})
        began = time.time() * 1000
        check(back_up(cluster[1], "--dir", folder)["recorded"])
        cluster[0].start()
        for node in cluster:
            eventually(lambda: (node.status()["last_backup_ms"] or 0) >= began, what="the last success on " + node.name)


@labels("long")
def test_a_signal_at_any_moment_leaves_whole_backups():
    folder, dice = temp_folder(), random.Random(lib.take_seed())
    with Node(args=ARGS) as node:
        node.client().must_all([("SET", i, dice.randbytes(100000)) for i in range(100)])
        for _ in range(2):
            back_up(node, "--dir", folder)
        for turn in range(30):
            with Loop(node.http_address, folder, "--keep", "2") as loop:
                if turn % 2 == 0:
                    eventually(lambda: glob.glob(folder + "/*.partial"), what="a round")
                else:
                    loop.next("file")
                time.sleep(dice.random() * 0.15)
                loop.process.send_signal(signal.SIGTERM if turn % 2 else signal.SIGKILL)
                loop.process.wait(60)
            others = len(os.listdir(folder)) - len(backups(folder))
            check(len(backups(folder)) >= 2 and others <= 1 - turn % 2, turn, os.listdir(folder))
            for file in backups(folder):
                check(run("verify", file).code == 0, file)


@labels("long")
def test_a_full_disk_removes_nothing():
    if not private():
        skip("a small disk needs root and namespaces")
    folder, dice = temp_folder(), random.Random(1)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "small", folder], check=True)
    try:
        with Node(args=ARGS) as node, Loop(node.http_address, folder, "--keep", "2") as loop:
            loop.next("file", 2)
            node.client().must("SET", "large", dice.randbytes(2 << 20))
            check("No space" in loop.next("error")["error"]["message"])
            kept, told = backups(folder), last_success(node)
            loop.next("error", 2)
            check(backups(folder) == kept and len(kept) == 2 and last_success(node) == told, kept)
            node.client().must("DEL", "large")
            check(loop.next("file")["removed"])
    finally:
        subprocess.run(["umount", folder], check=True)


if __name__ == "__main__":
    main()
