#!/usr/bin/env python3
"""The `backup` command of an earlier release gets a format that it knows, and that release restores the file.

The default run only sends such a command's request, and restores with this build. The long run uses the releases."""

import os
import subprocess
import sys
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import DURAMEN, Client, Node, Result, check, eventually, labels, main, run, temp_folder  # noqa: E402
from regroup_backup import ARGS, back_up, contents, fill, format_of, restored_folder  # noqa: E402
from regroup_backup import set_layout, stop_half_way, succeed  # noqa: E402
from released import V0_1, V0_2, V0_7, V0_8, released  # noqa: E402

COMMITS = {"0.1.0": V0_1, "0.2.0": V0_2, "0.7.0": V0_7, "0.8.0": V0_8}
FORMATS = {"0.1.0": 2, "0.2.0": 4, "0.7.0": 6, "0.8.0": 7}
ONCE = ("DURAMEN.ONCE", "client", 1, "INCR", "counter")


class Command:
    def __init__(self, version: str, is_real: bool) -> None:
        self.version, self.is_real = version, is_real
        self.program = released(COMMITS[version]) if is_real else DURAMEN
        self.file = os.path.join(temp_folder(), "backup")

    def back_up(self, node: Node) -> Result:
        if self.is_real:
            return run("backup", "--out", self.file, "--node", node.http_address, program=self.program)
        status, _, body = node.http("GET", "/backup", headers={"User-Agent": f"duramen/{self.version}"})
        with open(self.file, "wb") as out:
            out.write(body)
        return Result(0, "", "") if status == 200 else Result(1, "", body.decode())

    def must(self, *words: object) -> None:
        done = run(*words, program=self.program)
        check(done.code == 0, self.version, words, done)

    def start(self, data: str | None = None) -> Node:
        node = Node(data=data, args=ARGS, start=False)
        node.program = self.program
        return node.start()

    def copy_of(self, node: Node) -> Node:
        done, folder = self.back_up(node), os.path.join(temp_folder(), "data")
        check(done.code == 0 and format_of(self.file) <= FORMATS[self.version], self.version, done)
        self.must("verify", self.file)
        succeed("verify", self.file)
        self.must("restore", "--in", self.file, "--data", folder)
        return self.start(folder)

    def check_refusal(self, node: Node, what: str) -> None:
        done = self.back_up(node)
        check(done.code == 1 and what in done.err and "back up with duramen" in done.err and "damaged" not in done.err,
              self.version, done)


def everything(node: Node) -> list[dict[bytes, Any]]:
    return [contents(node.client(), bucket) for bucket in (0, 1, "named")]


def version_of(node: Node) -> int:
    headers = {name.lower(): value for name, value in node.http("GET", "/kv/counter")[1].items()}
    return int(headers["etag"].strip('"'))


def check_copy(command: Command, node: Node) -> None:
    with command.copy_of(node) as copy:
        check(everything(copy) == everything(node), command.version)
        check(copy.client().must(*ONCE) == 1 and version_of(copy) == version_of(node), command.version)
        check(copy.client().must("INCR", "counter") == 2 and version_of(copy) > version_of(node))
        if command.is_real:  # and the copy can be upgraded again
            check(copy.term() == 0)
            copy.program = DURAMEN
            succeed("move", "resume", "--node", copy.start().http_address)
            succeed("move", "limit", "default", "--node", copy.http_address)
            set_layout(copy.client(), "SPREAD")
            check(copy.client().must("DECR", "counter") == 1 and everything(copy) == everything(node))


def fill_strings(client: Client) -> None:
    for bucket in ("dropped", "named", 1, 0):
        client.must("SELECT", bucket)
        client.must_all([("SET", f"key {i}", f"{bucket} {i}".ljust(4000)) for i in range(300 if bucket == 0 else 10)])
    client.must("BUCKET", "DROP", "dropped")
    set_layout(client, "TOGETHER")
    client.must(*ONCE)


def check_layouts(command: Command, node: Node) -> None:
    """Bucket 0 is gathered under its staged numbers, and then half spread."""
    fill_strings(node.client())
    if FORMATS[command.version] >= 5:
        fill(node.client())
    set_layout(node.client(), "SPREAD", 1)
    set_layout(node.client(), "TOGETHER", "named")
    if command.is_real:
        check_copy(command, node)
    stop_half_way(node, "SPREAD")
    check_copy(command, node)


def test_layouts_force_no_newer_format() -> None:
    with Node(args=ARGS) as node:
        check_layouts(Command("0.1.0", False), node)
        check_copy(Command("0.7.0", False), node)


def check_release(version: str) -> None:
    command = Command(version, True)
    with Cluster(3, ranges=4) as cluster:
        check_layouts(command, cluster[1])
        if version != "0.1.0":  # it has no online restore
            with command.start() as target:
                command.must("restore", "--in", command.file, "--node", target.http_address)
                check(everything(target) == everything(cluster[1]))


@labels("long")
def test_0_1_and_0_2_restore_their_backups() -> None:
    check_release("0.1.0")
    check_release("0.2.0")


@labels("long")
def test_0_7_and_0_8_restore_their_backups() -> None:
    check_release("0.7.0")
    check_release("0.8.0")


@labels("long")
def test_buckets_of_each_mode_keep_all_keys() -> None:
    """A key of a directory bucket is stored in the range that has its lease, which need not be the range of its slot."""
    modes, keys = ("directory", "quorum", "gossip"), [b"k%d" % i for i in range(100)]
    with Cluster(3, ranges=4) as cluster:
        for mode in modes:
            cluster.client().must("BUCKET", "CREATE", mode, "MODE", mode)
            client = cluster[1].enter(mode)
            for key in keys * 2:
                client.must("SET", key, key)
        set_layout(cluster.client(), "TOGETHER")
        for version in ("0.2.0", "0.7.0"):
            with Command(version, True).copy_of(cluster[0]) as copy:
                for mode in modes:
                    check(copy.client().must_all([("SELECT", mode), *(("GET", key) for key in keys)])[1:] == keys, version, mode)


def check_newer_forms(command: Command) -> None:
    """0.7.0 has all this data, but stores it in other forms. The cut leaves stale members for a while."""
    reads = [("XRANGE", "stream", "-", "+"), ("XPENDING", "stream", "group"), ("ZRANGE", "z", 0, -1), ("ZCARD", "z"),
             ("ZMSCORE", "z", *range(0, 60000, 50)), ("ACL", "DRYRUN", "anna", "GET", "k"), ("AUTH", "anna", "secret")]
    with Node(args=ARGS) as node:
        client = node.client()
        client.must("ACL", "SETUSER", "anna", "on", ">secret", "~*", "+@all")
        client.must("BUCKET", "SET", 0, "MAXKEYS", 2)
        client.must_all([("XADD", "stream", "*", "field", i) for i in range(500)])
        client.must("XGROUP", "CREATE", "stream", "group", 0)
        client.must("XREADGROUP", "GROUP", "group", "worker", "STREAMS", "stream", ">")
        for first in range(0, 60000, 20000):
            client.must("ZADD", "z", *(word for i in range(first, first + 20000) for word in (i, i)))
        set_layout(client, "TOGETHER")
        client.must("ZREMRANGEBYRANK", "z", 100, -300)
        with command.copy_of(node) as copy:
            for read in reads:
                check(copy.client().must(*read) == client.must(*read), read[:3])
            eventually(lambda: "OOM" in str(copy.client().cmd("SET", os.urandom(8), 1)), what="the quota")


def test_newer_forms_of_older_data_are_converted() -> None:
    check_newer_forms(Command("0.7.0", False))


@labels("long")
def test_0_7_restores_streams_users_and_quotas() -> None:
    check_newer_forms(Command("0.7.0", True))


def check_refusals(is_real: bool) -> None:
    group = "XADD k 1 f 1; XGROUP CREATE k g 0; XREADGROUP GROUP g c STREAMS k >; "
    cases = [
        ("0.1.0", "BUCKET CREATE b MODE gossip", "bucket b has another mode", "BUCKET DROP b"),
        ("0.1.0", "JOB DEFINE j return(1)", "has jobs", "JOB DROP j"),
        ("0.2.0", "HSET k f 1", "bucket 0 has a hash", "DEL k"),
        ("0.2.0", f"SET {'k' * 401} 1", "over 400 bytes", "FLUSHALL"),
        ("0.2.0", "ACL SETUSER u", "has ACL users", "ACL DELUSER u"),
        ("0.2.0", "BUCKET SET 2 MAXKEYS 5", "bucket 2 has a quota", "BUCKET SET 2 MAXKEYS 0"),
        ("0.7.0", "XADD k IDMP p i * f 1", "has a stream", "DEL k"),
        ("0.7.0", group + "XNACK k g FAIL IDS 1 1-0", "has a stream", "DEL k"),
        ("0.7.0", group + "XREADGROUP GROUP g c CLAIM 0 STREAMS k >", "has a stream", "DEL k"),
        ("0.7.0", "ACL SETUSER u db=1", "an ACL rule", "ACL DELUSER u"),
    ]
    with Node(args=ARGS) as node:
        client = node.client()
        for version, writes, what, removal in cases:
            command = Command(version, is_real)
            for write in writes.split("; "):
                client.must(*write.split())
            command.check_refusal(node, what)
            check(Command("0.8.0", is_real).back_up(node).code == 0)
            client.must(*removal.split())
            check(command.back_up(node).code == 0, "the job goes on after", removal)


def test_only_newer_data_is_refused() -> None:
    check_refusals(False)


@labels("long")
def test_the_releases_print_why_they_are_refused() -> None:
    check_refusals(True)


def test_a_command_states_its_format() -> None:
    with Node(args=ARGS) as node:
        set_layout(node.client(), "TOGETHER")
        for agent, wanted in (("curl/8", 7), ("duramen/", 7), ("duramen/0.8.0", 7), ("duramen/0.2.0", 4),
                              ("duramen/0.8.0 backup-format/5", 5), ("duramen/1.0.0 backup-format/99", 7)):
            check(node.http("GET", "/backup", headers={"User-Agent": agent})[2][8] == wanted, agent)
        check(format_of(back_up(node)) == 7)


@labels("long")
def test_an_older_job_shares_the_folder_of_a_continuous_backup() -> None:
    """The log has staged numbers, so it must not be replayed onto the converted backup."""
    command, folder = Command("0.7.0", True), temp_folder()
    with Node(args=ARGS) as node:
        fill_strings(node.client())
        flags = ["--dir", folder, "--node", node.http_address]
        with subprocess.Popen([DURAMEN, "backup", "--continuous", *flags]) as shipper:
            try:
                eventually(lambda: any(name.endswith(".backup") for name in os.listdir(folder)))
                command.must("backup", *flags)
                node.client().must("SET", "key 1", "later")
            finally:
                shipper.terminate()
        check(shipper.returncode == 0, "the continuous backup has ended with", shipper.returncode)
        succeed("verify", folder)
        with Node(data=restored_folder(folder)) as copy:
            check(everything(copy) == everything(node))


@labels("long")
def test_the_newest_converted_backup_is_restored_if_the_log_has_lost_its_base() -> None:
    command, folder = Command("0.7.0", True), temp_folder()
    with Node(args=ARGS) as node:
        client, flags = node.client(), ["--dir", folder, "--node", node.http_address]
        set_layout(client, "TOGETHER")
        with subprocess.Popen([DURAMEN, "backup", "--continuous", *flags]) as shipper:
            try:
                eventually(lambda: any(name.endswith(".backup") for name in os.listdir(folder)))
                base, = (name for name in os.listdir(folder) if name.endswith(".backup"))
                for value in ("older", "newer"):
                    client.must("SET", "k", value)
                    command.must("backup", *flags)
                client.must("SET", "only in the log", 1)
            finally:
                shipper.terminate()
        check(shipper.returncode == 0, "the continuous backup has ended with", shipper.returncode)
        os.unlink(os.path.join(folder, base))  # as the older command's --keep does
        check(run("restore", "--in", folder, "--dry-run").code == 1)
        succeed("restore", "--in", folder, "--data", folder + "/data", "--allow-older")
        with Node(data=folder + "/data") as copy:
            check(copy.client().must("GET", "k") == b"newer")


if __name__ == "__main__":
    main()
