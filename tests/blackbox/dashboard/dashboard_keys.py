#!/usr/bin/env python3
"""The dashboard's key browser, and the keys that Ownership offers, in a headless Chromium over real nodes."""

import json
import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from browser import Browser, find_browser  # noqa: E402
from cluster import Cluster, check, main  # noqa: E402
from lib import skip  # noqa: E402
from dashboard import check_readable, page_of, text_of, views  # noqa: E402

TEST_LABELS = ["long"]

KEYS = "[...document.querySelectorAll('#key-rows .key')].map((one) => one.textContent)"
MARKUP = '<img src=x onerror="document.title=1"><b>bold</b>'


def open_keys(browser, address):
    browser.open(address)
    browser.wait("(document.getElementById('keys').scrollIntoView(), !%s.startsWith('Reading…'))" % text_of("key-state"),
                 what="the first page")


def listed(browser, action):
    browser.run("document.getElementById('key-state').textContent = ''")
    browser.click(action)
    browser.wait("!['', 'Reading…'].includes(%s)" % text_of("key-state"), what="a page")
    return browser.run(KEYS)


def search(browser, prefix, bucket="0"):
    browser.wait("(document.getElementById('key-bucket').value = '%s', document.getElementById('key-bucket').value === '%s')"
                 % (bucket, bucket))
    browser.run("document.getElementById('key-pattern').value = " + json.dumps(prefix))
    return listed(browser, "#key-choice button")


def first_value(browser):
    """The facts by their names, and all text."""
    browser.click("#key-rows .key")
    browser.wait("!%s.startsWith('Reading…')" % text_of("key-body"), what="a value")
    facts = browser.run("[...document.querySelectorAll('#key-body dt')].map((one) => [one.innerText, one.nextSibling.innerText])")
    return dict(facts), browser.run(text_of("key-body"))


def value_of(browser, key, bucket="0"):
    check(search(browser, key, bucket)[:1] == [key], key, browser.run(KEYS))
    return first_value(browser)


def test_pages_of_keys_and_values_of_any_kind():
    with Cluster(3, ranges=4) as cluster, Browser() as browser:
        client = cluster[1].client()
        many = ["%03d" % i for i in range(250)]
        replies = client.pipeline([("SET", "page:%02d" % i, i) for i in range(45)] + [
            ("SET", "text", "grüße\nzwei", "EX", 7000), ("SET", MARKUP, MARKUP), ("SET", b"\xff\x00\\k", b"\x00\x01\xfeA"), ("SET", "", ""),
            ("SET", "turned\u202e/ +%", "x"), ("SET", "large", "é" * (4 << 20)), ("SET", "w" * 4000, "x"),
            ("SET", "gone", 1), ("SET", "gone2", 2), ("HSET", "hash", MARKUP, b"\xff", "error", "none"),
            ("RPUSH", "list", *many), ("SADD", "set", *many), ("ZADD", "zset", 1.5, "a", "inf", "b"),
            ("JSON.SET", "document", "$", '{"z":18446744073709551615,"1":["<b>é"]}'), ("BF.MADD", "filter", "a", "b"),
            ("JSON.SET", "document:large", "$", '"%s"' % ("x" * (2 << 20))),
            ("XADD", "stream", "1-1", "f", "v"), ("BUCKET", "CREATE", "tags", "MODE", "gossip"),
            ("SELECT", "tags"), ("SADD", "s", "m"), ("SELECT", 0)])
        check(not [reply for reply in replies if isinstance(reply, Exception)], replies)
        open_keys(browser, page_of(cluster[0]))
        check(browser.run(KEYS)[:2] == ["(the empty key)", MARKUP], browser.run(KEYS))

        pages = [search(browser, "page:"), listed(browser, "#key-next"), listed(browser, "#key-next")]
        check(sum(pages, []) == ["page:%02d" % i for i in range(45)] and browser.run("document.getElementById('key-next').disabled"), pages)
        check(listed(browser, "#key-back") == pages[1])
        client.must_all([("SET", "mebibyte:%d" % i, b"m" * (1 << 20)) for i in range(3)])
        check(len(search(browser, "mebibyte:")) == 3, "large values do not cut a page short")
        check(search(browser, "nothing") == [] and browser.run(text_of("key-state")).startswith("No key matches"))

        for key, bucket, kind, size, parts in (
                ("text", "0", "string", "12 bytes", ["grüße\nzwei", "in 1 h 56 min"]),
                (MARKUP, "0", "string", "49 bytes", [MARKUP, "never"]),
                ("\\xff\\x00\\\\k", "0", "string", "4 bytes", ["00 01 fe 41", "Binary"]),
                ("turned\\xe2\\x80\\xae/ +%", "0", "string", "1 byte", []),
                ("large", "0", "string", "8.0 MiB (8,388,608 bytes)", ["ééé", "Bytes 0 to 16,383"]),
                ("hash", "0", "hash", "2 fields", [MARKUP + "\t\\xff", "error\tnone"]),
                ("list", "0", "list", "250 elements", ["99\t099", "Next"]),
                ("set", "0", "set", "250 members", ["Next"]), ("zset", "0", "sorted set", "2 members", ["a\t1.5", "b\tinf"]),
                ("document", "0", "JSON", "40 B", ['{\n  "z": 18446744073709551615,\n  "1": [\n    "<b>é"']),
                ("document:large", "0", "JSON", "2.0 MiB", ["too large"]), ("filter", "0", "Bloom filter", "2 items", ["Capacity\t100"]),
                ("stream", "0", "stream", "1 message", ["1-1\tf = v"]), ("s", "tags", "set", "1 member", ["\nm\t"])):
            facts, text = value_of(browser, key, bucket)
            check((facts.get("Type"), facts.get("Size")) == (kind, size) and all(part in text for part in parts), key, facts, text[:600])
            check(len(text) < 20000 and browser.run("!document.querySelector('#keys img, #keys b')"), "only text, and not too much", key)
        value_of(browser, "\\xff\\x00\\\\k")
        link = browser.run("document.querySelector('#key-body a').getAttribute('href')")
        check(cluster[0].http("GET", link)[2] == b"\x00\x01\xfeA", "the download", link)

        search(browser, "gone")
        client.must("DEL", "gone")
        check("no longer exists" in first_value(browser)[1], "not the value of the key behind it")
        for view in views(browser):
            for prefix in ("w", "hash", "\\xff"):
                search(browser, prefix)
                first_value(browser)
                check_readable(browser, prefix, *view)
        check(not [line for line in browser.complaints() if "/txn" not in line], browser.complaints())


def test_it_shows_what_its_user_may_read():
    with Cluster(1, ranges=4) as cluster:
        node = cluster[0]
        admin = node.client()
        admin.must_all([("SET", "mine:1", "my value"), ("HSET", "mine:2", "field", "hidden"), ("SET", "theirs", "hidden")])
        admin.must("ACL", "SETUSER", "reader", "on", ">secret", "+info", "+scan", "+get", "%R~mine:*")
        admin.must("ACL", "SETUSER", "viewer", "on", ">secret", "+info")
        admin.must("ACL", "SETUSER", "default", "off")
        check(all(node.http("GET", path)[0] == 401 for path in ("/", "/keys.js", "/kv")), "nothing without a login")
        with Browser() as browser:
            open_keys(browser, "http://reader:secret@%s/" % node.http_address)
            check(browser.run(KEYS) == ["mine:1", "mine:2"], browser.run(KEYS), browser.run(text_of("key-state")))
            check("my value" in first_value(browser)[1])
            check(value_of(browser, "mine:2")[1].startswith("Your user lacks a permission"), browser.run(text_of("key-body")))
            check("hidden" not in browser.run("document.body.textContent"))
        with Browser() as browser:
            open_keys(browser, "http://viewer:secret@%s/" % node.http_address)
            check(browser.run(KEYS) == [] and browser.run(text_of("key-state")).startswith("Your user lacks a permission"))
            browser.wait("(document.getElementById('slow').scrollIntoView(), %s.includes('SLOWLOG GET'))" % text_of("slow-state"))


def test_ownership_offers_buckets_and_keys():
    offered = ("(document.getElementById('ownership').scrollIntoView(),"
               " [...document.querySelectorAll('#own-keys a')].map((one) => one.innerText).join())")
    with Cluster(3, ranges=4) as cluster, Browser() as browser:
        browser.open(page_of(cluster[0]))
        browser.wait("document.getElementById('own-none').checkVisibility()", what="there is no directory bucket")
        for name in ("jobs", "locks"):
            cluster.client(1).must("BUCKET", "CREATE", name, "MODE", "directory")
        client = cluster[1].enter("jobs")
        for key in ("order-7", "report", MARKUP):
            client.must("OWN", key, "TTL", 600000)
        browser.wait("%s === %s" % (offered, json.dumps(MARKUP + ",order-7,report")), what="the keys that are held")
        check(browser.run("[...document.getElementById('own-bucket').options].map((one) => one.value)") == ["jobs", "locks"])
        check("jobs" not in browser.run(text_of("key-bucket")), "the key browser would move rights")
        browser.run("document.getElementById('own-key').value = 'ord'")
        browser.wait(offered + " === 'order-7'", what="those that begin so")
        browser.click("#own-keys a")
        browser.wait(text_of("own-state") + ".endsWith(' has the lease.')")
        check(browser.complaints() == [], browser.complaints())


if __name__ == "__main__":
    if find_browser() is None:
        skip("there is no Chromium; scripts/install-deps suites installs it, and $CHROMIUM may name another")
    main()
