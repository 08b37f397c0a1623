#!/usr/bin/env python3
"""GET /watch and DURAMEN.WATCH on one node, as docs/WATCH.md has them."""

import base64
import json
import os
import sys
import time
import urllib.parse

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Node, PushReply, check, labels, main  # noqa: E402


class Watch:
    """The events of a changefeed; `position` is behind the last one that was taken."""

    def __init__(self, node, prefix="", position=None, bucket=None, headers=None):
        query = {"prefix": prefix, **({"from": position} if position else {})}
        path = ("/buckets/%s" % bucket if bucket else "") + "/watch?" + urllib.parse.urlencode(query)
        self.connection = node.http_connection(60)
        self.connection.request("GET", path, headers=headers or {})
        self.response = self.connection.getresponse()
        check(self.response.status == 200, self.response.status)
        check(self.response.getheader("Content-Type") == "text/event-stream")
        self.position = None
        self.first = self.block()
        check(self.position, "the position is not told at once")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.response.close()
        self.connection.close()

    def block(self):
        """The data of the next block of lines, with its id; {} if it has none."""
        fields = {}
        while (line := self.response.readline().decode()) != "\n":
            check(line, "the response has ended")
            name, _, value = line[:-1].partition(": ")
            fields[name] = value
        self.position = fields.get("id", self.position)
        if "data" not in fields:
            return {}
        data = json.loads(fields["data"])
        check(fields.get("event") == (data["event"] if "reason" in data else None), fields)
        return dict(data, id=fields.get("id"))

    def next(self):
        end = time.monotonic() + 60
        while not (event := self.block()) or event["event"] == "stalled":
            check(time.monotonic() < end, "no event comes")
        return event

    def until_clear(self):
        events = []
        while (event := self.next())["event"] != "clear":
            check(event["event"] != "reset", event)
            events.append(event)
        return events

    def take(self, count):
        return [self.next() for _ in range(count)]


def said(event):
    return {name: value for name, value in event.items() if name not in ("id", "version")}


def same(events):
    """As far as their order is promised."""
    return sorted(({**event, "id": None} for event in events), key=lambda event: event["key"])


def kinds_of_events(node, client):
    client.must("SET", "a:old", "before the watch")
    with Watch(node, "a:") as watch:
        def step(command, **wanted):
            client.must(*command)
            event = watch.next()
            check(said(event) == wanted, command[:3], event)
            return event

        client.must("SET", "b", "of another prefix")
        node.http("PUT", "/buckets/1/kv/a:1", b"of another bucket")
        event = step(["SET", "a:1", 'two\n"lines"'], key="a:1", event="put", value='two\n"lines"')
        check(node.http("GET", "/kv/a:1")[1]["etag"] == '"%d"' % event["version"])
        step(["SET", b"a:\xff", b"\xfe"], key_base64=base64.b64encode(b"a:\xff").decode(), event="put", value_base64="/g==")
        step(["DEL", "a:1"], key="a:1", event="delete")
        step(["SET", "a:2", "", "PX", 1], key="a:2", event="put", value="")
        check(said(watch.next()) == {"key": "a:2", "event": "delete"})
        step(["HSET", "a:h", *range(4000)], key="a:h", event="put", type="hash")
        step(["HSET", "a:h", 2000, "only a page changes"], key="a:h", event="put", type="hash")
        step(["FLUSHALL"], key="a:", event="clear")
        step(["SET", "a:3", "v"], key="a:3", event="put", value="v")


def resuming_from_every_event(node, client):
    with Watch(node, "r") as watch:
        start = watch.position
        client.must("MSET", "r{1}a", 1, "r{1}b", 2, "r2", 3)
        client.must_all([("MULTI",), ("SET", "r4", "cleared"), ("FLUSHDB",), ("SET", "r3", "kept"), ("SET", "r{1}a", 4), ("EXEC",)])
        events = watch.take(7)
    check([event["event"] for event in events] == ["put"] * 4 + ["clear"] + ["put"] * 2, events)
    check(max(len(event["id"]) for event in events) < 200)
    resumed = [Watch(node, "r", start, headers={"Last-Event-ID": event["id"]}) for event in events]
    client.must("FLUSHDB")  # comes behind all changes of all ranges
    for done, watch in enumerate(resumed, 1):
        with watch:
            for wanted in (events[done:4], events[max(done, 5):]) if done < 5 else (events[done:],):
                check(same(watch.until_clear()) == same(wanted), done)


def refusals(node, client):
    with Watch(node) as watch:
        position = watch.position
    for wrong in ("0", "nonsense", position[:-1], position[1:], position + "A", "%20" + position):
        status, _, body = node.http("GET", "/watch?from=" + wrong)
        check(status == 400 and json.loads(body)["error"]["code"] == "bad_position", wrong, status, body)
    check(node.http("GET", "/watch?since=1")[0] == 400)
    check(node.http("GET", "/buckets/none/watch")[0] == 404)
    client.must("BUCKET", "CREATE", "loose", "MODE", "gossip")
    check(json.loads(node.http("GET", "/buckets/loose/watch")[2])["error"]["code"] == "not_in_mode")
    client.must("BUCKET", "CREATE", "brief", "MODE", "leader")
    with Watch(node, bucket="brief", position=position) as watch:
        check(watch.first["event"] == "reset" and "another bucket" in watch.first["reason"], watch.first)
        node.http("PUT", "/buckets/brief/kv/k", b"v")
        check(watch.next()["key"] == "k")
        client.must("BUCKET", "DROP", "brief")
        check(said(watch.next()) == {"event": "reset", "reason": "the bucket was dropped"})
        check(watch.response.read() == b"")
    client.must("BUCKET", "DROP", "loose")


def over_resp(node, client):
    for version in (2, 3):
        with node.client() as watcher:
            watcher.must("HELLO", version)
            check(watcher.cmd("DURAMEN.WATCH", "p", "FROM", "nonsense").word == "ERR")
            check(watcher.cmd("DURAMEN.WATCH", "p") == "OK")
            first = watcher.read()
            check(first[:2] == [b"duramen.watch", b"position"] and isinstance(first, PushReply) == (version == 3), first)

            def pushed():
                while (message := watcher.read())[1] == b"position":
                    pass
                return message

            client.must_all([("SET", "p", "v"), ("DEL", "p"), ("SADD", "p", "m"), ("FLUSHDB",)])
            put, delete, add, clear = [pushed() for _ in range(4)]
            check(put[1::2] == [b"put", b"p", b"string"] and put[6] == b"v", put)
            check(delete[1::2] == [b"delete", b"p"] and delete[4] > put[4], delete)
            check(add[5:] == [b"set", None] and clear[1::2] == [b"clear"], add, clear)
            watcher.send("DURAMEN.UNWATCH")
            while watcher.read() != "OK":
                pass
            check(watcher.cmd("DURAMEN.WATCH", "p", "FROM", delete[2]) == "OK")
            check([pushed()[3:], pushed()[1]] == [add[3:], b"clear"])


def resuming_after_a_restart(node, client):
    with Watch(node, "s") as watch:
        position = watch.position
    client.must_all([("SET", "s%d" % (i % 50), i) for i in range(300)])
    check(node.term() == 0)  # with a checkpoint: the log is trimmed
    node.start()
    with Watch(node, "s", position) as watch:
        events = same(watch.take(300))
    check([int(event["value"]) for event in events] == sorted(range(300), key=lambda i: "s%d" % (i % 50)))


@labels("io")
def test_one_node():
    with Node() as node, node.client() as client:
        for part in (kinds_of_events, resuming_from_every_event, refusals, over_resp, resuming_after_a_restart):
            part(node, client)


if __name__ == "__main__":
    main()
