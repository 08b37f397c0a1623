"""The soak's products: JSON documents with an index, which clients of Sentinel write and clients of followers search."""

import contextlib
import json
import random
import time
from typing import Any

from bench.runner.client import Client
from bench.runner.lab import Failure
from bench.soak.clients import BATCH, PRODUCTS, STALL_SECONDS, PacedClient, connect

MERCHANTS = 3  # one at each node, so two search at followers
SESSIONS_A_PRODUCT = 25
SENTINEL_SECONDS = 2
COLORS = "red", "green", "blue", "black", "white"


def product(number: int, version: int) -> bytes:
    fields = {"number": number, "version": version, "color": COLORS[(number + version) % len(COLORS)],
              "name": f"running shoes, model m{number} edition e{version}"}
    return json.dumps(fields, separators=(",", ":")).encode()


def create_products(node: Any, count: int) -> None:
    """Half of the documents are older than the index, so its backfill has work."""
    with connect(node, PRODUCTS) as client:
        for first in range(0, count, BATCH):
            if first == count // 2 // BATCH * BATCH:
                client.ask(*"FT.CREATE products ON JSON PREFIX 1 product: SCHEMA $.number AS number NUMERIC "
                           "$.version AS version NUMERIC $.color AS color TAG $.name AS name TEXT".split())
            client.pipeline(("JSON.SET", f"product:{number}", "$", product(number, 0))
                            for number in range(first, min(first + BATCH, count)))
        client.pipeline([("FT.SEARCH", "products", "*", "LIMIT", 0, 0)], nested=True)  # waits for the backfill


def verify_products(node: Any, count: int, versions: dict[int, int]) -> None:
    with connect(node, PRODUCTS) as client:
        for first in range(0, count, BATCH):
            numbers = range(first, min(first + BATCH, count))
            search = "FT.SEARCH", "products", f"@number:[{first} {numbers[-1]}]", "SORTBY", "number", "LIMIT", 0, BATCH
            found = client.pipeline([search], nested=True)[0]
            if [fields[-1] for fields in found[2::2]] != [product(number, versions.get(number, 0)) for number in numbers]:
                raise Failure(f"{node.name} finds other products from {first} on than were written: {found!r:.300}")


class Merchant(PacedClient):
    """Changes a product at the node that the Sentinels name. Its own node must then find the new version, and not the old."""

    def __init__(self, state: Any, number: int, steps_a_second: float, products: int) -> None:
        super().__init__(state, number, steps_a_second)
        self.products = products
        self.versions: dict[int, int] = {}
        self.master: Any = None  # a node
        self.writer: Any = None  # the connection to it
        self.masters: set[str] = set()  # that it has written to

    def find_master(self) -> Any:
        """Asks any node. Returns None if that one is down."""
        sentinel = random.choice(self.state.nodes)
        was_down = sentinel.name in self.state.down
        try:
            with Client(sentinel.resp) as client:
                client.socket.settimeout(SENTINEL_SECONDS if was_down else STALL_SECONDS)
                address = client.pipeline([("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")], nested=True)[0]
        except (OSError, Failure):
            if was_down or sentinel.name in self.state.down:
                return None
            raise
        return next(node for node in self.state.nodes if node.resp == b":".join(address).decode())

    def close_writer(self) -> None:
        if self.writer is not None:
            with contextlib.suppress(OSError):
                self.writer.__exit__()
        self.master = self.writer = None

    def write(self, *command: object) -> None:
        for _ in range(STALL_SECONDS * 20):
            self.master = self.master or self.find_master()
            try:
                if self.master is not None:
                    self.writer = self.writer or connect(self.master, PRODUCTS)
                    self.writer.ask(*command)
                    self.masters.add(self.master.name)
                    return
            except (OSError, Failure):
                if self.master.name not in self.state.down:
                    raise
                self.close_writer()
            time.sleep(0.05)
        raise Failure(f"the Sentinels have named no running master for {STALL_SECONDS} s")

    def step(self) -> None:
        number = random.randrange(self.number, self.products, MERCHANTS)
        key, version = f"product:{number}", self.versions.get(number, 0) + 1
        self.write("JSON.SET", key, "$", product(number, version))
        self.versions[number] = version
        color = COLORS[(number + version) % len(COLORS)]
        new, old = self.send(PRODUCTS, ("FT.SEARCH", "products", f"m{number} e{version} @color:{{{color}}}"),
                             ("FT.SEARCH", "products", f"@number:[{number} {number}] @version:[-inf ({version}]"))
        if new != [b"1", key.encode(), [b"$", product(number, version)]] or old != [b"0"]:
            raise Failure(f"{key} has version {version}, but the searches find {new!r:.200} and {old!r:.200}")

    def run(self) -> None:
        super().run()
        self.close_writer()
