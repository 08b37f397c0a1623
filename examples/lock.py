#!/usr/bin/env python3
"""A lock with a fence, in a bucket of mode `directory`: one worker at a time holds the lease of a key, and whoever has lost
it while it was asleep cannot spoil anything.

    examples/lock.py report 5          five workers, each of which adds a line; the third one falls asleep
"""

import json
import sys
import threading
import time

from store import Bucket, Refused

LEASE_MS = 1000


def work(key, worker, sleeps):
    jobs = Bucket("jobs", "directory", first=worker)
    while True:
        try:
            epoch = json.loads(jobs.ask("POST", "/own/%s?ttl_ms=%d&wait_ms=60000" % (key, LEASE_MS), wait=60)[2])["epoch"]
            lines = jobs.get(key, fence=epoch)[0] or ""
            if sleeps:
                time.sleep(2 * LEASE_MS / 1000)  # a pause of which it knows nothing: meanwhile others hold the lease
            jobs.put(key, lines + "worker %d\n" % worker, fence=epoch)
            jobs.ask("DELETE", "/own/%s?epoch=%d" % (key, epoch))
            return
        except Refused as refusal:
            if refusal.code not in ("fenced", "unavailable", "unknown"):
                raise
            print("worker %d came too late: %s" % (worker, refusal))
            sleeps = False


def main(key="report", workers="5"):
    threads = [threading.Thread(target=work, args=(key, worker, worker == 3)) for worker in range(1, int(workers) + 1)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    print(Bucket("jobs", "directory").get(key)[0], end="")


if __name__ == "__main__":
    main(*sys.argv[1:])
