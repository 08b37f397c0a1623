"""The frame of the Python programs: the server's address from the command line, a time limit, and one closing line.
Called as: run PORT [DB], where DB is the database, with or without a slash before it."""
import os
import signal
import sys
import time
import traceback
from pathlib import Path

port = int(sys.argv[1]) if len(sys.argv) > 1 else 0
db = int((sys.argv[2] if len(sys.argv) > 2 else '0').lstrip('/') or 0)
url = f'redis://127.0.0.1:{port}/{db}'
seconds = float(os.environ.get('APP_SECONDS', 14))
_doing = 'starting'
_children = []


def prefix(name):
    """Each run has keys of its own, so that what an interrupted one left behind does no harm."""
    return f"app-{name}:{os.environ.get('APP_RUN') or format(time.time_ns() // 1000, 'x')}"


def step(text):
    global _doing
    _doing = text
    if os.environ.get('APP_TRACE'):
        print(f'{time.monotonic():.2f} {text}', file=sys.stderr)


def equal(got, wanted, what):
    if got != wanted:
        raise AssertionError(f'{what}: got {got!r:.200}, wanted {wanted!r:.200}')


def until(condition, pause=0.05):
    while not (value := condition()):
        time.sleep(pause)
    return value


def log_path(name):
    """Where a worker process may write its log."""
    folder = Path(__file__).resolve().parents[1] / 'state'
    folder.mkdir(exist_ok=True)
    return folder / f"{name.replace(':', '-')}.log"


def child(process):
    """Ends this process when the program ends."""
    _children.append(process)
    return process


def _end(line, status):
    for process in _children:
        if process.poll() is None:
            process.terminate()
            try:
                process.wait(3)
            except Exception:
                process.kill()
    print(line, flush=True)
    os._exit(status)


def _late(*_):
    raise TimeoutError(f'no end after {seconds:g} s')


def run(main):
    if not port:
        _end('failed: usage: run PORT [DB]', 1)
    signal.signal(signal.SIGALRM, _late)
    signal.setitimer(signal.ITIMER_REAL, seconds, 1)
    try:
        what = main()
    except BaseException as error:
        signal.setitimer(signal.ITIMER_REAL, 0)
        if os.environ.get('APP_TRACE'):
            traceback.print_exc()
        text = (str(error) or type(error).__name__).splitlines()[0]
        _end(f'failed while {_doing}: {text}', 1)
    signal.setitimer(signal.ITIMER_REAL, 0)
    _end(f'ok {what}', 0)
