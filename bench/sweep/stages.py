"""Profiles a row with `perf`, and divides the node's CPU time among the stages of a command."""

import collections
import os
import re
import signal
import subprocess
from collections.abc import Callable, Mapping

from bench.runner.lab import Failure

# A sample belongs to the first stage that has a function on its stack. Other threads than the loop write the WAL.
STAGES = {
    "WAL": r"node_txn_commit|txn_append|call_(put\w*|rewrite)|proposals_log|wal_\w*(flush|append)\w*|engine_flush",
    "memtable": r"group_apply\w*|memtable_order",
    "pages": r"(tree|page|parts|chore|paged_string|stream_record|hints)_\w+|collection_(save|copy_parts|sweep)|read_part|seek_member",
    "store": r"crc32c|kv_value_\w+|compression_unpack|(lmdb|mdb|row_cache)_\w+|engine_(cursor_\w+|look_up|get\w*)",
}
REST = "rest"  # the network, parsing, the dispatcher, the command's own code and its reply


def stage_of(is_loop: bool, stack: list[str]) -> str:
    names = [name.split(".")[0] for name in stack]  # the compiler adds suffixes
    found = (stage for stage, pattern in STAGES.items() if any(re.fullmatch(pattern, name) for name in names))
    return next(found, REST) if is_loop else "WAL"


def shares_of(script: str, pid: int) -> dict[str, float]:
    """Reads the output of `perf script -F tid,ip,sym`. The kernel's functions are left out: some have names like ours."""
    counts: collections.Counter[str] = collections.Counter()
    for sample in filter(str.strip, script.split("\n\n")):
        (thread, *_), *frames = (line.split() for line in sample.strip().splitlines())
        counts[stage_of(int(thread) == pid, [frame[-1] for frame in frames if not frame[0].startswith("ffff")])] += 1
    if not counts:
        raise Failure("perf has taken no sample")
    return {stage: counts[stage] / sum(counts.values()) for stage in (*STAGES, REST)}


def profile(pid: int, path: str, run: Callable[[], object]) -> Mapping[str, float]:
    """Samples all CPUs, because an event that follows the process would make each of its context switches slower."""
    (their_orders, orders), (answers, their_answers) = os.pipe(), os.pipe()
    command = ["perf", "record", "-qagNB", "-F", "10000", "-D", "-1", "--control", f"fd:{their_orders},{their_answers}", "-o", path]
    with subprocess.Popen(command, pass_fds=(their_orders, their_answers), stderr=subprocess.DEVNULL) as perf:
        os.close(their_answers)
        try:
            os.write(orders, b"enable\n")
            if not os.read(answers, 16):
                raise Failure("perf cannot record; it needs root, or kernel.perf_event_paranoid=0")
            run()
        finally:
            perf.send_signal(signal.SIGINT)
            perf.wait()
            for end in their_orders, orders, answers:
                os.close(end)
    script = ["perf", "script", "-i", path, "--pid", str(pid), "-F", "tid,ip,sym", "--no-inline"]
    return shares_of(subprocess.run(script, capture_output=True, text=True, check=True).stdout, pid)
