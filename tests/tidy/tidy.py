#!/usr/bin/env python3
"""Rules of docs/STYLE.md that a machine can check. Prints every violation as file:line: sentence; exit 1 if any.

    tests/tidy/tidy.py [FOLDER]       checks the repository (or FOLDER)
    tests/tidy/tidy.py --self-test    plants a violation of every rule and expects it to be found
"""

import fnmatch
import os
import re
import subprocess
import sys
import tempfile

LINES_MAX = 900
# One idea each, and long: a tree in memory, the one on disk; and tests, which nobody reads from end to end.
LINES_MORE = {"storage/lmdb/kv_lmdb.c": 1100, "tests/": 1500}
COLUMNS_MAX = 120

# The layers, from the lowest up: a folder includes its own headers, those of `base`, and what is named here, a whole
# folder or one header. It may name only what stands above it in this table, so there is no circle.
KV = "storage storage/memtable storage/kv "
ENGINE = KV + "wal storage/folder storage/lmdb storage/runs storage/checkpoint storage/engine "
STORE = ENGINE + "storage/archive "
CORES = "cluster/map cluster/raft cluster/swim cluster/net "
NODE = STORE + CORES + "cluster/ring cluster/replica cluster/node "
TYPES = "types types/collection/collection.h types/collection/stream.h types/collection/paged_string.h "
NODE_API = "".join("cluster/node/%s.h " % name for name in "node level buckets/bucket membership/membership read/read "
                   "rpc/request txn/marks txn/txn".split())
CALL = STORE + TYPES + NODE_API + "resp exec/wire cluster/node/backup/past.h cluster/node/chore.h " \
    "cluster/node/backup/whole_values.h " \
    "cluster/node/read/prefetch.h cluster/node/keepalive.h cluster/node/read/read_index.h " \
    "cluster/node/buckets/regroup.h cluster/node/buckets/usage.h cluster/node/membership/users.h "
EXEC = CALL + "exec/call exec/dispatch "
ACL = "modules/acl modules/acl/rules/acl.h "
MODULES = EXEC + ACL + "modules/pubsub modules/pubsub/core/pubsub.h modules/quota modules/quota/ledger " \
    "modules/directory modules/directory/own modules/directory/trees modules/leaderless modules/leaderless/gossip " \
    "modules/leaderless/replica modules/buckets modules/changefeed modules/jobs modules/jobs/language modules/lua modules/restore " \
    "modules/search/search.h "
SERVER = NODE + MODULES + "modules/migration commands server/loop tls "
DOOR = SERVER + "server/core server/security server/observe "
CLI = DOOR + "server server/config server/http/json_answer.h server/http/parse.h cli/common "
FOLDERS = {
    "base": "",
    "tls": "",
    "wal": "",
    "storage": "",
    "storage/folder": "wal",
    "storage/memtable": "wal storage",
    "storage/kv": "wal storage storage/memtable",
    "storage/lmdb": KV + "storage/folder",
    "storage/runs": KV,
    "storage/checkpoint": KV + "wal storage/runs",
    "storage/engine": ENGINE,
    "cluster/map": "",
    "storage/archive": ENGINE + "cluster/map/bucket_record.h cluster/map/members.h",
    "types": "",
    "types/collection": "storage/effect.h storage/index_id.h storage/memtable/memtable.h storage/kv/range_check.h",
    "types/rdb": TYPES,
    "types/bloom": TYPES + "types/collection/form.h types/collection/internal.h types/rdb",
    "types/json": TYPES + "types/collection/form.h types/collection/internal.h types/rdb",
    "resp": "",
    "exec/wire": "resp",
    # the pure cores of the modules
    "modules/acl/rules": "resp/glob.h",
    "modules/directory/trees": "",
    "modules/jobs/language": "",
    "modules/leaderless/gossip": "",
    "modules/leaderless/quorum": "modules/leaderless/gossip/record.h",
    "modules/lua/sandbox": "resp types",
    "modules/pubsub/core": "resp exec/wire",
    "modules/search/core": TYPES + "resp types/json types/collection/form.h types/collection/internal.h "
                           "types/collection/sortable.h storage/value_arena.h storage/index_id.h storage/patch.h",
    "modules/search": EXEC + ACL + "modules/search/core types/json",
    "modules/quota/ledger": "exec/wire cluster/map/bucket_record.h",
    "cluster/raft": "",
    "cluster/swim": "",
    "cluster/ring": "",
    "cluster/net": "",
    "cluster/replica": STORE + "cluster/raft cluster/net cluster/map/move_settings.h",
    "cluster/node": STORE + CORES + "cluster/ring cluster/replica",
    "exec/call": CALL,
    "exec/dispatch": CALL + "exec/call cluster/map/map.h",
    "modules/acl": EXEC + "modules/acl/rules/acl.h modules/pubsub/core/pubsub.h",
    "modules/pubsub": EXEC + ACL + "modules/pubsub/core/pubsub.h",
    "modules/quota": EXEC + "modules/quota/ledger modules/pubsub modules/search/search.h",
    "modules/directory/own": STORE + NODE_API + "exec/wire modules/directory/trees",
    "modules/directory": EXEC + "modules/directory/own/own.h modules/directory/own/record.h",
    "modules/leaderless/replica": STORE + NODE_API + "exec/wire modules/leaderless/gossip modules/leaderless/quorum",
    "modules/leaderless": EXEC + "modules/leaderless/gossip modules/leaderless/replica/leaderless.h",
    "modules/buckets": EXEC + ACL + "cluster/map/map.h modules/directory modules/quota modules/search/search.h",
    "modules/changefeed": EXEC + ACL,
    "modules/jobs": EXEC + ACL + "modules/jobs/language modules/directory modules/quota",
    "modules/lua": EXEC + ACL + "types/rdb/rdb.h modules/lua/sandbox/script.h",
    "modules/restore": MODULES + "types/collection/check.h cluster/map/map.h cluster/map/members.h "
    "modules/search/core",
    "modules/migration": MODULES + "types/rdb/file.h types/rdb/rdb.h types/bloom/bloom.h modules/search/core "
    "cluster/map/map.h",
    "commands": MODULES + "types/rdb/rdb.h types/bloom/bloom.h types/json modules/migration",
    "web": "",
    "sim": NODE + MODULES + "commands modules/search/store.h modules/search/core/segments.h",
    "bench": NODE + "resp tls/remote.h",
    "server/loop": "tls/tls.h",
    "server/core": SERVER,
    "server/security": SERVER + "server/core",
    "server/observe": SERVER + "server/core server/security",
    "server/config": DOOR,
    "server/redis": DOOR,
    "server/http": DOOR + "web",
    "server": DOOR + "server/redis server/http",
    "cli/common": CLI,
    "cli/client": CLI,
    "cli/admin": CLI,
    "cli/backup": CLI,
    "cli/migration": CLI + "cli/backup types/rdb/file.h types/json/digest.h modules/search/core",
    "cli/top": CLI + "cli/admin",
    "cli": CLI + "cli/client cli/admin cli/backup cli/top bench/bench.h sim/sim.h",
}

# A library that is not the system's is known to the files named here and to no others.
THIRD_PARTY = {
    "lmdb.h": r"storage/lmdb/kv_lmdb_internal\.h|bench/engine_lmdb\.c|tests/lib/bare_lmdb\.h",
    "liburing.h": r"wal/disk_uring\.c|server/loop/uring\.c",
    "jansson.h": r"(server/(http/(txn|own)|observe/report)|cli/[\w/]+)\.[ch]|bench/report\w*\.c|tests/.*",
    "sodium.h": r"storage/(lmdb/kv_lmdb_long|archive/encryption)\.c|cli/backup/s3_sign\.c|server/core/auth\.c|modules/acl/rules/password\.c|cluster/net/\w+\.[ch]",
    "nng/": r"cluster/net/\w+\.[ch]",
    "seccomp.h": r"server/seccomp\.c",
    "openssl/": r"tls/\w+\.[ch]|modules/lua/sandbox/sha1\.c|cli/backup/s3_sign\.c|tests/.*",
    "xxhash.h": r"base/hash\.c",
    "lua5.1/": r"modules/lua/sandbox/\w+\.[ch]",
    "pcre2.h": r"types/json/regex\.c",
    "libstemmer.h": r"modules/search/core/words\.c|tests/.*",
    "utf8proc.h": r"modules/search/core/words\.c",
    "zlib.h": r"cli/migration/unpack\.c",
    "zstd.h": r"storage/archive/backup_format\.c|cli/migration/unpack\.c|storage/kv/compression\.h",
    "zdict.h": r"storage/kv/compression\.c",
    "zstd_errors.h": r"storage/archive/backup_format\.c",
    "histedit.h": r"cli/client/prompt_editor\.c",
    "curl/curl.h": r"cli/(common/client_http|backup/s3)\.c",
    "rocksdb/c.h": r"bench/\w*rocksdb\w*\.c",
    "criterion/": r"tests/.*",
    "event2/": r"tests/apps/.*",
    "hiredis/": r"tests/(clients|apps)/.*|bench/peers/.*|examples/.*",
}
SYSTEM = set(
    "wchar semaphore ctype dirent dlfcn errno fcntl ftw inttypes libgen limits linux/aio_abi linux/falloc linux/fs linux/futex linux/io_uring linux/magic linux/stat locale "
    "float malloc math netdb poll pthread sched signal spawn stdarg stdatomic stdbool stdckdint stddef stdint stdio stdlib "
    "string strings termios time ucontext unistd cpuid arm_neon immintrin nmmintrin x86intrin setjmp sysexits getopt "
    "grp pwd syslog asm/termbits linux/capability arpa/inet net/if netinet/in netinet/ip netinet/tcp "
    "sys/epoll sys/eventfd sys/file sys/ioctl sys/mman sys/mount sys/prctl sys/random sys/resource sys/select sys/signalfd "
    "sys/socket sys/stat sys/statfs sys/statvfs sys/sysinfo sys/syscall sys/sysmacros sys/time sys/timerfd sys/types "
    "sys/uio sys/un sys/utsname sys/vfs sys/wait sys/xattr sys/auxv sys/personality".split()
)

# Calls that are wrong everywhere, or right in the files named only.
BANNED = {
    "rand": "use base/prng.h: one seed decides everything",
    "srand": "use base/prng.h",
    "random": "use base/prng.h",
    "drand48": "use base/prng.h",
    "time": "take the clock of base/io.h",
    "gettimeofday": "take the clock of base/io.h",
    "localtime": "logs are in UTC: gmtime_r",
    "gmtime": "gmtime_r",
    "sprintf": "snprintf",
    "vsprintf": "vsnprintf",
    "strcpy": "memcpy or snprintf with the size of the target",
    "__builtin_prefetch": "prefetch_line(), which the compiler does not drop",
    "strcat": "snprintf with the size of the target",
    "strncpy": "it leaves out the NUL: snprintf",
    "atoi": "it cannot fail: strtol, or bytes_integer",
    "atol": "it cannot fail: strtol",
    "atof": "it cannot fail: strtod",
    "gets": "fgets",
    "strtok": "strcspn: it keeps state",
    "alloca": "an array of fixed size, or the heap",
    "pthread_create": "use base/thread.h",
    "system": "no shells",
    "popen": "no shells",
    "fork": "LMDB does not survive it: posix_spawn",
    "vfork": "LMDB does not survive it: posix_spawn",
    "getenv": "settings come through server/config/config.h",
    "setjmp": "errors are returned",
}
# What changes the state of a range's Raft core: whoever calls it has to do what the core wants then.
STEPS = "step tick clock hint_down propose propose_config persisted compact installed append_sent snapshot_begin " \
        "snapshot_end peer_restarted read_round learn_commit drop_lease transfer step_down set_faulty " \
        "set_passive ready_clear"
BANNED.update(("raft_" + step, "cluster/replica/group.c steps the core, and brings out what it wants")
              for step in STEPS.split())
STEPS_ALLOWED = r"cluster/(raft/.*|replica/group\.c)|sim/.*|tests/.*"
BANNED_ALLOWED = tuple((name, STEPS_ALLOWED) for name in BANNED if name.startswith("raft_")) + (
    ("getenv", r"base/(logger|check|cpus)\.c|server/(loop/loop|server)\.c|wal/disk_uring\.c|(tests|examples)/.*"),
    # verify reads damaged pages in a child that may die of it; so may a run of the simulator, which has no LMDB;
    # and posix_spawn cannot tie a command to its parent's life
    # a continuous backup has no LMDB either, and makes its full backups in a child
    ("fork", r"cli/backup/continuous\.c|storage/archive/verify\.c|sim/sim_campaign\.c|cli/(common/guard|migration/scratch_node)\.c|tests/.*"),
    ("vfork", r"modules/jobs/child\.c|tests/.*"),  # posix_spawn cannot set limits
    ("pthread_create", r"base/thread\.c|tests/.*"),
    ("system", r"tests/.*"),
    ("popen", r"bench/\w+\.c|tests/.*"),
    ("atoi", r"tests/.*"),
    ("time", r"(tests/apps|examples)/.*"),
    ("strcpy", r"tests/.*"),
    ("__builtin_prefetch", r"base/prefetch\.h"),
    ("strcat", r"tests/.*"),
)

# Names that documents and comments may use although nothing here is called so.
NAMES_ELSEWHERE = set(
    "COOP_TASKRUN MSG_PEEK SINGLE_ISSUER nng_stream nni_aio_begin submit_and_wait_timeout "  # the system's, libraries'
    "--cascade --grace-period --no-save --pipe "  # flags of other programs
    "DOCNORM TFIDF HYBRID PROFILE LANGUAGE_FIELD SCORE_FIELD "  # of Redis' search
    "size_max snake_case x_internal.h x_internal".split()  # examples of docs/STYLE.md
)

COMMENT_OR_STRING = r"(/\*.*?\*/|//[^\n]*)|\"(?:\\.|[^\"\\\n])*\"|'(?:\\.|[^'\\\n])*'"

# in two parts each, so that this file does not find itself
LEFT_OVER = re.compile(r"\b(%s)\b" % "|".join(["TO" "DO", "FIX" "ME", "XX" "X", "HA" "CK"]))
PLACES = re.compile("|".join(["/wo" "rk/", "/tmp/br" "ief"]))

problems = []


def problem(path, line, sentence):
    problems.append("%s:%d: %s" % (path, line, sentence))


def listed(root):
    """Files under version control or about to be; all files where there is no git."""
    try:
        out = subprocess.run(["git", "-C", root, "ls-files", "-co", "--exclude-standard", "-z"],
                             stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, check=True).stdout
        return sorted(set(name.decode() for name in out.split(b"\0") if name))
    except (OSError, subprocess.CalledProcessError):
        found = []
        for folder, folders, files in os.walk(root):
            folders[:] = [name for name in folders if name not in (".git", "build", "node_modules")]
            found += [os.path.relpath(os.path.join(folder, name), root) for name in files]
        return sorted(found)


def without_comments(text):
    """Comments and the insides of strings become spaces; line ends stay."""
    def blank(match):
        token = match.group(0)
        if token[0] == "/":
            return re.sub(r"[^\n]", " ", token)
        return token[0] + re.sub(r"[^\n]", " ", token[1:-1]) + token[-1]
    return re.sub(r"/\*.*?\*/|//[^\n]*|\"(?:\\.|[^\"\\\n])*\"|'(?:\\.|[^'\\\n])*'", blank, text, flags=re.S)


def folder_of(path):
    """The subfolders of cluster/node all work on `struct node`, so the rules take them as one folder."""
    return "cluster/node" if path.startswith("cluster/node/") else os.path.dirname(path)


def may_include(path, header):
    folder = folder_of(path)
    allowed = FOLDERS.get(folder, "").split() + [folder, "base"]
    return path.startswith("tests/") or header in allowed or folder_of(header) in allowed


def check_includes(root, path, text):
    for number, line in enumerate(text.split("\n"), 1):
        match = re.match(r'\s*#\s*include\s+(["<])([^">]+)[">]', line)
        if not match:
            continue
        name = match.group(2)
        if match.group(1) == '"':
            if not may_include(path, name):
                problem(path, number, "%s may not include %s (docs/STYLE.md, who may include whom)" % (path, name))
            elif not os.path.exists(os.path.join(root, name)) and "/" in name:
                problem(path, number, "%s does not exist" % name)
            elif "/" not in name:
                problem(path, number, "includes are written from the root of the repository: %s" % name)
            if "_internal." in name and folder_of(name) != folder_of(path) and \
                    not path.startswith("tests/%s/" % name.split("/")[0]):
                problem(path, number, "%s is private to its folder" % name)
            continue
        if name == "assert.h":
            problem(path, number, "use base/check.h: <assert.h> is gone in release builds")
            continue
        for header, places in THIRD_PARTY.items():
            if name == header or (header.endswith("/") and name.startswith(header)):
                if not re.fullmatch(places, path):
                    problem(path, number, "<%s> belongs in %s only" % (name, places))
                break
        else:
            if name.removesuffix(".h") not in SYSTEM:
                problem(path, number, "<%s> is not in the tables of tests/tidy/tidy.py: is it the system's?" % name)


def check_calls(path, code):
    for match in re.finditer(r"\bNODE_STAGED\b|[%/]=? NODE_BUCKETS_MAX|-=? NODE_[A-Z]+_BUCKETS\b", code):
        if not re.fullmatch(r"base/(registry|stored)\.[ch]", path):
            problem(path, code.count("\n", 0, match.start()) + 1, "only base/stored.h takes bucket numbers apart")
    for match in re.finditer(r"(?<![\w.>])(%s)\s*\(" % "|".join(BANNED), code):
        name = match.group(1)
        if any(name == other and re.fullmatch(places, path) for other, places in BANNED_ALLOWED):
            continue
        line = code.count("\n", 0, match.start()) + 1
        before = code[:match.start()].rstrip()
        # a function pointer's or a parameter's name is no call
        if before.endswith("*") and not before.endswith("**") and re.search(r"\(\s*\*$", before):
            continue
        problem(path, line, "%s() is banned: %s" % (name, BANNED[name]))


def check_guard(path, text):
    guard = re.sub(r"\W", "_", path).upper()
    if not re.search(r"^#ifndef %s\n#define %s\n" % (guard, guard), text, re.M):
        problem(path, 1, "has no include guard %s" % guard)


def check_links(root, path, text):
    for number, line in enumerate(text.split("\n"), 1):
        for target in re.findall(r"\]\(([^)#\s]+)(?:#[^)]*)?\)", line):
            if re.match(r"\w+:", target):
                continue
            if not os.path.exists(os.path.join(root, os.path.dirname(path), target)):
                problem(path, number, "links to %s, which does not exist" % target)


def only_code(text):
    """A C source without its comments."""
    return re.sub(COMMENT_OR_STRING, lambda match: " " if match.group(1) else match.group(0), text, flags=re.S)


def only_comments(text):
    """The comments of a C source; all else becomes spaces, line ends stay."""
    return re.sub(COMMENT_OR_STRING + r"|[^/\"']+|.",
                  lambda match: match.group(1) or re.sub(r"[^\n]", " ", match.group(0)), text, flags=re.S)


class Names:
    """What a document or a comment can refer to: files and folders, and every word of the sources."""

    def __init__(self, texts):
        self.files = set(texts)
        self.folders = set()
        for path in texts:
            while path := os.path.dirname(path):
                self.folders.add(path)
        self.stems = set(os.path.splitext(path)[0] for path in texts)
        self.basenames = set(os.path.basename(path) for path in self.files | self.stems)
        self.basenames.update(os.path.basename(name) for name in THIRD_PARTY if not name.endswith("/"))
        self.basenames.update(name + ".h" for name in SYSTEM | {"assert"})
        top = "|".join(sorted(re.escape(folder) for folder in self.folders if "/" not in folder))
        self.path = re.compile(r"(?<![\w/.<$:-])(?:%s)/(?:[\w./*{},-]*[\w*}])?" % (top or "-"))
        code = "\n".join(only_code(text) if path.endswith((".c", ".h")) else text for path, text in texts.items()
                         if not path.endswith(".md") and path != "tests/tidy/tidy.py"
                         and not path.startswith(("tests/bugs/", "docs/reference/")))
        self.words = set(re.findall(r"[A-Za-z_]\w*", code))
        self.calls = set(re.findall(r"\b([A-Za-z_]\w*)\s*(?:\)\s*)?\(", code))
        self.strings = set(re.findall(r"\"([a-z][\w-]*)\"", code))
        self.flags = self.strings | set(re.findall(r"--([a-z][a-z0-9-]+)", code))

    def has_path(self, path):
        braces = re.search(r"\{([^{}]*)\}", path)
        if braces:
            return all(self.has_path(path[:braces.start()] + part + path[braces.end():])
                       for part in braces.group(1).split(","))
        path = path.rstrip("/")
        known = self.files | self.folders | self.stems
        return path in known or ("*" in path and bool(fnmatch.filter(known, path)))

    def has_word(self, word):
        metric = re.sub(r"_(bucket|sum|count)$", "", word.removeprefix("duramen_"))
        return word in self.words or word in self.basenames or (word.startswith("duramen_") and metric in self.strings)

    def missing(self, text, quoted):
        """Names in a text that nothing has; `quoted`: the text stood in backticks, so all of it is meant literally."""
        for path in self.path.findall(text):
            if (quoted or re.search(r"\.(c|h|py|md|sh)$", path)) and not self.has_path(path):
                yield path
        for name in re.findall(r"(?<![\w/.*-])[\w-]+\.(?:c|h|py|md|sh)\b(?!\()", text):
            if name not in self.basenames:
                yield name
        for name in re.findall(r"(?<![\w.>-])([A-Za-z_]\w*)\(\)", text):
            if name not in self.calls:
                yield name
        if quoted:
            for name in re.findall(r"(?<![\w-])--([a-z][a-z0-9-]+)", text):
                if name not in self.flags:
                    yield "--" + name
            # a word with an underscore or a dot, such as enum_value, struct x_y, table.member
            name = re.match(r"(?:struct |enum )?([A-Za-z]\w*(?:[._]\w+)+)(?![\w.(-])", text)
            for word in name.group(1).split(".") if name and name.group(1) not in self.basenames else ():
                if not word.isdigit() and not self.has_word(word):
                    yield word


def check_names(root, paths):
    """Documents and comments must not name files, functions, flags, metrics or other names that do not exist."""
    texts = {}
    for path in paths:
        if not path.startswith("tests/fuzz/corpus/"):
            with open(os.path.join(root, path), encoding="utf-8", errors="replace") as file:
                texts[path] = file.read()
    names = Names(texts)
    for path, text in texts.items():
        comments = path.endswith((".c", ".h"))
        if comments:
            text = only_comments(text)
        elif path.endswith(".md"):
            text = re.sub(r"^```.*?^```", lambda block: re.sub(r"[^\n]", "", block.group(0)), text, flags=re.S | re.M)
        else:
            continue
        pieces = [(match.start(), match.group(1), True) for match in re.finditer(r"`([^`]+)`", text)]
        if comments:
            pieces += [(match.start(), match.group(0), False) for match in re.finditer(r"\S[^\n]*", text)]
        found = set()
        for start, piece, quoted in pieces:
            found.update((text.count("\n", 0, start) + 1, name) for name in names.missing(piece, quoted))
        for line, name in sorted(found):
            if name not in NAMES_ELSEWHERE:
                problem(path, line, "names %s, which does not exist" % name)


def check_file(root, path):
    with open(os.path.join(root, path), "rb") as file:
        data = file.read()
    if b"\0" in data or path.startswith("tests/fuzz/corpus/") or path in ("LICENSE", "package-lock.json"):
        return
    if data.startswith(b"#!") and not os.access(os.path.join(root, path), os.X_OK):
        problem(path, 1, "is a script that cannot be executed")
    text = data.decode("utf-8", "replace")
    lines = text.split("\n")
    code_file = path.endswith((".c", ".h"))
    most = next((more for name, more in LINES_MORE.items() if path.startswith(name)), LINES_MAX)
    if code_file and len(lines) - 1 > most:
        problem(path, most, "has %d lines; split it where it has two reasons to change" % (len(lines) - 1))
    for number, line in enumerate(lines, 1):
        if LEFT_OVER.search(line):
            problem(path, number, "is left over: finish it, or write down why it is as it is")
        if PLACES.search(line):
            problem(path, number, "names a place of one machine")
        if code_file and len(line) > COLUMNS_MAX:
            problem(path, number, "has %d columns" % len(line))
        if code_file and "\t" in line:
            problem(path, number, "has a tab; indent with spaces")
    if code_file:
        code = without_comments(text)
        check_includes(root, path, text)
        check_calls(path, code)
    if path.endswith(".h"):
        check_guard(path, text)
    if path.endswith(".md"):
        check_links(root, path, text)


def check_readme(root):
    try:
        with open(os.path.join(root, "README.md"), encoding="utf-8") as file:
            text = file.read()
    except OSError:
        problem("README.md", 1, "does not exist")
        return
    for script in ("scripts/run", "scripts/test"):
        if script not in text:
            problem("README.md", 1, "does not name %s" % script)
        if not os.access(os.path.join(root, script), os.X_OK):
            problem(script, 1, "cannot be executed")


def check(root):
    paths = [path for path in listed(root)
             if os.path.isfile(os.path.join(root, path)) and not os.path.islink(os.path.join(root, path))]
    for path in paths:
        check_file(root, path)
    check_names(root, paths)
    check_readme(root)


def self_test():
    planted = {
        "base/up.c": ('#include "storage/kv/kv.h"\n', "may not include"),
        "cluster/raft/side.c": ('#include "cluster/swim/swim.h"\n', "may not include"),
        "wal/other.c": ("#include <lmdb.h>\n", "belongs in"),
        "wal/strange.c": ("#include <strange.h>\n", "is it the system's"),
        "wal/assert.c": ("#include <assert.h>\n", "base/check.h"),
        "wal/dice.c": ("int dice(void)\n{\n    return rand() % 6;\n}\n", "rand() is banned"),
        "wal/clock.c": ("long now(void)\n{\n    return time(0);\n}\n", "time() is banned"),
        "cluster/node/side.c": ("void tick(struct raft *raft)\n{\n    raft_tick(raft, 1);\n}\n", "raft_tick() is banned"),
        "wal/copy.c": ("void copy(char *a, const char *b)\n{\n    strcpy(a, b);\n}\n", "strcpy() is banned"),
        "wal/owner.c": ("int owner = 2049 % NODE_BUCKETS_MAX;\n", "takes bucket numbers apart"),
        "wal/long.c": ("\n" * 1501, "split it"),
        "wal/wide.c": ("/* %s */\n" % ("x" * 120), "columns"),
        "wal/later.c": ("/* TO" "DO: later */\n", "left over"),
        "wal/guard.h": ("int unguarded;\n", "no include guard"),
        "wal/gone.c": ('#include "wal/gone.h"\n', "does not exist"),
        "wal/near.c": ('#include "near.h"\n', ""),
        "docs/page.md": ("[there](nowhere.md)\n", "links to"),
        "docs/file.md": ("`wal/nowhere.c`\n", "names wal/nowhere.c"),
        "docs/call.md": ("`nowhere()`\n", "names nowhere,"),
        "docs/word.md": ("`struct no_where`\n", "names no_where"),
        "docs/flag.md": ("`duramen serve --nowhere`\n", "names --nowhere"),
        "docs/metric.md": ("`duramen_nowhere_total`\n", "names duramen_nowhere_total"),
        "scripts/dead": ("#!/bin/sh\n", "cannot be executed"),
        "wal/points.c": ("/* as wal/nowhere.h says\n * of nowhere() */\n", "names wal/nowhere.h"),
        "README.md": ("scripts/run alone\n", "does not name scripts/test"),
    }
    innocent = {
        "wal/fine.c": ('#include "wal/fine.h"\n\n#include <stdio.h>\n\n'
                       "/* rand() and time() in a comment */\n"
                       'static const char text[] = "sprintf(";\n'
                       "int fine_run_time(struct clock *clock)\n{\n    return clock->time(clock->ctx) + x.time();\n}\n"),
        "wal/fine.h": "#ifndef WAL_FINE_H\n#define WAL_FINE_H\n#endif\n",
        "docs/fine.md": "`wal/fine.c`, `fine.{c,h}`, `wal/fine.{c,h}`, `fine_run_time()`, `clock.time`, `lmdb.h`, `wal/`\n\n"
                        "```sh\ncurl --nowhere\n```\n",
    }
    with tempfile.TemporaryDirectory() as root:
        for path, text in list((path, text) for path, (text, _) in planted.items()) + list(innocent.items()):
            os.makedirs(os.path.join(root, os.path.dirname(path)), exist_ok=True)
            with open(os.path.join(root, path), "w", encoding="utf-8") as file:
                file.write(text)
        check(root)
    failed = 0
    for path, (_, sentence) in planted.items():
        if not any(found.startswith(path + ":") and sentence in found for found in problems):
            print("the violation planted in %s was not found" % path)
            failed = 1
    for found in problems:
        if found.startswith(("wal/fine.", "docs/fine.")):
            print("found where nothing is wrong: %s" % found)
            failed = 1
    return failed


def main():
    if sys.argv[1:] == ["--self-test"]:
        return self_test()
    root = sys.argv[1] if len(sys.argv) > 1 else os.environ.get("SOURCE") or \
        os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
    check(root)
    for found in problems:
        print(found)
    print("%d violations" % len(problems))
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
