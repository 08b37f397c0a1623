#include "server/security/audit_commands.h"

#include <stdlib.h>

#include "exec/call/redact.h"
#include "exec/dispatch/transaction.h"
#include "modules/acl/users.h"
#include "resp/reply.h"

enum {
    ALL_WORDS = 1 << 20,
    WORD_MAX = 256,
    CONSOLE_WORDS_MAX = 8192 /* bytes; more than a line shows */
};

const char audit_console_name[] = "console";

/* The commands that change users, settings, buckets and stored programs, remove all keys, or look over others'
 * shoulders; and how many of their words are written. What is refused as nonsense may be a password that lacks its
 * mark, or stands in the wrong place. */
static const struct audited {
    const char *name;
    uint32_t words, words_unless_done;
} audited[] = {
    {"acl|setuser", ALL_WORDS, 3},
    {"acl|deluser", ALL_WORDS, ALL_WORDS},
    {"acl|log", 3, 3}, /* with RESET */
    {"config|set", ALL_WORDS, 3},
    {"bucket|create", ALL_WORDS, ALL_WORDS},
    {"bucket|set", ALL_WORDS, ALL_WORDS},
    {"bucket|drop", ALL_WORDS, ALL_WORDS},
    {"flushdb", 1, 1},
    {"flushall", 1, 1},
    {"swapdb", 3, 1},
    {"function|load", 2, 2},
    {"function|restore", 2, 2},
    {"function|delete", 3, 3},
    {"function|flush", 2, 2},
    {"script|flush", 2, 2},
    {"job|define", 3, 3},
    {"job|drop", 3, 3},
    {"client|kill", ALL_WORDS, ALL_WORDS},
    {"client|pause", ALL_WORDS, ALL_WORDS},
    {"client|unpause", 2, 2},
    {"monitor", 1, 1},
};

/* One command of a client that waits for its answer; those of an EXEC are in a chain. */
struct change {
    struct list_link link; /* the first one's, in server.audit_changes */
    const struct op_client *client;
    struct user *user; /* held; the client may be another by the time of the answer */
    struct change *next;
    enum audit_kind kind;
    struct buffer words;
    size_t size_unless_done;
    uint32_t position, commands; /* within its EXEC, and that EXEC's length; 0 commands: no EXEC */
};

/* Takes wrappers such as DURAMEN.ONCE off the arguments. NULL: the command within is not audited. */
static const struct audited *row_of(
    const struct command *command, uint32_t *argc, const struct bytes **argv)
{
    for (uint32_t skipped; command_has(command, COMMAND_WRAPS);) {
        command = command_inner(command, *argc, *argv, &skipped);
        if (command == NULL) return NULL;
        *argc -= skipped;
        *argv += skipped;
    }
    if (command_has(command, COMMAND_KEYS) && !command_has(command, COMMAND_NAMES)) return NULL;
    for (size_t i = 0; i < sizeof audited / sizeof *audited; i++) {
        if (strcmp(audited[i].name, command->name) == 0) return &audited[i];
    }
    return NULL;
}

bool audit_concerns(const struct call *call)
{
    uint32_t argc = call->argc;
    const struct bytes *argv = call->argv;
    return row_of(call->command, &argc, &argv) != NULL;
}

/* The rules of a deleted user have another name. */
static struct bytes name_of(const struct user *user)
{
    return user != NULL ? bytes_of_text(user->name) : (struct bytes){0};
}

static void put_word(struct buffer *words, struct bytes word)
{
    if (words->size > 0) buffer_printf(words, " ");
    bool cut = word.size > WORD_MAX;
    (void)!buffer_append(
        words, word.at, cut ? WORD_MAX : word.size); /* what there is, is written */
    if (cut) buffer_printf(words, AUDIT_CUT);
}

static struct change *change_new(const struct call *call, enum audit_kind kind)
{
    struct change *change = calloc(1, sizeof *change);
    if (change == NULL) return NULL;
    change->kind = kind;
    change->client = call->client;
    change->user = user_hold(call->client->user);
    return change;
}

static void put_bucket(struct change *change, const struct call *call, uint16_t bucket)
{
    put_word(&change->words, bytes_of_text("in bucket"));
    put_word(&change->words, sight_bucket(call->node, bucket));
}

/* The line has the command's name, its keys and the bucket.
 * A search for big keys asks for millions of sizes, so a command that reads only a key's type, size or expiry gets no
 * line. */
static struct change *console_change_of(const struct call *call, uint16_t bucket,
    const struct command *command, uint32_t argc, const struct bytes *argv)
{
    uint32_t skipped;
    struct key_list keys;
    const struct command *inner = command_inner(command, argc, argv, &skipped);
    if (inner == NULL || command_has(inner, COMMAND_IN_MULTI)) return NULL;
    bool writes = command_has(inner, COMMAND_WRITE);
    bool has_keys = command_keys(command, argc, argv, &keys);
    /* with more than the key, as in SISMEMBER, such a command asks about the content */
    bool is_of_metadata = has_keys && keys.runs[0].access == ACCESS_METADATA &&
        (argc - skipped == keys.count + 1 || strcmp(inner->name, "memory|usage") == 0);
    if (!writes && is_of_metadata) return NULL;
    struct change *change = change_new(call, writes ? AUDIT_WRITE : AUDIT_COMMAND);
    if (change == NULL) return NULL;
    put_word(&change->words, bytes_of_text(inner->name));
    for (uint32_t i = 0; has_keys && i < keys.count && change->words.size < CONSOLE_WORDS_MAX; i++)
        put_word(&change->words, key_list_at(&keys, i));
    if (command_has(inner, COMMAND_PUBLISHES) && !has_keys)
        put_word(&change->words, argv[skipped + 1]);
    if (command_is_of_keys(inner)) put_bucket(change, call, bucket);
    change->size_unless_done = change->words.size;
    return change;
}

/* NULL: it is none, or there is no memory. */
static struct change *change_of(const struct call *call, uint16_t bucket,
    const struct command *command, uint32_t argc, const struct bytes *argv)
{
    uint32_t given_argc = argc;
    const struct bytes *given_argv = argv;
    const struct audited *row = row_of(command, &argc, &argv);
    if (row != NULL && strcmp(row->name, "acl|log") == 0 &&
        (argc < 3 || !argument_is(argv[2], "reset")))
        row = NULL;
    if (row == NULL && call->client->name == audit_console_name && !call->in_script)
        return console_change_of(call, bucket, command, given_argc, given_argv);
    struct change *change = row == NULL ? NULL : change_new(call, AUDIT_CHANGE);
    if (change == NULL) return NULL;
    for (uint32_t i = 0; i < argc && i < row->words; i++) {
        put_word(&change->words, redact_argument(row->name, argv, i, true));
        if (i < row->words_unless_done) change->size_unless_done = change->words.size;
    }
    if (strcmp(row->name, "flushdb") == 0) {
        put_bucket(change, call, bucket);
        change->size_unless_done = change->words.size;
    }
    return change;
}

/* The word of an error, or "ok". `answer` is RESP; empty: there is none. */
static struct bytes result_of(struct bytes answer)
{
    size_t size = 1;
    if (answer.size == 0) return bytes_of_text("unknown");
    if (answer.at[0] != '-') return bytes_of_text("ok");
    while (size < answer.size && answer.at[size] > ' ')
        size++;
    return bytes_of(answer.at + 1, size - 1);
}

static bool is_ok(struct bytes result)
{
    return bytes_equal(result, bytes_of_text("ok"));
}

/* The answer to an EXEC, as far as it has been read. */
struct answers {
    struct bytes rest;
    uint32_t position;
    bool lost; /* it has what cannot be read here, or is not one answer for each command */
};

static struct bytes result_in_exec(
    const struct change *change, struct bytes all, struct answers *answers)
{
    struct answer_piece piece = {0};
    if (!is_ok(result_of(all))) return result_of(all);
    if (all.size < 2 || all.at[0] != '*' || all.at[1] == '-') return bytes_of_text("aborted");
    if (answers->rest.at == NULL) {
        answers->rest = all;
        answers->lost = !reply_take(&answers->rest, &piece) || piece.number != change->commands;
    }
    if (!answers->lost)
        answers->lost = !reply_skip_elements(&answers->rest, change->position - answers->position);
    answers->position = change->position;
    return answers->lost ? bytes_of_text("ran in EXEC") : result_of(answers->rest);
}

static void tell(struct server *server, const struct change *change, struct bytes result)
{
    struct audit_event event = {.kind = change->kind,
        .user = name_of(change->user),
        .address = change->client->address,
        .request = buffer_view(&change->words),
        .result = result};
    if (!is_ok(result)) event.request.size = change->size_unless_done;
    audit_note(server, &event);
}

static void forget(struct change *chain)
{
    for (struct change *next; chain != NULL; chain = next) {
        next = chain->next;
        buffer_deinit(&chain->words);
        user_release(chain->user);
        free(chain);
    }
}

/* Frees the chain. */
static void conclude(struct server *server, struct change *chain, struct bytes answer)
{
    struct answers answers = {0};
    for (const struct change *change = chain; change != NULL; change = change->next) {
        tell(server, change,
            change->commands == 0 ? result_of(answer) : result_in_exec(change, answer, &answers));
    }
    forget(chain);
}

static struct change *take_changes(struct server *server, const struct op_client *client)
{
    LIST_EACH (&server->audit_changes, struct change, link, change) {
        if (change->client != client) continue;
        list_remove(&change->link);
        return change;
    }
    return NULL;
}

struct plan audit_admitted(void *ctx, const struct call *call)
{
    struct server *server = ctx;
    const struct op_client *client = call->client;
    struct change *first = NULL, **end = &first;
    if (!client->multi.is_open)
        first = change_of(call, call->bucket, call->command, call->argc, call->argv);
    const struct queued_command *queued =
        command_has(call->command, COMMAND_EXEC) ? client->multi.first : NULL;
    uint16_t bucket = call->bucket;
    for (uint32_t position = 0; queued != NULL; queued = queued->next, position++) {
        *end = change_of(call, bucket, queued->command, queued->argc, queued->argv);
        bucket = transaction_bucket_behind(call->node, queued, bucket);
        if (*end == NULL) continue;
        (*end)->position = position;
        (*end)->commands = client->multi.count;
        end = &(*end)->next;
    }
    if (first == NULL) return plan_of(PLAN_PASS);
    forget(take_changes(server, client)); /* it has had to come again */
    list_append(&server->audit_changes, &first->link);
    return plan_of(PLAN_PASS);
}

static struct bytes answer_from(const struct buffer *out, size_t before)
{
    struct bytes all = buffer_view(out);
    return before < all.size ? bytes_of(all.at + before, all.size - before) : (struct bytes){0};
}

void audit_answered(struct server *server, const struct op_client *client, size_t before)
{
    conclude(server, take_changes(server, client), answer_from(client->out, before));
}

void audit_abandoned(struct server *server, const struct op_client *client)
{
    conclude(server, take_changes(server, client), (struct bytes){0});
}

void audit_ran_in_script(struct server *server, const struct call *call, size_t before)
{
    struct change *change = change_of(call, call->bucket, call->command, call->argc, call->argv);
    if (change == NULL) return;
    struct bytes result = result_of(answer_from(call->answer.out, before));
    /* a script that fails later leaves nothing of it */
    tell(server, change, is_ok(result) ? bytes_of_text("ran in a script") : result);
    forget(change);
}

void audit_refusal(
    struct server *server, const struct op_client *client, const struct refusal *refusal)
{
    static const char *const lacks[] = {[LACKS_COMMAND] = "the command",
        [LACKS_DATABASE] = "the bucket",
        [LACKS_BUCKET] = "the bucket",
        [LACKS_KEY] = "the key",
        [LACKS_ALL_KEYS] = "the keys",
        [LACKS_KEYS_OF_PATTERN] = "the keys",
        [LACKS_CHANNEL] = "the channel"};
    struct buffer result = {0};
    buffer_printf(&result, "NOPERM%s: %s",
        refusal->context == REFUSED_IN_SCRIPT ? " in a script" : "", lacks[refusal->lack]);
    if (refusal->lack != LACKS_COMMAND) put_word(&result, refusal->object);
    audit_note(server,
        &(struct audit_event){.kind = AUDIT_REFUSED,
            .user = name_of(client->user),
            .address = client->address,
            .request = bytes_of_text(refusal->command->name),
            .result = buffer_view(&result)});
    buffer_deinit(&result);
}
