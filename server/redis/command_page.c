#include "cluster/node/level.h"
#include "exec/call/mode.h"
#include "exec/call/refuse.h"
#include "exec/call/waiter.h"
#include "exec/dispatch/page.h"
#include "modules/acl/sight.h"
#include "server/redis/command.h"

/* DURAMEN.PAGE: what GET /kv is over HTTP. Unlike SCAN it goes in the order of keys, seeks its prefix, and can be
 * continued through any node. */

enum { COUNT_DEFAULT = 100, COUNT_MAX = 1000, PAGE_BYTES = 1 << 20 };

struct lister {
    struct waiter waiter;
    struct page *page;
    bool values;
    struct answer *answer; /* while the page is read, as are: */
    uint64_t count, bytes;
};

static bool answer_entry(void *ctx, struct bytes key, const struct value *value)
{
    struct lister *lister = ctx;
    bool valued = lister->values && value->flags == TYPE_STRING;
    lister->bytes += key.size + (valued ? value->bytes.size : 0);
    if (lister->count > 0 && lister->bytes > PAGE_BYTES) return false;
    lister->count++;
    answer_array(lister->answer, 3);
    answer_bytes(lister->answer, key);
    answer_text(lister->answer, type_name(value->flags));
    if (valued) answer_bytes(lister->answer, value->bytes);
    if (!valued) answer_null(lister->answer);
    return true;
}

static bool has_bucket(struct call *call)
{
    const struct op_client *client = call->client;
    if (node_bucket_state(call->node, client->bucket, client->generation) == NODE_BUCKET_THERE)
        return true;
    return answer_error(&call->answer, ANSWER_BUCKET_GONE, BUCKET_GONE_TEXT);
}

/* A page without entries that is not the last has got to a key that its client must not learn: so, a cursor. */
static void answer_page(struct lister *lister, struct call *call)
{
    struct answer *answer = lister->answer = &call->answer;
    size_t before = answer_size(answer);
    bool more = false;
    uint64_t cursor = 0;
    answer_array(answer, 2);
    size_t place = answer_array_begin(answer);
    enum err err = page_read(lister->page, answer_entry, lister, &more);
    answer_array_end(answer, place, lister->count);
    if (err == OK && more && lister->count == 0) {
        struct node_position position = node_position_behind(0, page_passed(lister->page));
        cursor = cursor_keep(call->host, call->client->bucket, &position);
        if (cursor == 0) err = ERR_NOMEM;
    }
    if (err != OK) {
        answer_back(answer, before);
        answer_error(answer, err == ERR_NOMEM ? ANSWER_FAILED : ANSWER_DAMAGED,
            "the keys cannot be read: %s", err_text(err));
    } else if (more) {
        answer_integer(answer, (int64_t)cursor);
    } else {
        answer_null(answer);
    }
}

static void on_page(void *ctx, const struct answer_failure *failure)
{
    struct lister *lister = ctx;
    if (waiter_fail_if(&lister->waiter, failure)) return;
    struct call call = waiter_call(&lister->waiter);
    if (has_bucket(&call)) answer_page(lister, &call);
    waiter_finish(&lister->waiter);
}

static void on_end(struct waiter *waiter)
{
    page_free(((struct lister *)waiter)->page);
}

/* False: an error was answered. `position` holds what request->after may point to. */
static bool take_options(
    struct call *call, struct page_request *request, struct node_position *position)
{
    for (uint32_t i = 2; i < call->argc; i++) {
        struct bytes name = call->argv[i];
        uint64_t number = 0;
        if (argument_is(name, "novalues")) {
            request->keys_only = true;
            continue;
        }
        bool given = ++i < call->argc;
        bool numeric = given && bytes_decimal(call->argv[i], INT64_MAX, &number) && number > 0;
        if (given && argument_is(name, "after")) {
            request->after = call->argv[i].size > 0 ? call->argv[i] : bytes_of_text("");
        } else if (numeric && argument_is(name, "count")) {
            request->limit = number < COUNT_MAX ? (uint32_t)number : COUNT_MAX;
        } else if (!numeric || !argument_is(name, "cursor")) {
            return refuse_syntax(call);
        } else if (cursor_find(call->host, request->bucket, number, position) &&
            position->range == 0) {
            request->after = bytes_of(position->key, position->key_size);
        } else {
            return refuse(call, "invalid cursor");
        }
    }
    return true;
}

static bool may_list(struct call *call, const struct page_request *request)
{
    struct sight sight =
        sight_of(call->client, command_find(bytes_of_text("scan")), request->bucket);
    size_t most = node_key_max(call->node);
    /* a rule that keeps a user from listing keys holds for this way, too */
    if (!sight_is_open(&sight)) {
        answer_error(
            &call->answer, ANSWER_FORBIDDEN, "this needs permission to run the 'scan' command");
    } else if (request->prefix.size > most || request->after.size > most) {
        reply_error(call, "prefix or key is longer than %zu bytes", most);
    } else if (has_bucket(call) && !bucket_has(call->node, request->bucket, MODE_LISTING)) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "the keys of a directory bucket move between ranges: there is no list of them");
    }
    return call->answer.error == ANSWER_SOUND;
}

static void run_page(struct call *call)
{
    static const struct waiter_kind lists = {.end = on_end};
    struct node_position position;
    struct page_request request = {.host = call->host,
        .client = call->client,
        .permitted_as = "get",
        .bucket = call->client->bucket,
        .prefix = call->argv[1],
        .limit = COUNT_DEFAULT,
        .bytes = PAGE_BYTES,
        .done = on_page};
    bool asked = true;
    if (!take_options(call, &request, &position) || !may_list(call, &request)) return;
    struct lister *lister = waiter_new(&lists, sizeof *lister, call->host, call->client);
    if (lister != NULL) {
        request.ctx = lister;
        lister->values = !request.keys_only;
        lister->page = page_new(&request, &asked);
    }
    if (lister == NULL || lister->page == NULL || asked) {
        waiter_block(call, lister, lister != NULL && lister->page != NULL);
        return;
    }
    answer_page(lister, call);
    waiter_end(&lister->waiter);
}

const struct command commands_page[] = {
    {"duramen.page", -2, COMMAND_FOLLOWS | COMMAND_NO_MULTI, SPECS(VISIBLE_KEYS), run_page,
        "prefix [COUNT count] [NOVALUES] [AFTER key|CURSOR cursor]", "0.7.0",
        "O(N) where N is the number of ranges and of keys in the page",
        "Get the next keys with a prefix and their values, in key order",
        .categories = "@slow @keyspace @read"},
    {.name = NULL},
};
