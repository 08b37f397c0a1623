#include "base/text.h"
#include "cli/migration/load.h"
#include "modules/migration/migration.h"

/* SELECT and MULTI are handled here: the target gets each command with its bucket, and each transaction as a unit.
 * A transaction that may be too large for the cluster becomes several units. Each still runs exactly once: a replay
 * that resumes between them takes the rest as single commands. */

enum { COMMAND_MAX = 32 << 20, UNIT_BYTES = 4 << 20, UNIT_WORDS = 40000, REMARK_MAX = 1024 };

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

static enum err reject(struct replay *replay, struct bytes name, const char *why)
{
    return load_reject(replay->loader, "command %s %s", key_name_of(name).text, why) ? OK
                                                                                     : ERR_CLOSED;
}

/* Finds the databases that a command writes to. */
static void find_databases(
    const struct command *command, uint32_t argc, const struct bytes *argv, uint64_t databases[2])
{
    bool swaps = strcmp(command->name, "swapdb") == 0;
    if (swaps) (void)bytes_decimal(argv[1], UINT32_MAX, &databases[0]);
    if (swaps || strcmp(command->name, "move") == 0)
        (void)bytes_decimal(argv[2], UINT32_MAX, &databases[1]);
    for (uint32_t i = 4; i < argc && strcmp(command->name, "copy") == 0; i++) {
        if (argument_is(argv[i - 1], "db")) (void)bytes_decimal(argv[i], UINT32_MAX, &databases[1]);
    }
}

/* The cluster may have the library already, from an earlier copy or from another master. */
static void add_keyless(
    struct replay *replay, const struct command *command, uint32_t argc, const struct bytes *argv)
{
    struct bytes replace = bytes_of_text("REPLACE");
    if (strcmp(command->name, "function|load") == 0) {
        commands_add(
            &replay->unit, 0, 4, (struct bytes[]){argv[0], argv[1], replace, argv[argc - 1]});
    } else if (strcmp(command->name, "function|restore") == 0 &&
        !argument_is(argv[argc - 1], "flush")) {
        commands_add(&replay->unit, 0, 4, (struct bytes[]){argv[0], argv[1], argv[2], replace});
    } else {
        commands_add(&replay->unit, 0, argc, argv);
    }
}

static enum err take_write(struct replay *replay, uint32_t argc, const struct bytes *argv)
{
    const struct command *command = migration_resolve(argc, argv);
    uint64_t databases[2] = {replay->database, replay->database};
    if (command == NULL)
        return reject(replay, argv[0], "is unknown to Duramen, or cannot be replayed");
    if (!command_keys_fit(command, argc, argv, KEY_SIZE_MAX))
        return reject(replay, argv[0], "does not fit: its " KEY_TOO_LONG_TEXT);
    if (command_has(command, COMMAND_CATALOG | COMMAND_PUBLISHES)) {
        if (!load_use(replay->loader, DATABASES_MAX)) return ERR_CLOSED;
        add_keyless(replay, command, argc, argv);
    } else {
        find_databases(command, argc, argv, databases);
        if (databases[0] >= replay->loader->databases ||
            databases[1] >= replay->loader->databases) {
            return reject(
                replay, argv[0], "uses a database that the cluster lacks (" DATABASE_ADVICE ")");
        }
        if (!load_use(replay->loader, databases[0]) || !load_use(replay->loader, databases[1]))
            return ERR_CLOSED;
        commands_add(&replay->unit, databases[0], argc, argv);
    }
    replay->writes += !command_has(command, COMMAND_PUBLISHES);
    replay->loader->commands++;
    return OK;
}

/* A bucket that is not locked has no key of the source, and keeps its own. */
static enum err take_flush(struct replay *replay, bool all, const struct bytes *name)
{
    const struct target *target = replay->loader->target;
    replay->writes++;
    if (replay->is_shard) return ERR_GAP;
    if (target != NULL && all) commands_add_flushes(&replay->unit, target);
    if (target != NULL && !all && target_has_locked(target, replay->database))
        commands_add(&replay->unit, replay->database, 1, name);
    return OK;
}

static enum err take(struct replay *replay, uint32_t argc, const struct bytes *argv)
{
    enum { WRITE = -1, PING, REPLCONF, SCRIPT, SELECT, MULTI, EXEC, FLUSHDB, FLUSHALL };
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
    default:
        cli_complain("%s has sent %s, so its cluster migrates slots; wait until that has ended, "
                     "and follow with --restart or import RDB files",
            replay->loader->name, key_name_of(argv[0]).text);
        return ERR_CLOSED;
    }
}

/* Parses a command or a remark. *argc_out stays 0 if there is nothing to run. ERR_AGAIN: more bytes are needed. */
static enum err parse(
    struct replay *replay, size_t *size_out, uint32_t *argc_out, const struct bytes **argv_out)
{
    static const struct resp_limits limits = {.arguments_max = RESP_ARGUMENTS_MAX,
        .bulk_max = VALUE_SIZE_MAX,
        .inline_max = RESP_INLINE_MAX,
        .command_max = COMMAND_MAX};
    struct bytes bytes = buffer_view(&replay->input.buffer), rest = bytes, line;
    struct answer_piece head, name;
    const char *error;
    if (replay->parser.arguments_left < 0 && bytes.at[0] != '*') {
        if (bytes.at[0] != '#' && bytes.at[0] != '\n') return malformed(replay);
        bool ends = text_cut(&rest, '\n', &line);
        if (line.size > REMARK_MAX) return malformed(replay);
        if (!ends) return ERR_AGAIN;
        *size_out = line.size + 1;
        return OK;
    }
    bool is_at_start = replay->parser.refusal == NULL;
    switch (resp_parse(&replay->parser, &limits, bytes, size_out, argc_out, argv_out, &error)) {
    case RESP_COMMAND:
        return OK;
    case RESP_MORE:
        if (is_at_start && reply_take(&rest, &head) && reply_take(&rest, &name))
            text_copy(replay->name, sizeof replay->name, name.text);
        return ERR_AGAIN;
    case RESP_REFUSED:
        return reject(replay, bytes_of_text(replay->name),
            "has an argument of over 16 MiB, or 32 MiB in all");
    default:
        return malformed(replay);
    }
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
    if (replay->in_multi && replay->unit.bytes.size < UNIT_BYTES && replay->unit.words < UNIT_WORDS)
        return OK;
    replay->is_split = replay->in_multi;
    replay->complete = input->offset;
    struct stream_mark mark = {input->offset, replay->database};
    if (target != NULL && target->locks)
        return target_add_unit(target, &replay->unit, mark) ? OK : ERR_CLOSED;
    replay->unit.words = replay->unit.bytes.size = 0;
    return OK;
}
