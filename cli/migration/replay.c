#include "base/text.h"
#include "cli/migration/load.h"

/* SELECT and MULTI are handled here: the target gets each command with its bucket, and each transaction as a unit.
 * A transaction that may be too large for the cluster becomes several units. Each still runs exactly once: a replay
 * that resumes between them takes the rest as single commands. */

enum { SKIPPED_MAX = 1 << 30, REMARK_MAX = 1024 };

void replay_begin(struct replay *replay, struct stream_mark mark)
{
    resp_parser_deinit(&replay->parser);
    resp_parser_init(&replay->parser);
    replay->input.offset = replay->complete = mark.offset;
    replay->database = mark.database;
    replay->in_multi = replay->is_split = false;
    replay->unit.words = replay->unit.bytes.size = 0;
}

void replay_deinit(struct replay *replay)
{
    resp_parser_deinit(&replay->parser);
    buffer_deinit(&replay->input.buffer);
    buffer_deinit(&replay->unit.bytes);
}

static enum err malformed(struct replay *replay)
{
    char how[64];
    snprintf(how, sizeof how, "no valid command follows offset %llu",
        (unsigned long long)replay->complete);
    return load_damaged(replay->loader, how);
}

static enum err take_write(struct replay *replay, uint32_t argc, const struct bytes *argv)
{
    struct loader *loader = replay->loader;
    if (indexes_have_command(argc, argv)) {
        replay->writes++;
        loader->commands++;
        return indexes_replay(loader, replay->database, argc, argv, &replay->unit) ? OK
                                                                                   : ERR_CLOSED;
    }
    struct write write = write_of(replay->database, argc, argv);
    bool is_keyless =
        write.command != NULL && command_has(write.command, COMMAND_CATALOG | COMMAND_PUBLISHES);
    if (is_keyless) write.databases[0] = 0;
    for (size_t i = 0; i < 2; i++) {
        bool has_bucket = !is_keyless && write.databases[i] < loader->databases;
        if (!load_use(loader, has_bucket ? write.databases[i] : DATABASES_MAX)) return ERR_CLOSED;
    }
    replay->writes += !is_keyless || !command_has(write.command, COMMAND_PUBLISHES);
    loader->commands++;
    bool is_function = is_keyless && argument_is(argv[0], "function");
    return (is_function ? libraries_replay : skip_filter)(loader, &write, &replay->unit)
        ? OK
        : ERR_CLOSED;
}

static enum err refuse_migration(struct replay *replay, struct bytes name)
{
    cli_complain("%s has sent %s, so its cluster migrates slots; wait until that has ended, "
                 "and follow with --restart or import RDB files",
        replay->loader->name, key_name_of(name).text);
    return ERR_CLOSED;
}

/* A shard's file has the keys that have moved to it. A follower cannot order them with the DEL of the other shard. */
static enum err take_moved_key(struct replay *replay, uint32_t argc, const struct bytes *argv)
{
    struct bytes restore[10] = {bytes_of_text("RESTORE")};
    if (replay->loader->follows) return refuse_migration(replay, argv[0]);
    if (argc > sizeof restore / sizeof *restore) return malformed(replay);
    memcpy(restore + 1, argv + 1, (argc - 1) * sizeof *argv);
    return take_write(replay, argc, restore);
}

/* A bucket that is not locked has no key of the source, and keeps its own. */
static enum err take_flush(struct replay *replay, bool all, const struct bytes *name)
{
    const struct target *target = replay->loader->target;
    replay->writes++;
    if (replay->is_shard) return ERR_GAP;
    skip_flush(replay->loader, all, replay->database);
    if (target != NULL && all) commands_add_flushes(&replay->unit, target);
    if (target != NULL && !all && target_has_locked(target, replay->database))
        commands_add(&replay->unit, replay->database, 1, name);
    return OK;
}

static enum err take(struct replay *replay, uint32_t argc, const struct bytes *argv)
{
    enum {
        WRITE = -1,
        PING,
        REPLCONF,
        SCRIPT,
        SELECT,
        MULTI,
        EXEC,
        FLUSHDB,
        FLUSHALL,
        RESTORE_ASKING
    };
    static const char *const names[] = {"ping", "replconf", "script", "select", "multi", "exec",
        "flushdb", "flushall", "restore-asking", "cluster", "trimslots", NULL};
    int kind = argument_index(argv[0], names);
    switch (kind) {
    case WRITE:
        return take_write(replay, argc, argv);
    case PING:
    case REPLCONF:
    case SCRIPT: /* before Redis 7.0; clients load their scripts again */
        return OK;
    case SELECT:
        return argc == 2 && bytes_decimal(argv[1], UINT32_MAX, &replay->database)
            ? OK
            : malformed(replay);
    case MULTI:
    case EXEC:
        replay->in_multi = kind == MULTI;
        return OK;
    case FLUSHDB:
    case FLUSHALL:
        return take_flush(replay, kind == FLUSHALL, argv);
    case RESTORE_ASKING:
        return take_moved_key(replay, argc, argv);
    default:
        return refuse_migration(replay, argv[0]);
    }
}

/* Parses a command or a remark. *argc_out stays 0 if there is nothing to run. ERR_AGAIN: more bytes are needed. */
static enum err parse(
    struct replay *replay, size_t *size_out, uint32_t *argc_out, const struct bytes **argv_out)
{
    /* to skip the keys of a large command, all of it must be read */
    bool reads_all = replay->loader->skips || replay->loader->lists;
    const struct resp_limits limits = {.arguments_max = RESP_ARGUMENTS_MAX,
        .bulk_max = reads_all ? RESP_ANNOUNCED_MAX : load_value_max(replay->loader),
        .inline_max = RESP_INLINE_MAX,
        .command_max = reads_all ? SKIPPED_MAX : load_command_max(replay->loader)};
    struct bytes bytes = buffer_view(&replay->input.buffer), rest = bytes, line;
    const char *error;
    if (replay->parser.arguments_left < 0 && bytes.at[0] != '*') {
        if (bytes.at[0] != '#' && bytes.at[0] != '\n') return malformed(replay);
        bool ends = text_cut(&rest, '\n', &line);
        if (line.size > REMARK_MAX) return malformed(replay);
        if (!ends) return ERR_AGAIN;
        *size_out = line.size + 1;
        return OK;
    }
    switch (resp_parse(&replay->parser, &limits, bytes, size_out, argc_out, argv_out, &error)) {
    case RESP_COMMAND:
        return OK;
    case RESP_MORE:
        return ERR_AGAIN;
    case RESP_REFUSED:
        cli_complain("%s: command %s does not fit (%s); %s", replay->loader->name,
            key_name_of(bytes_of(replay->parser.refused.at, replay->parser.refused.size)).text,
            error,
            reads_all ? "use a new RDB file or full copy"
                      : "leave its keys out with --skip-unsupported");
        return ERR_CLOSED;
    default:
        return malformed(replay);
    }
}

/* Pages and the next command need room beside the arguments. A cluster with little memory takes one WAL record. */
static bool is_unit_full(const struct replay *replay)
{
    enum { SPARE_BYTES = 8 << 20, BYTES_PER_WORD = 128 };
    uint64_t most = (uint64_t)load_value_max(replay->loader) / 4 * 3 - SPARE_BYTES;
    return replay->unit.bytes.size >= most || replay->unit.words >= most / BYTES_PER_WORD;
}

enum err replay_next(struct replay *replay)
{
    struct rdb_input *input = &replay->input;
    struct target *target = replay->loader->target;
    for (size_t have = 0;; have = buffer_view(&input->buffer).size) {
        size_t size = 0;
        uint32_t argc = 0;
        const struct bytes *argv = NULL;
        TRY(rdb_input_need(input, have + 1));
        enum err err = parse(replay, &size, &argc, &argv);
        if (err == OK && argc > 0) err = take(replay, argc, argv);
        if (err != OK && err != ERR_AGAIN) return err;
        rdb_input_consume(input, size);
        if (err == OK) break;
    }
    if (replay->in_multi && !is_unit_full(replay)) return OK;
    replay->is_split = replay->in_multi;
    replay->complete = input->offset;
    struct stream_mark mark = {input->offset, replay->database};
    if (target != NULL && target->locks)
        return target_add_unit(target, &replay->unit, mark) ? OK : ERR_CLOSED;
    replay->unit.words = replay->unit.bytes.size = 0;
    return OK;
}
