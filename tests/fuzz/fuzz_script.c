#include "base/check.h"
#include "modules/lua/sandbox/script.h"
#include "resp/answer.h"
#include "resp/reply.h"

/* The first byte says what the others are: a script, a library, or what one of the decoders and the matcher of patterns
 * get; those before the first line's end are its format or pattern. Whatever they are, there is one whole answer, and
 * the interpreter works afterwards. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char *const users[] = {
    "return cjson.decode(cjson.encode((cjson.decode(ARGV[1]))))",
    "return cmsgpack.unpack(cmsgpack.pack(cmsgpack.unpack(ARGV[1])))",
    "pcall(struct.size, KEYS[1]) return struct.pack(KEYS[1], struct.unpack(KEYS[1], ARGV[1]))",
    ("for _ in ARGV[1]:gmatch(KEYS[1]) do end return {ARGV[1]:gsub(KEYS[1], '%1'), "
     "ARGV[1]:find(KEYS[1])}"),
};
enum { USERS = sizeof users / sizeof *users, AS_SCRIPT = USERS, AS_LIBRARY, CHOICES };

static bool on_command(void *ctx, uint32_t argc, const struct bytes *argv, struct answer *reply)
{
    (void)ctx;
    answer_bytes(reply, argv[argc - 1]);
    return true;
}

static enum err may_run(void *ctx, uint32_t argc, const struct bytes *argv)
{
    (void)ctx;
    return argv[argc - 1].size > 0 ? OK : ERR_NOT_FOUND;
}

static void on_log(void *ctx, int level, struct bytes text)
{
    (void)ctx;
    ASSERT(level >= 0 && level <= 3 && text.size <= 1024);
}

static void check_whole(struct answer *answer)
{
    struct bytes rest = buffer_view(answer->out);
    struct answer_piece piece;
    for (int64_t missing = 1; missing > 0; missing--) {
        ASSERT(reply_take(&rest, &piece));
        if (piece.type == ANSWER_ARRAY || piece.type == ANSWER_SET) missing += piece.number;
        if (piece.type == ANSWER_MAP) missing += 2 * piece.number;
    }
    ASSERT(rest.size == 0);
}

static bool returns(
    struct interpreter *interpreter, enum script_kind kind, struct bytes text, struct bytes input)
{
    const struct clock clock = clock_real();
    static const struct script_host host = {
        .command = on_command, .may_run = may_run, .log = on_log};
    const uint8_t *end = memchr(input.at, '\n', input.size);
    struct bytes key = bytes_of(input.at, end != NULL ? (size_t)(end - input.at) : 0);
    struct bytes argument = bytes_skip(input, key.size + (end != NULL));
    struct buffer out = {0};
    struct answer answer = {.format = resp_format(3), .out = &out};
    struct script_run run = {.keys = &key,
        .key_count = 1,
        .arguments = &argument,
        .argument_count = 1,
        /* only time ends comparisons of long strings soon; the check afterwards has no input, and no haste */
        .limits = {.clock = &clock,
            .time_ns = input.size > 0 ? 500000000 : UINT64_MAX,
            .steps = 100000,
            .memory = 1 << 20,
            .answer_size = 1 << 16},
        .host = &host};
    run.script = script_compile(interpreter, kind, text, &run.limits, &answer);
    if (run.script != NULL) run.function = run.script->functions;
    bool returned = run.script != NULL && script_run(interpreter, &run, &answer) == SCRIPT_RETURNED;
    check_whole(&answer);
    buffer_deinit(&out);
    return returned;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    struct bytes input = bytes_of(data + 1, size - 1);
    struct interpreter *interpreter = script_open("7.0.0", 1);
    int choice = data[0] % CHOICES;
    if (interpreter == NULL) return 0;
    (void)returns(interpreter, choice == AS_LIBRARY ? SCRIPT_LIBRARY : SCRIPT_PLAIN,
        choice < USERS ? bytes_of_text(users[choice]) : input, input);
    ASSERT(returns(interpreter, SCRIPT_PLAIN, bytes_of_text("assert(cjson.encode(0.25) == '0.25')"),
        bytes_of_text("")));
    script_close(interpreter);
    return 0;
}
