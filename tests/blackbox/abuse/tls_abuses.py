"""The abuses of the ports of TLS; as abuses.py."""

import itertools
import os
import ssl

import abuses
from security import tls
from abuses import BEARER, MANY, PASSWORD, TWO, listed, offer
from lib import check

ALL = []


def node(*args, **options):
    return tls.tls_node(*abuses.LOCKED, *args, **options)


def newcomers_get_in(started):
    check(tls.https(started, "GET", "/health/ready")[0] == 200)
    check(tls.https(started, "GET", "/kv/absent", headers=BEARER)[0] == 404)
    with tls.connect(started) as client:
        check(client.cmd("AUTH", PASSWORD) == "OK")


def hello():
    out = ssl.MemoryBIO()
    try:
        tls.context().wrap_bio(ssl.MemoryBIO(), out, server_hostname="127.0.0.1").do_handshake()
    except ssl.SSLWantReadError:
        pass
    return out.read()


@listed(ALL)
def whole_handshakes(target):
    using = tls.context()
    while True:
        for door in ("resp", "http") * 10:
            using.wrap_socket(target.dial(tls.port_of(target.node, door), TWO[0]), server_hostname="127.0.0.1").close()
        target.keep(0)
        yield


@listed(ALL)
def hellos_and_nothing_more(target):
    return target.fill(tls.port_of(target.node), TWO, 400, hello())


@listed(ALL)
def half_hellos_from_many_addresses(target):
    return target.fill(tls.port_of(target.node, "http"), MANY, 400, hello()[:100], b"\0")


@listed(ALL)
def garbage_for_a_hello(target):
    texts = [b"\x16\x03\x01\xff\xff" + os.urandom(60000), b"\x16\x03\x01\x00\x01\x01" * 5000, os.urandom(300), b"PING\r\n"]
    while True:
        for text, door in itertools.product(texts, ("resp", "http")):
            offer(target.dial(tls.port_of(target.node, door), TWO[0]), text)
        yield
        target.keep(0)


@listed(ALL)
def slow_records(target):
    """Behind a whole handshake, most of a record of the largest size."""
    using, doors = tls.context(), itertools.cycle(("resp", "http"))
    while True:
        for _ in range(40):
            plain = target.dial(tls.port_of(target.node, next(doors)), TWO[0])
            using.wrap_socket(plain.dup(), server_hostname="127.0.0.1").close()
            plain.setblocking(False)
            offer(plain, b"\x17\x03\x03\x40\x00" + b"x" * 16000)
        target.keep(1000)
        yield
