#include "server/ops/audit_commands.h"

#include <stdlib.h>

#include "cluster/op/users.h"

enum { ALL_WORDS = 1 << 20, WORD_MAX = 256 };

/* The commands that change users, settings, buckets and stored programs, remove all keys, or look over others'
 * shoulders; and how many of their words are written. What is refused as nonsense may be a password that lacks its
 * mark, or stands in the wrong place. */
static const struct audited {
    const char *name;
    uint32_t words, words_unless_done;
} audited[] = {
    {"acl|setuser", ALL_WORDS, 3},
    {"acl|deluser", ALL_WORDS, ALL_WORDS},
    {"config|set", ALL_WORDS, 3},
    {"bucket|create", ALL_WORDS, ALL_WORDS},
    {"bucket|set", ALL_WORDS, ALL_WORDS},
    {"bucket|drop", ALL_WORDS, ALL_WORDS},
    {"flushdb", 1, 1},
    {"flushall", 1, 1},
    {"function|load", 2, 2},
    {"function|restore", 2, 2},
    {"function|delete", 3, 3},
    {"function|flush", 2, 2},
    {"script|flush", 2, 2},
    {"job|define", 3, 3},
    {"client|kill", ALL_WORDS, ALL_WORDS},
    {"monitor", 1, 1},
};

/* One command of a client that waits for its answer; those of an EXEC are in a chain. */
struct change {
    struct list_link link; /* the first one's, in server.audit_changes */
    const struct op_client *client;
    struct change *next;
    struct buffer words;
    size_t size_unless_done;
    bool in_exec; /* and it may have failed although the EXEC has not */
};

static const struct audited *row_of(const struct command *command)
{
    if (command_has(command, COMMAND_KEYS) && !command_has(command, COMMAND_NAMES)) return NULL;
    for (size_t i = 0; i < sizeof audited / sizeof *audited; i++) {
        if (strcmp(audited[i].name, command->name) == 0) return &audited[i];
    }
    return NULL;
}

static struct bytes user_of(const struct op_client *client)
{
    return client->user != NULL ? client->user->acl->name : (struct bytes){0};
}

static void put_word(struct buffer *words, struct bytes word)
{
    if (words->size > 0) buffer_printf(words, " ");
    if (word.size > WORD_MAX) word.size = WORD_MAX;
    (void)!buffer_append(words, word.at, word.size); /* what there is of them is written */
}

/* A rule that adds or removes a password, or its hash; or the value of requirepass. */
static bool is_secret(const struct audited *row, const struct bytes *argv, uint32_t position)
{
    if (position < 3) return false;
    if (strcmp(row->name, "acl|setuser") != 0)
        return argument_is(argv[position - 1], "requirepass");
    return argv[position].size > 0 && memchr("><#!", argv[position].at[0], 4) != NULL;
}

/* NULL: it is none, or there is no memory. */
static struct change *change_of(
    const struct call *call, const struct command *command, uint32_t argc, const struct bytes *argv)
{
    const struct audited *row = row_of(command);
    struct change *change = row == NULL ? NULL : calloc(1, sizeof *change);
    if (change == NULL) return NULL;
    change->client = call->client;
    for (uint32_t i = 0; i < argc && i < row->words; i++) {
        put_word(&change->words, is_secret(row, argv, i) ? bytes_of_text("(redacted)") : argv[i]);
        if (i < row->words_unless_done) change->size_unless_done = change->words.size;
    }
    /* a SELECT inside the transaction may have changed the bucket */
    if (command == call->command && strcmp(row->name, "flushdb") == 0) {
        put_word(&change->words, bytes_of_text("in bucket"));
        put_word(&change->words, sight_bucket(call->node, call->bucket));
        change->size_unless_done = change->words.size;
    }
    return change;
}

/* The word of an error, "ok", or what an EXEC has said. `answer` is RESP; empty: there is none. */
static struct bytes result_of(struct bytes answer, bool in_exec)
{
    size_t size = 1;
    if (answer.size == 0) return bytes_of_text("unknown");
    bool ran = answer.size > 1 && answer.at[0] == '*' && answer.at[1] != '-';
    if (answer.at[0] != '-')
        return bytes_of_text(!in_exec ? "ok" : ran ? "ran in EXEC" : "aborted");
    while (size < answer.size && answer.at[size] > ' ')
        size++;
    return bytes_of(answer.at + 1, size - 1);
}

/* Frees the chain. Without a server nothing is written. */
static void conclude(struct server *server, struct change *change, struct bytes answer)
{
    for (struct change *next; change != NULL; change = next) {
        struct audit_event event = {.kind = AUDIT_CHANGE,
            .user = user_of(change->client),
            .address = change->client->address,
            .request = buffer_view(&change->words),
            .result = result_of(answer, change->in_exec)};
        if (!bytes_equal(event.result, bytes_of_text("ok")))
            event.request.size = change->size_unless_done;
        if (server != NULL) audit_note(server, &event);
        next = change->next;
        buffer_deinit(&change->words);
        free(change);
    }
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

void audit_admitted(void *ctx, const struct call *call)
{
    struct server *server = ctx;
    const struct op_client *client = call->client;
    struct change *first = NULL, **end = &first;
    if (!client->in_multi) first = change_of(call, call->command, call->argc, call->argv);
    const struct queued_command *queued =
        command_has(call->command, COMMAND_EXEC) ? client->queue : NULL;
    for (; queued != NULL; queued = queued->next) {
        *end = change_of(call, queued->command, queued->argc, queued->argv);
        if (*end == NULL) continue;
        (*end)->in_exec = !users_are_changed_with(queued->command);
        end = &(*end)->next;
    }
    if (first == NULL) return;
    conclude(NULL, take_changes(server, client), (struct bytes){0}); /* it has had to come again */
    list_append(&server->audit_changes, &first->link);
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
    conclude(server, change_of(call, call->command, call->argc, call->argv),
        answer_from(call->answer.out, before));
}

void audit_refusal(
    struct server *server, const struct op_client *client, const struct refusal *refusal)
{
    static const char *const lacks[] = {[LACKS_COMMAND] = "the command",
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
            .user = user_of(client),
            .address = client->address,
            .request = bytes_of_text(refusal->command->name),
            .result = buffer_view(&result)});
    buffer_deinit(&result);
}
