"""A node that is only told about: serves the dashboard's files and whatever status a test makes up, to show the page
what a small cluster on one machine does not have (sixteen nodes, damage, moves, a node that falls silent)."""

import http.server
import json
import os
import queue
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import SOURCE  # noqa: E402

KINDS = {".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml"}
SIZE = 1 << 30


def made_up(nodes=3, ranges=64, names="n%d", copies=3, loads=True):
    """A status as server/observe/status.c writes it, of a cluster at rest."""
    members = []
    for i in range(nodes):
        name = names % (i + 1)
        members.append({"name": name, "peer": "10.0.0.%d:7381" % (i + 1), "resp": "10.0.0.%d:7379" % (i + 1),
                        "http": "10.0.0.%d:7380" % (i + 1), "zone": "abc"[i % 3], "state": "alive", "version": "0.7.0",
                        "reachable": True, "leaving": False, "state_seconds": 100000, "repair_in_seconds": None})
        if loads:
            members[-1]["load"] = {"commands_per_second": 4000 + 300 * i, "p50_us": 210, "p99_us": 900 + 40 * i,
                                   "disk_free": 60 * SIZE, "disk_total": 100 * SIZE, "store_bytes": 12 * SIZE, "memory_bytes": SIZE}
    parts = []
    for i in range(ranges):
        own = [members[(i * 7 + i // nodes + step * (1 + i % 2)) % nodes]["name"] for step in range(min(copies, nodes))]
        own = list(dict.fromkeys(own))
        parts.append({"id": i + 1, "leader": own[0], "term": 3, "applied": 5000 + i, "committed": 5000 + i, "catching_up": 1.0,
                      "replicas": [{"name": name, "role": "voter", "match": 5000 + i, "local": name == members[0]["name"],
                                    "faulty": False} for name in own]})
    for member in members:
        member["leads"] = sum(part["leader"] == member["name"] for part in parts)
        member["copies"] = {"whole": sum(one["name"] == member["name"] for part in parts for one in part["replicas"]), "missing": 0}
    return {"node": members[0]["name"], "cluster_id": "8d8dbaf7eec2ecc5e0233bc974676b13", "version": "0.7.0", "members": members,
            "verdict": {"state": "OK", "why": "all nodes are up", "advice": None, "notes": [], "copies_missing": 0},
            "cluster_keys": 1000000, "last_backup_ms": None,
            "moves": [], "moves_total": {"copies": 0, "bytes_left": 0, "rate": 0, "eta_seconds": None},
            "move_settings": {"paused": False, "limit": 100 << 20, "default": True},
            "ranges": parts, "meta": dict(parts[0], id=0), "io": "uring", "log_io": "dsync", "uptime_seconds": 100000,
            "connections": {"resp": 50, "http": 1}, "wal": {"last": 900, "durable": 900, "checkpoint": 100, "bytes": SIZE, "full": False},
            "memory": {"rss": SIZE, "memtable": SIZE // 8, "sealed": 0, "limit": SIZE // 2, "clients": 0},
            "checkpoint": {"running": False, "completed": 7, "lag": 800, "last_seconds": 0.7}, "keys": 1000000,
            "collections": {"parts": 120000, "chores": 2},
            "buckets": [dict({"name": name, "mode": mode, "keys": 250000, "replicas": min(copies, nodes), "reads_per_second": 12345,
                              "writes_per_second": 678, "errors_per_second": 0}, **more)
                        for name, mode, more in (("0", "leader", {}), ("jobs", "directory", {}), ("configuration", "quorum", {}),
                                                 ("page-views", "gossip", {"hints": 0, "replicas_differ": False}))],
            "store": {"file_bytes": 12 * SIZE, "entries": 900000}, "disk": {"free": 60 * SIZE, "total": 100 * SIZE},
            "health": {"live": True, "ready": True, "reason": None, "damaged": 0}, "log_sync_p99_us": 450}


class StandIn:
    """`status` is told to who connects; tell(**fields) tells a change to everybody. `refuse`: a status code instead.
    Like a node it says something every second, unless it is `silent`. `history` has the samples and events of /history.
    `answers` has what other paths answer: (status, JSON); `asked` every such request."""

    def __init__(self, status):
        self.status = status
        self.refuse = None
        self.silent = False
        self.history = {"samples": [], "events": []}
        self.answers = {"/txn": (200, {"succeeded": True, "answers": [[]]}), "/buckets/0/resp": (200, b"*2\r\n$1\r\n0\r\n*0\r\n"),
                        "/buckets/jobs/own": (200, {"entries": [], "cursor": None}),
                        "/activity": (200, {"nodes": [{"node": one["name"], "slow_threshold_us": 10000, "slow": [], "commands": [], "keys": [],
                                                       "clients": []} for one in status["members"]]})}
        self.asked = []
        self.listeners = []
        self.joined = 0
        outer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def log_message(self, *_):
                pass

            def do_GET(self):
                if self.path == "/status/stream":
                    return outer.stream(self)
                return self.answer()

            def do_POST(self):
                self.answer(self.rfile.read(int(self.headers["Content-Length"])))

            def answer(self, asked=b""):
                status = 200
                path, _, query = self.path.partition("?")
                if path in ("/status", "/history", *outer.answers):
                    outer.asked.append(path)
                    status, answer = outer.answers.get(path) or outer.report(path, query)
                    kind, body = "application/json", answer if isinstance(answer, bytes) else json.dumps(answer).encode()
                    if b"FT._LIST" in asked:
                        body = b"*0\r\n"
                else:
                    name = "index.html" if self.path == "/" else self.path[1:]
                    kind = KINDS[os.path.splitext(name)[1]]
                    with open(os.path.join(SOURCE, "web", os.path.basename(name)), "rb") as file:
                        body = file.read()
                self.send_response(status)
                self.send_header("Content-Type", kind)
                self.send_header("Content-Length", str(len(body)))
                self.send_header("Content-Security-Policy", "default-src 'self'")
                self.end_headers()
                self.wfile.write(body)

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.daemon_threads = True
        self.address = "http://127.0.0.1:%d/" % self.server.server_port
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.hang_up()
        self.server.shutdown()
        self.server.server_close()

    def report(self, path, query):
        if path == "/status":
            return (200, self.status) if self.refuse is None else (self.refuse, {"error": {"code": "refused", "message": "not now"}})
        since = int(query.partition("=")[2] or 0)
        later = {name: [one for one in all_of_it if one["at_ms"] > since] for name, all_of_it in self.history.items()}
        return 200, dict(later, now_ms=int(time.time() * 1000), step_seconds=5)

    def stream(self, request):
        if self.refuse is not None:
            request.send_error(self.refuse)
            return
        request.send_response(200)
        request.send_header("Content-Type", "text/event-stream")
        request.end_headers()
        news = queue.Queue()
        news.put(("status", self.status))
        self.listeners.append(news)
        self.joined += 1
        while True:
            try:
                item = news.get(timeout=1)
            except queue.Empty:
                item = ("change", {})
            if item is None:
                return
            if self.silent:
                continue
            try:
                request.wfile.write(("event: %s\ndata: %s\n\n" % (item[0], json.dumps(item[1]))).encode())
            except OSError:
                return

    def tell(self, **fields):
        """`ranges` may be some of them, as the real stream does it."""
        kept = dict(fields)
        if "ranges" in kept:
            fresh = {part["id"]: part for part in kept["ranges"]}
            kept["ranges"] = [fresh.get(part["id"], part) for part in self.status["ranges"]]
        self.status.update(kept)
        for news in self.listeners:
            news.put(("change", fields))

    def hang_up(self):
        for news in self.listeners:
            news.put(None)
        self.listeners = []
