#!/usr/bin/env python3
"""Machines are lost or copied: salvage, the number of replicas, settings that are not in force, and disk snapshots."""

import contextlib
import json
import os
import pathlib
import re
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Cluster, ClusterNode, answered, range_of  # noqa: E402
from lib import DURAMEN, Client, ConnectionLost, Node, NodeExited, check, eventually, labels, main, run, temp_folder  # noqa: E402
from released import V0_8, released  # noqa: E402

RANGES = 8
KEYS = [f"key:{i}" for i in range(300)]


def voters(node: ClusterNode) -> list[set[str]]:
    """By range, from range 0 on."""
    status = node.status()
    return [{each["name"] for each in group["replicas"] if each["role"] == "voter"} for group in [status["meta"], *status["ranges"]]]


def notes(node: ClusterNode) -> str:
    return "\n".join(node.status()["verdict"]["notes"])


def in_force(node: ClusterNode, name: str) -> str:
    return node.client().must("CONFIG", "GET", name)[1].decode()


def stored_keys(node: ClusterNode, name: str) -> int:
    return sum(bucket["keys"] for bucket in node.status()["buckets"] if bucket["name"] == name)


def fill(cluster: Cluster) -> None:
    """Bucket 0 is gathered, and the others are spread."""
    def is_balanced() -> bool:
        counts = [member["copies"]["whole"] for member in cluster.status()["members"]]
        return max(counts) - min(counts) <= 1 and cluster.unsettled() is None

    eventually(is_balanced, what="no replica moves any more")
    cluster.client().must_all([("BUCKET", "CREATE", "wide", "MODE", "leader"), ("BUCKET", "CREATE", "votes", "MODE", "quorum")])
    for bucket in ("0", "wide", "votes"):
        cluster[0].enter(bucket).must_all([("SET", key, bucket) for key in KEYS])
    cluster.caught_up()
    eventually(lambda: sum(stored_keys(node, "votes") for node in cluster) == 3 * len(KEYS), what="all replicas have the quorum keys")


def check_keys(client: Client, keys: list[str], buckets: tuple[str, ...] = ("0", "wide", "votes")) -> None:
    for bucket in buckets:
        client.must("SELECT", bucket)
        check(client.must_all([("GET", key) for key in keys]) == [bucket.encode()] * len(keys), "keys of", bucket)


def named(said: str, what: str) -> set[int]:
    found = re.search(r"warning: ranges? ([\d, ]+) " + what, said)
    return set(map(int, found[1].split(","))) if found else set()


def lose(cluster: Cluster, names: set[str]) -> tuple[set[int], set[int]]:
    """Returns the ranges that have lost their majority but not all replicas, and those that have lost all."""
    left = [len(group - names) for group in voters(cluster[0])]
    for name in names:
        cluster.node(name).kill9()

    def have_leaders() -> bool:
        status = cluster.running()[0].status()
        return all(group["leader"] not in (None, *names) for group in [status["meta"], *status["ranges"]] if left[group["id"]] > 1)

    eventually(have_leaders, what="the other ranges have leaders")
    gone = {id for id, count in enumerate(left) if count == 0 and id > 0}
    return {id for id, count in enumerate(left) if count < 2} - gone, gone


def follow_the_manual(size: int) -> None:
    """Runs "A majority is gone" of docs/operations/trouble.md."""
    with Cluster(size, ranges=RANGES) as cluster:
        fill(cluster)
        in_doubt, _ = lose(cluster, set(sorted(voters(cluster[0])[1])[:2]))
        first, file = cluster.running()[-1], temp_folder() + "/salvage.backup"
        made = first.run("backup", "--salvage", "--out", file)
        check(made.code == 0 and named(made.err, "had no majority") == in_doubt and "gone" not in made.err, "salvage", made, in_doubt)
        check(named(run("verify", file).err, "had no majority") == in_doubt)
        for node in cluster:
            node.kill9()
            node.wipe()
            node.member = False  # so it gets --join again
        restored = run("restore", "--in", file, "--data", first.data, "--json")
        check(restored.code == 0 and named(restored.err, "had no majority") == in_doubt, "restore", restored)
        check(json.loads(restored.out)["salvaged"] == {"ranges_in_doubt": len(in_doubt), "ranges_gone": 0})
        check("--join" in first.command())
        first.start()
        for node in [node for node in cluster if node is not first][:2]:
            node.join = [first.peer]
            node.start()
        cluster.settle()
        check_keys(cluster.client(), KEYS)


def test_majority_of_three_is_gone() -> None:
    follow_the_manual(3)


@labels("long")
def test_majority_of_four_is_gone() -> None:
    follow_the_manual(4)


@labels("long")
def test_majority_of_five_is_gone() -> None:
    follow_the_manual(5)


@labels("long")
def test_salvage_names_the_ranges_that_are_gone() -> None:
    with Cluster(5, ranges=RANGES) as cluster:
        fill(cluster)
        in_doubt, gone = lose(cluster, voters(cluster[0])[2])
        folder = temp_folder()
        made = cluster.running()[0].run("backup", "--salvage", "--out", folder + "/file")
        check(made.code == 1 and named(made.err, "(is|are) gone") == gone and named(made.err, "had no") == in_doubt, "salvage", made)
        check(cluster.running()[0].run("backup", "--salvage", "--out", "-").code == 1)
    kept = [key for key in KEYS if range_of(key, RANGES) not in gone]
    with Node() as empty, Node(data=folder + "/data", start=False) as node:
        for target in (("--data", node.data), ("--node", empty.http_address)):
            refused = run("restore", "--in", folder + "/file", *target)
            check(refused.code == 1 and "--allow-lost-ranges" in refused.err, "refusal", refused)
            check(empty.client().must("BUCKET", "LIST") == [] and (target[0] == "--node" or os.listdir(folder) == ["file"]))
            restored = run("restore", "--in", folder + "/file", *target, "--allow-lost-ranges")
            check(restored.code == 0 and named(restored.err, "(is|are) gone") == gone, "restore", restored)
        for client in (empty.client(), node.start().client()):
            check_keys(client, kept, ("votes", "wide"))
            check(client.must("DBSIZE") == len(kept))
            client.must_all([("SET", key, "new") for key in KEYS])


def test_salvage_takes_the_newest_replica_with_its_whole_log() -> None:
    """n2 has logged each acknowledged write. After its restart it does not know that the last one is committed, and n3
    cannot elect it: two of four voters are no majority."""
    with Cluster(4, ranges=1, args=("--replicas", 4, *KEEP_LEADER), settle=False) as cluster:
        cluster.settle(replicas=4)
        check(cluster[0].run("leader", "transfer", "n1").code == 0)
        client = cluster.client()
        client.must("HSET", "large", *(word for i in range(2000) for word in (i, "old")))
        cluster[2].kill9()
        for i in range(20):
            client.must("HSET", "large", i, "new")
        for index in (1, 0, 3):
            cluster[index].kill9()
        cluster[1].start()
        folder = temp_folder()
        made = cluster[2].start().run("backup", "--salvage", "--out", folder + "/file")
        check(made.code == 0 and run("restore", "--in", folder + "/file", "--data", folder + "/data").code == 0, "salvage", made)
    with Node(data=folder + "/data") as node:
        check(node.client().must("HMGET", "large", *range(21)) == [b"new"] * 20 + [b"old"])


@labels("long")
def test_survivors_exchange_their_quorum_and_gossip_keys() -> None:
    """n4 has missed the writes, n3 has lost its hints in a restart, and two of four voters are no majority."""
    with Cluster(4, ranges=RANGES, args=("--replicas", 4), settle=False) as cluster:
        cluster.settle(replicas=4)
        cluster.client().must_all([("BUCKET", "CREATE", mode, "MODE", mode) for mode in ("quorum", "gossip")])
        for name in ("later", "last"):  # a node that restarts may not know that its last entry is committed
            cluster[3].enter(name)
        writers = {mode: cluster[2].enter(mode) for mode in ("quorum", "gossip")}
        cluster[3].kill9()
        for mode, writer in writers.items():
            writer.must_all([("SET", key, mode) for key in KEYS])
        for node in cluster.nodes[:3]:
            node.kill9()
        folder = temp_folder()
        cluster[3].start()
        cluster[2].start()
        eventually(lambda: all(stored_keys(cluster[3], mode) == len(KEYS) for mode in writers), what="n4 has the keys of n3")
        made = cluster[3].run("backup", "--salvage", "--out", folder + "/file")
        check("come from one survivor" in made.err, made)
        check(made.code == 0 and run("restore", "--in", folder + "/file", "--data", folder + "/data").code == 0, "salvage", made)
    with Node(data=folder + "/data") as node:
        check_keys(node.client(), KEYS, ("quorum", "gossip"))


@labels("long")
def test_salvage_does_not_leave_out_a_node_of_0_8_unasked() -> None:
    ClusterNode.program = released(V0_8)
    try:
        with Cluster(4, ranges=RANGES) as cluster:
            cluster.client().must_all([("SET", key, "0") for key in KEYS])
            cluster.caught_up()
            for node in cluster.nodes[:2]:
                node.kill9()
            folder = temp_folder()
            for node, code in ((cluster[2], 1), (cluster[3], 0)):
                node.kill9()
                node.program = DURAMEN
                made = run("backup", "--salvage", "--out", folder + "/file", "--node", node.start().http_address)
                check(made.code == code and ("upgrade it, or stop it" in made.err) == bool(code), made)
    finally:
        ClusterNode.program = DURAMEN
    check(run("restore", "--in", folder + "/file", "--data", folder + "/data").code == 0)
    with Node(data=folder + "/data") as restored:
        check_keys(restored.client(), KEYS, ("0",))


@labels("long")
def test_salvage_without_a_replica_of_range_0() -> None:
    with Cluster(7, ranges=RANGES) as cluster:
        fill(cluster)
        _, gone = lose(cluster, {replica["name"] for replica in cluster.status()["meta"]["replicas"]})
        folder = temp_folder()
        made = cluster.running()[0].run("backup", "--salvage", "--out", folder + "/file")
        check(run("restore", "--in", folder + "/file", "--data", folder + "/data", "--allow-lost-ranges").code == 0, "salvage", made)
    with Node(data=folder + "/data") as node:
        check_keys(node.client(), [key for key in KEYS if range_of(key, RANGES) not in gone], ("wide",))


def lose_range_0(cluster: Cluster) -> list[str]:
    """Adds a user, a quota and large collections. Then all nodes die, and those with a replica of range 0 for good.
    Returns the keys whose ranges the others have in spread buckets."""
    def is_saved(node: ClusterNode) -> bool:
        with contextlib.suppress(FileNotFoundError), open(node.data + "/range-0", "rb") as file:
            return b"alice" in file.read()
        return False

    fill(cluster)
    informed = {replica["name"] for replica in cluster.status()["meta"]["replicas"]}
    survivors = [node for node in cluster if node.name not in informed]
    kept = {id for id, group in enumerate(voters(cluster[0])) if group - informed}
    keys = [key for key in KEYS if range_of(key, RANGES) in kept]
    client = cluster.client()
    client.must("BUCKET", "SET", 1, "SPREAD")
    eventually(lambda: "spread" in str(client.must("BUCKET", "INFO", 1)) and client.cmd("SELECT", 1) == "OK")
    client.must_all([("SET", key, "1") for key in KEYS] + [("RPUSH", "{%s}" % keys[0], *range(20000))])
    client.must_all([("BUCKET", "SET", "wide", "MAXKEYS", 1000), ("ACL", "SETUSER", "alice", "on", ">secret", "~*", "+@all")])
    eventually(lambda: all(map(is_saved, survivors)), what="the copies of range 0 are saved")
    cluster.caught_up()
    for node in cluster:
        node.kill9()
    cluster.nodes = survivors + [node for node in cluster if node not in survivors]
    return keys


@labels("long")
def test_restarted_members_without_a_replica_of_range_0_have_the_users_and_buckets() -> None:
    with Cluster(7, ranges=RANGES) as cluster:
        keys, folder = lose_range_0(cluster), temp_folder()
        cluster[1].start()
        salvage = ("backup", "--salvage", "--out", folder + "/file", "--node", cluster[0].start().http_address, "--user", "alice")
        check(run(*salvage, env={"DURAMEN_PASSWORD": "wrong"}).code != 0 and not os.listdir(folder))
        check(cluster[0].http("GET", "/backup?consistency=local")[0] == 503, "only a salvage goes by unconfirmed users")
        made = run(*salvage, env={"DURAMEN_PASSWORD": "secret"})
        check("range 0 has the users" in made.err and "users are lost" not in made.err, made)
    check(run("restore", "--in", folder + "/file", "--data", folder + "/data", "--allow-lost-ranges").code == 0)
    with Node(data=folder + "/data") as node:
        client = node.client()
        client.must("AUTH", "alice", "secret")
        check_keys(client, keys, ("wide", "votes", "1"))
        check("1000" in str(client.must("BUCKET", "INFO", "wide")), "the quota")


@labels("long")
def test_a_restarted_member_serves_while_range_0_has_no_majority() -> None:
    """Another member's copy in memory confirms the saved one."""
    with Cluster(7, ranges=RANGES) as cluster:
        cluster.client().must("BUCKET", "CREATE", "rumours", "MODE", "gossip")
        informed = {replica["name"] for replica in cluster.status()["meta"]["replicas"]}
        node, other = [node for node in cluster if node.name not in informed]
        for each in (node, other):
            each.enter("rumours")
        for name in sorted(voters(node)[0])[:2]:
            cluster.node(name).kill9()
        time.sleep(8)  # until nobody passes on the last leader's report
        check(node.term() == 0 and os.path.exists(node.data + "/range-0"))
        node.start().enter("rumours").must("SET", "key", "value")


@labels("long")
def test_a_voter_with_a_newer_saved_copy_starts_alone() -> None:
    """A voter saves a copy too if it gets one before it hears the leader of range 0."""
    with Cluster(6, ranges=RANGES) as cluster:
        informed = {replica["name"] for replica in cluster.status()["meta"]["replicas"]}
        other, voter = next(node for node in cluster if node.name not in informed), cluster.node(min(voters(cluster[0])[0]))
        voter.kill9()
        answered(other.client(), "BUCKET", "CREATE", "created-later", "MODE", "leader")
        saved = pathlib.Path(other.data, "range-0")
        eventually(lambda: saved.exists() and b"created-later" in saved.read_bytes(), what="a saved copy")
        for node in cluster.running():
            node.kill9()
        shutil.copy(saved, voter.data)
        voter.start()
        eventually(lambda: voter.client().cmd("PING") == "PONG", what="an answer")


@labels("long")
def test_salvage_without_any_copy_of_range_0_says_that_the_users_are_lost() -> None:
    """The data directories of 0.9.0 have no such copy."""
    with Cluster(7, ranges=RANGES) as cluster:
        keys, folder = lose_range_0(cluster), temp_folder()
        os.remove(cluster[0].data + "/range-0")
        os.truncate(cluster[1].data + "/range-0", 100)
        check("cannot be read" in cluster[1].start().stderr())
        refused = cluster[1].run("backup", "--salvage", "--out", folder + "/file")
        check(refused.code != 0 and "--rescue" in refused.err, refused)
        cluster[0].args += ["--rescue"]
        made = cluster[0].start().run("backup", "--salvage", "--out", folder + "/file")
        check(made.code == 1 and "users are lost" in made.err and 0 in named(made.err, "(is|are) gone"), made)
        has_range_1 = 1 not in named(made.err, "(is|are) gone")
    with Node() as empty, Node(data=folder + "/data", start=False) as node:
        for target in (("--data", node.data), ("--node", empty.http_address)):
            refused = run("restore", "--in", folder + "/file", *target)
            check(refused.code == 1 and "without any users" in refused.err, refused)
            restored = run("restore", "--in", folder + "/file", *target, "--allow-lost-ranges", "--json")
            check(restored.code == 0 and "users are lost" in restored.err, restored)
            lost = json.loads(restored.out)["salvaged"]["not_recovered"]
            check(lost[:3] == ["users", "quotas", "bucket_names"] and (has_range_1 or "functions" in lost), lost)
        for client in (empty.client(), node.start().client()):
            check_keys(client, KEYS if has_range_1 else [], ("0",))
            check_keys(client, keys, ("1",))
            check(client.must("LINDEX", "{%s}" % keys[0], 12345) == b"12345")
            for name, value in (("salvaged-16", b"wide"), ("salvaged-17", b"votes")):
                client.must("SELECT", name)
                check(client.must_all([("GET", key) for key in keys]) == [value] * len(keys), name)
                client.must_all([("SET", key, "new") for key in KEYS])


def has_voters(cluster: Cluster, count: int) -> None:
    wanted = [max(count, 3)] + [count] * cluster.ranges
    eventually(lambda: all(list(map(len, voters(node))) == wanted for node in cluster.running()), what=f"{count} voters")


@labels("long")
def test_replicas_change_under_load() -> None:
    def count(client: Client) -> int:
        done = 0
        while client.must("GET", "stop") is None:
            done += 1
            check(client.must("INCR", "counter") == done)
            time.sleep(0.01)
        return done

    with ThreadPoolExecutor() as pool, Cluster(5, ranges=RANGES) as cluster:
        fill(cluster)
        counted = pool.submit(count, cluster.client(4))
        for replicas in (5, 1, 2, 5):
            changed = cluster[replicas - 1].run("member", "replicas", replicas)
            check(changed.code == 0 and ("warning" in changed.err) == (replicas < 3), "change", changed)
            has_voters(cluster, replicas)
            for node in cluster.nodes if replicas == 5 else []:
                eventually(lambda node=node: stored_keys(node, "votes") == len(KEYS), what="each new replica has the quorum keys")
        cluster.client().must("SET", "stop", 1)
        check(counted.result() > 0)
        cluster.settle(replicas=5)
        for node in cluster.nodes[:2]:
            node.kill9()
        cluster.wait_writable(cluster[2])
        eventually(lambda: cluster.members(2)["n1"] == "dead" and cluster.client(2).cmd("SELECT", "later") == "OK", what="range 0 serves")
        check_keys(cluster.client(2), KEYS)
        eventually(lambda: all(cluster.members(index)["n1"] == "dead" for index in (3, 4)))
        refused = cluster[2].run("member", "replicas", 3)
        check(refused.code == 1 and "looks dead" in refused.err and in_force(cluster[2], "replicas") == "5", "lowering", refused)


@labels("long")
def test_lowering_keeps_the_majority_if_a_member_has_just_gone_silent() -> None:
    with Cluster(3, ranges=RANGES) as cluster:
        check(cluster[0].run("leader", "transfer", "n1").code == 0)
        cluster[2].freeze()
        time.sleep(0.1)  # its last messages arrive
        cluster[0].run("member", "replicas", 2)
        time.sleep(2)
        cluster[2].kill9()
        eventually(lambda: cluster[0].run("member", "remove", "n3").code == 0, what="the dead member can be removed")
        eventually(lambda: voters(cluster[0]) == [{"n1", "n2"}] * (RANGES + 1), what="the others have all ranges")


@labels("long")
def test_settings_raise_replicas_until_the_command_decides() -> None:
    def restart(node: ClusterNode, *args: object) -> None:
        node.term()
        node.args = list(args)
        node.start()

    with Cluster(1, ranges=2, args=("--replicas", 1), settle=False) as cluster:
        cluster.args = []
        cluster.add(args=("--replicas", 3))
        cluster.add(args=("--ranges", 4, "--databases", 32, "--initial-layout", "spread"))
        for name, value in (("ranges", "2"), ("initial-layout", "gathered"), ("databases", "32")):
            eventually(lambda name=name: f"the setting {name} of n3" in notes(cluster[0]), what="the note of " + name)
            eventually(lambda name=name: f"the setting {name} " in cluster[2].stderr(), what="the log of " + name)
            check(in_force(cluster[2], name) == value)
        has_voters(cluster, 1)
        restart(cluster[0], "--replicas", 3)
        eventually(lambda: "the setting replicas of n1 (3), n2 (3) is not in force" in notes(cluster[2]), what="a default does not count")
        check(in_force(cluster[1], "replicas") == "1" and "given=3 in_force=1" in cluster[1].stderr())
        restart(cluster[2], "--replicas", 3)
        has_voters(cluster, 3)
        eventually(lambda: "the setting" not in notes(cluster[0]), what="no note is left")

        check([cluster[1].run("member", "replicas", *words).code for words in ([], [0], [8], ["x"], [2])] == [2, 2, 2, 2, 0])
        has_voters(cluster, 2)
        restart(cluster[0], "--replicas", 3)
        eventually(lambda: re.search(r"n1 \(3\), n2 \(3\), n3 \(3\).* is 2: `duramen member replicas` has set", notes(cluster[0])))


@labels("long")
def test_single_node_names_settings_that_are_not_in_force() -> None:
    given = {"memory": "1024GiB", "connections": 5000, "io-threads": 16, "seccomp": "kill", "notify-keyspace-events": "KEA"}
    args = [word for name, value in given.items() for word in ("--" + name, value)] + ["--jobs-dir", temp_folder()]
    with Cluster(1, args=args, wrappers={0: ("prlimit", "--nofile=128")}) as cluster:
        node = cluster[0]
        eventually(lambda: "the setting memory" in notes(node), what="the first notes")
        check("notify" not in notes(node))
        node.client().must("CONFIG", "SET", "notify-keyspace-events", "Ex")
        for name, value in given.items():
            eventually(lambda name=name: f"the setting {name} of n1" in notes(node), what="the note of " + name)
            check(f"the setting {name} is not" in node.stderr() and in_force(node, name) != str(value), name)


def snapshot(cluster: Cluster, member: ClusterNode) -> ClusterNode:
    copy = ClusterNode(cluster, member.name, join=[node.peer for node in cluster])
    member.freeze()
    time.sleep(0.2)  # its last writes end
    shutil.copytree(member.data, copy.data)
    member.thaw()
    cluster.wait_writable(cluster[0])
    return copy


def check_refused(copy: ClusterNode) -> None:
    copy.member = False
    try:
        copy.start().client().pipeline([("SET", "order", "from the copy"), ("SELECT", "votes"), ("SET", "order", "from the copy")])
    except (NodeExited, ConnectionLost, ConnectionError):
        pass
    check(copy.wait(30) == 2 and "--accept-older-copy" in copy.stderr(), "the copy is not refused", copy.stderr())


def move(node: ClusterNode) -> None:
    node.addresses["--peer"] = "127.0.0.1:0"
    node.start()


def test_snapshot_cannot_oust_its_member() -> None:
    with Cluster(3, ranges=2) as cluster:
        member = cluster[2]
        cluster.client().must("BUCKET", "CREATE", "votes", "MODE", "quorum")
        member.enter("votes")
        with snapshot(cluster, member) as copy:
            member.client().must("SET", "order", "real")
            cluster.caught_up()
            member.kill9()
            for _ in range(5):  # as a pod is started again and again
                check_refused(copy)
        move(member)
        cluster.settle()
        check(member.client().must("GET", "order") == b"real" and member.enter("votes").must("GET", "order") is None)


@labels("long")
def test_snapshot_of_a_leader_is_refused_after_all_have_crashed() -> None:
    with Cluster(3, ranges=2) as cluster, snapshot(cluster, cluster[2]) as copy:
        check(cluster[2].run("leader", "transfer", "n3").code == 0)
        cluster.client(2).must("SET", "order", "real")
        time.sleep(1)
        for node in cluster:
            node.kill9()
        for _ in range(10):  # its own WAL grows while nobody can refuse it
            copy.start().term()
        cluster[0].start()
        check_refused(copy)

        cluster[1].start()
        copy.args = ["--accept-older-copy"]
        copy.start()
        eventually(lambda: copy.client().cmd("GET", "order") == b"real", what="the copy is a member")
        eventually(lambda: cluster[0].run("status").code == 0, what="the copy has caught up")
        copy.kill9()
        copy.args = []
        move(copy)
        eventually(lambda: copy.client().cmd("GET", "order") == b"real", what="the copy moves like any member")


def test_leader_transfer_counts_only_finished_hand_overs() -> None:
    with Cluster(3, ranges=2, args=KEEP_LEADER) as cluster:
        for node in (cluster[1], cluster[0]):
            moved = cluster[2].run("leader", "transfer", node.name)
            status = node.status()
            check(moved.out == f"3 ranges are led by {node.name} now\n", "transfer", moved)
            check({group["leader"] for group in [status["meta"], *status["ranges"]]} == {node.name})
        cluster[2].freeze()
        failed = cluster[0].run("leader", "transfer", "n3", "--range", 1)
        check(failed.code == 1, "a frozen member takes no lead", failed)


main()
