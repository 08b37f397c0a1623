#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/base64.h"
#include "base/text.h"
#include "cluster/node/level.h"
#include "exec/dispatch/transaction.h"
#include "resp/reply.h"
#include "server/http/internal.h"
#include "server/http/json_answer.h"

/* POST /txn: commands of the command table, as JSON, alone or as a transaction with comparisons.
 *
 *     {"compare": [{"key": K, "version": N}], "then": [[COMMAND, ARGUMENT...]...], "else": [...]}
 *
 * It is a client of operations like a connection: WATCH, MULTI, the commands, EXEC, one after the other, here or where
 * the keys are led. Nothing of it is about any command, so that a new one is here as soon as it is in the table. A
 * single command without a comparison is run by itself, and so may have keys in several ranges.
 *
 * What may have changed something is never answered with 503: there nothing was changed. */

enum { BODY_MAX = 1 << 20, ITEMS_MAX = 1 << 16 };

enum txn_step { TXN_WATCH, TXN_MULTI, TXN_QUEUE, TXN_EXEC, TXN_SINGLE };

struct txn {
    struct request *request;
    json_t *body;
    size_t body_bytes; /* memory of it, about */
    bool writes; /* what was submitted may have changed something */
    bool has_script; /* the command that was submitted last is a script or function, or wraps one */
    json_t *commands; /* "then", or "else" */
    size_t next; /* of these */
    enum txn_step step;
    bool failed_comparison;
    uint32_t switched; /* node_bucket_switched() before WATCH */
    struct bytes *argv;
    size_t argv_bytes;
    struct buffer texts; /* of arguments that are not in `body` as they are meant */
};

void txn_free(struct txn *txn)
{
    if (txn == NULL) return;
    json_decref(txn->body);
    buffer_deinit(&txn->texts);
    free(txn->argv);
    free(txn);
}

size_t txn_bytes(const struct txn *txn)
{
    if (txn == NULL) return 0;
    return sizeof *txn + txn->body_bytes + txn->argv_bytes + txn->texts.capacity;
}

/* ---- what is asked for ---- */

static struct outcome bad_txn(const char *message)
{
    return outcome_of(400, "bad_txn", message);
}

static bool is_list_of(const json_t *list, bool (*sound)(const json_t *item))
{
    size_t i;
    const json_t *item;
    if (list == NULL) return true;
    if (!json_is_array(list)) return false;
    json_array_foreach(list, i, item)
    {
        if (!sound(item)) return false;
    }
    return true;
}

/* A text, a number, or {"base64": TEXT} for other bytes. */
static bool is_argument(const json_t *item)
{
    return json_is_string(item) || json_is_integer(item) ||
        (json_object_size(item) == 1 && json_is_string(json_object_get(item, "base64")));
}

static bool is_command(const json_t *item)
{
    return json_array_size(item) > 0 && is_list_of(item, is_argument);
}

static bool is_comparison(const json_t *item)
{
    const json_t *key = json_object_get(item, "key"), *version = json_object_get(item, "version");
    return json_object_size(item) == 2 && key != NULL && is_argument(key) &&
        json_is_integer(version) && json_integer_value(version) >= 0;
}

/* Commas, arrays and objects outside of texts, and the memory that parsing them takes, about. */
static size_t items_of(struct bytes body, size_t *bytes_out)
{
    enum { ITEM_BYTES = 96, OBJECT_BYTES = 320 };
    size_t items = 0, objects = 0;
    bool in_text = false;
    for (size_t i = 0; i < body.size; i++) {
        uint8_t byte = body.at[i];
        if (byte == '"') in_text = !in_text;
        if (in_text && byte == '\\') i++;
        if (in_text) continue;
        items += byte == ',' || byte == '[' || byte == '{';
        objects += byte == '{';
    }
    *bytes_out = body.size + items * ITEM_BYTES + objects * OBJECT_BYTES;
    return items;
}

/* Whoever means something by these is not to believe that it was heard. False: the outcome is decided. */
static bool has_only_body(struct request *request)
{
    if (!request_has_no_query(request, "a transaction takes no parameters")) return false;
    if (request->head->client.at != NULL || request->head->sequence.at != NULL) {
        request->outcome = outcome_of(400, "bad_sequence",
            "Duramen-Client and Duramen-Sequence are for requests to a single key; in a "
            "transaction write [\"DURAMEN.ONCE\", CLIENT, NUMBER, COMMAND...]");
    } else if (request->head->if_match.at != NULL || request->head->if_none_match.at != NULL) {
        request->outcome = outcome_of(400, "bad_condition",
            "a transaction takes no conditional headers; put conditions into its \"compare\"");
    }
    return request->outcome.status == 0;
}

/* False: the outcome is decided. */
static bool load_body(struct request *request, struct txn *txn)
{
    struct bytes body = buffer_view(&request->body);
    json_error_t error;
    size_t bytes;
    if (!has_only_body(request)) return false;
    if (body.size > BODY_MAX || items_of(body, &bytes) > ITEMS_MAX) {
        return request_fail(request, 413, "too_large",
            "a transaction has at most 1048576 bytes and 65536 arguments in all");
    }
    if (!request_has_room(request, bytes, bytes)) return false;
    txn->body_bytes = bytes;
    const char *wrong = text_open(body, &body);
    if (wrong == NULL)
        txn->body = json_loadb(
            (const char *)body.at, body.size, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, &error);
    if (txn->body != NULL) return true;
    snprintf(request->message, sizeof request->message, "the body is not JSON: %s%s",
        wrong != NULL ? "it " : "", wrong != NULL ? wrong : error.text);
    request->outcome = bad_txn(request->message);
    return false;
}

/* Chooses the first step, or decides the outcome. */
static void read_body(struct request *request, struct txn *txn)
{
    if (!load_body(request, txn)) return;
    const json_t *compare = json_object_get(txn->body, "compare");
    const json_t *otherwise = json_object_get(txn->body, "else");
    txn->commands = json_object_get(txn->body, "then");
    size_t known = (size_t)(compare != NULL) + (otherwise != NULL) + (txn->commands != NULL);
    if (txn->commands == NULL || json_object_size(txn->body) != known) {
        request->outcome = bad_txn(
            "the body is an object with \"then\", and with \"compare\" and \"else\" if wanted");
    } else if (!is_list_of(txn->commands, is_command) || !is_list_of(otherwise, is_command)) {
        request->outcome =
            bad_txn("\"then\" and \"else\" are lists of commands, each a list of its name and "
                    "arguments: strings, numbers, or {\"base64\": TEXT}");
    } else if (!is_list_of(compare, is_comparison)) {
        request->outcome = bad_txn("\"compare\" is a list of {\"key\": KEY, \"version\": NUMBER}; "
                                   "0: there is no such key");
    } else {
        bool compares = json_array_size(compare) > 0;
        bool single = !compares && json_array_size(txn->commands) == 1;
        txn->step = compares ? TXN_WATCH : single ? TXN_SINGLE : TXN_MULTI;
    }
}

/* ---- commands ---- */

static struct bytes argument_of(struct txn *txn, const json_t *item)
{
    if (json_is_string(item)) return bytes_of(json_string_value(item), json_string_length(item));
    uint8_t *at = txn->texts.at + txn->texts.size;
    size_t room = txn->texts.capacity - txn->texts.size, size = 0;
    if (json_is_integer(item)) {
        size = (size_t)snprintf((char *)at, room, "%lld", (long long)json_integer_value(item));
    } else {
        const json_t *text = json_object_get(item, "base64");
        if (base64_decode(
                bytes_of(json_string_value(text), json_string_length(text)), at, room, &size) != OK)
            txn->request->outcome = bad_txn("a \"base64\" value is not valid base64");
    }
    txn->texts.size += size;
    return bytes_of(at, size);
}

/* Room for so many arguments, and for their texts. */
static bool make_room(struct txn *txn, size_t argc)
{
    enum { NUMBER_MAX = 24 };
    free(txn->argv);
    txn->argv = calloc(argc, sizeof *txn->argv);
    txn->argv_bytes = argc * sizeof *txn->argv;
    buffer_reset(&txn->texts, SIZE_MAX);
    size_t room = txn->request->body.size + argc * NUMBER_MAX;
    return txn->argv != NULL && buffer_reserve(&txn->texts, room) != NULL;
}

/* Checks one of the client's commands in txn->argv, and notes what it may do. May decide the outcome. */
static void check_command(struct txn *txn, uint32_t argc)
{
    struct request *request = txn->request;
    const struct command *command = command_resolve(argc, txn->argv, NULL);
    if (command != NULL && !command_is_of_keys(command) &&
        !command_has(command, COMMAND_PUBLISHES) && command->kind != KIND_SCRIPT_TEXT) {
        snprintf(request->message, sizeof request->message,
            "'%s' is not about keys; send it over a Redis (RESP) connection", command->name);
        request->outcome = bad_txn(request->message);
    }
    if (command != NULL && (command->flags & COMMAND_WRITE) != 0) txn->writes = true;
    uint32_t skipped;
    if (command != NULL) command = command_inner(command, argc, txn->argv, &skipped);
    txn->has_script = command != NULL && command_has(command, COMMAND_SCRIPT);
    request_client(request)->script_error = false;
}

/* Submits the command of the current step. False: not now, or the outcome is decided. */
static bool submit_next(struct txn *txn)
{
    static const char *const names[TXN_SINGLE + 1] = {
        [TXN_WATCH] = "watch", [TXN_MULTI] = "multi", [TXN_EXEC] = "exec"};
    struct request *request = txn->request;
    const char *name = names[txn->step]; /* NULL: the client's next command */
    bool watches = txn->step == TXN_WATCH;
    if (watches) txn->switched = node_bucket_switched(request->http->server->node, request->bucket);
    const json_t *list = watches ? json_object_get(txn->body, "compare") : NULL;
    if (name == NULL) list = json_array_get(txn->commands, txn->next);
    if (!make_room(txn, (name != NULL) + json_array_size(list))) {
        request->outcome = outcome_err(ERR_NOMEM);
        return false;
    }
    uint32_t argc = 0;
    if (name != NULL) txn->argv[argc++] = bytes_of_text(name);
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *item = json_array_get(list, i);
        txn->argv[argc++] = argument_of(txn, watches ? json_object_get(item, "key") : item);
    }
    if (name == NULL) check_command(txn, argc);
    return request->outcome.status == 0 && request_submit(request, argc, txn->argv, txn->writes);
}

/* ---- answers ---- */

/* There is an answer, or was one, and it cannot be told. */
static struct outcome outcome_untold(const struct txn *txn, enum err err)
{
    bool ran = txn->step == TXN_EXEC || txn->step == TXN_SINGLE;
    if (!ran || !txn->writes) return outcome_err(err);
    return outcome_of(504, "unknown",
        "the answer is lost, or nested too deeply: the request may have been applied");
}

/* The first word of an error decides the status only if Duramen chose it, and not a script. */
static struct outcome outcome_failed(const struct txn *txn, struct bytes text)
{
    struct request *request = txn->request;
    struct bytes rest;
    bool of_script = txn->step == TXN_SINGLE && request->commands.client.script_error;
    if (of_script && answer_error_of(text, &rest) != ANSWER_WRONG) {
        char message[sizeof request->message];
        snprintf(message, sizeof message, "the script may have written, and chose this error: %.*s",
            (int)(text.size < sizeof message ? text.size : sizeof message), (const char *)text.at);
        return outcome_of_answer(request, ANSWER_WRONG, bytes_of_text(message));
    }
    struct outcome outcome = outcome_of_reply(request, text);
    /* an older leader does not mark a script's error, so no status may invite the client to send it again */
    bool unmarked = txn->step == TXN_SINGLE && txn->has_script && txn->writes &&
        node_level(request->http->server->node) < LEVEL_REPLY_NOTES;
    if (unmarked && (outcome.status == 429 || outcome.status >= 500))
        return outcome_of(504, "unknown", outcome.message);
    return outcome;
}

static void finish(struct txn *txn)
{
    struct request *request = txn->request;
    struct buffer *out = &request->value;
    struct bytes rest = buffer_view(&request->commands.reply);
    bool whole = txn->step == TXN_EXEC;
    struct json_writer json = json_begin_document(out);
    json_put_bool(&json, "succeeded", !txn->failed_comparison);
    if (!whole) json_begin_array(&json, "answers");
    enum err err = json_answer(&json, whole ? "answers" : NULL, &rest);
    if (err == OK && !whole) json_end(&json);
    if (err == OK) err = json_end_document(&json);
    request->outcome =
        (struct outcome){.status = 200, .page = true, .whatever_it_takes = txn->writes};
    if (err == OK) return;
    buffer_deinit(out);
    request->outcome = outcome_untold(txn, err);
}

/* A comparison does not hold: goes on with "else". */
static void go_otherwise(struct txn *txn)
{
    transaction_discard(&txn->request->commands.client);
    txn->failed_comparison = true;
    txn->writes = false;
    txn->commands = json_object_get(txn->body, "else");
    txn->next = 0;
    txn->step = TXN_MULTI;
}

/* The keys are watched: chooses by their versions. */
static void compare_versions(struct txn *txn)
{
    const json_t *compare = json_object_get(txn->body, "compare");
    /* the last one first, and each once */
    const struct watched_key *key = txn->request->commands.client.watched;
    bool hold = true;
    for (size_t i = json_array_size(compare); i-- > 0; key = key->next) {
        if (key == NULL || !bytes_equal(buffer_view(&key->key), txn->argv[i + 1])) {
            txn->request->outcome = bad_txn("\"compare\" has a key twice");
            return;
        }
        const json_t *version = json_object_get(json_array_get(compare, i), "version");
        hold = hold && key->version == (uint64_t)json_integer_value(version);
    }
    txn->step = TXN_MULTI;
    if (!hold) go_otherwise(txn);
}

/* Looks at the answer to what was submitted, and chooses what comes next. */
static void take_answer(struct txn *txn)
{
    struct request *request = txn->request;
    struct bytes rest = buffer_view(&request->commands.reply);
    struct answer_piece piece = {0};
    if (request->commands.reply.failed || !reply_take(&rest, &piece)) {
        request->outcome =
            outcome_untold(txn, request->commands.reply.failed ? ERR_NOMEM : ERR_INVALID);
    } else if (piece.type == ANSWER_ERROR) {
        request->outcome = outcome_failed(txn, piece.text);
    } else if (txn->step == TXN_WATCH) {
        compare_versions(txn);
    } else if (txn->step == TXN_MULTI) {
        txn->step = json_array_size(txn->commands) > 0 ? TXN_QUEUE : TXN_EXEC;
    } else if (txn->step == TXN_QUEUE) {
        if (++txn->next == json_array_size(txn->commands)) txn->step = TXN_EXEC;
    } else if (txn->step == TXN_EXEC && piece.type == ANSWER_NOTHING) {
        /* A regrouping ends every watch, but a key that was absent may still be: compare again. */
        uint32_t switched = node_bucket_switched(request->http->server->node, request->bucket);
        txn->step = TXN_WATCH;
        txn->next = 0;
        txn->writes = false;
        if (switched == txn->switched) go_otherwise(txn);
    } else {
        finish(txn);
    }
}

void request_run_txn(struct request *request)
{
    if (request->txn == NULL) {
        if (!request_has_bucket(request, NULL)) return;
        request->txn = calloc(1, sizeof *request->txn);
        if (request->txn == NULL) {
            request->outcome = outcome_err(ERR_NOMEM);
            return;
        }
        request->txn->request = request;
        request_client(request)->bucket = request->bucket;
        request_client(request)->generation = node_bucket_generation(request->http->server->node);
        read_body(request, request->txn);
    }
    while (request->outcome.status == 0) {
        if (!request->commands.submitted && !submit_next(request->txn)) return;
        if (!request_has_reply(request)) return;
        take_answer(request->txn);
    }
}
