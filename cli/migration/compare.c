#include <stdlib.h>

#include "base/hash.h"
#include "base/text.h"
#include "cli/migration/follower.h"
#include "types/collection/stream.h"
#include "types/hll.h"
#include "types/json/digest.h"

/* Both sides get the same commands, in three rounds: for type and expiry, for the size, and for the content. A digest
 * of the replies stands for a key. Of a large value only the size and the ends are compared, as it may have to be read
 * while writers are paused.
 *
 * A reply counts against the source's maxmemory. So the target is asked first, which tells the size of each reply, and
 * the source gets only as many commands at once as fit into a *window*. A value that exceeds it is read in pages. */

enum { WHOLE_MAX = 1000, TAIL = 100, SKEW_MS = 1000, NO_KEY = -2 };
enum { WINDOW_MIN = 16 << 10 /* holds a HyperLogLog */, WINDOW_MAX = 256 << 10 };
enum { WHOLE_DOCUMENT_MAX = 4 << 20 };

/* How the elements of a reply enter the digest. */
enum digest { IN_ORDER, AS_STRING, AS_SCORED, AS_SET, AS_HASH, AS_GROUPS, AS_JSON, IGNORED };

struct query {
    const char *command, *arguments;
    enum digest digest;
};

static const struct type_queries {
    struct query size, whole,
        page; /* without a command for `whole`, the reply of `size` says all */
    const char *scan; /* lists the members for `page`; NULL: `page` takes a range */
} types[] = {
    [TYPE_STRING] = {{"STRLEN", "", IGNORED}, {"GET", "", AS_STRING}, {"GETRANGE", "", IN_ORDER},
        NULL},
    [TYPE_STREAM] = {{"XLEN", "", IN_ORDER}, {"XRANGE", "- + COUNT 1000", IN_ORDER},
        {"XRANGE", "", IN_ORDER}, NULL},
    [TYPE_HASH] = {{"HLEN", "", IN_ORDER}, {"HGETALL", "", AS_HASH}, {"HGET", "", IN_ORDER},
        "HSCAN"},
    [TYPE_SET] = {{"SCARD", "", IN_ORDER}, {"SMEMBERS", "", AS_SET}, {"SISMEMBER", "", IN_ORDER},
        "SSCAN"},
    [TYPE_LIST] = {{"LLEN", "", IN_ORDER}, {"LRANGE", "0 999", IN_ORDER}, {"LRANGE", "", IN_ORDER},
        NULL},
    [TYPE_ZSET] = {{"ZCARD", "", IN_ORDER}, {"ZRANGE", "0 999 WITHSCORES", AS_SCORED},
        {"ZRANGE", "WITHSCORES", AS_SCORED}, NULL},
    [TYPE_JSON] = {.size = {"JSON.ARRLEN", "$", IN_ORDER}, .whole = {"JSON.GET", "", AS_JSON}},
    [TYPE_BLOOM] = {.size = {"BF.DEBUG", "", IN_ORDER}},
};
static_assert(sizeof types / sizeof *types == TYPE_COUNT, "each type has a row");
static const struct type_queries *const strings = &types[TYPE_STRING],
                                        *const streams = &types[TYPE_STREAM],
                                        *const hashes = &types[TYPE_HASH],
                                        *const documents = &types[TYPE_JSON];

/* What one side has replied to a query. */
struct result {
    uint64_t digest;
    int64_t number;
    const struct type_queries *type;
};

struct compared_key {
    struct bytes name;
    const struct type_queries *type; /* in the target */
    uint64_t size; /* at the source */
    uint64_t memory; /* in the target; 0: unknown */
    bool is_gone, is_paged, differs;
};

struct sent_query {
    struct compared_key *key;
    enum digest digest;
    size_t start, end; /* in the request */
    size_t cost; /* bytes of the query or of its reply; SIZE_MAX: the target has refused it */
    struct result source, target;
};

struct round {
    struct feed *feed;
    uint64_t database;
    struct buffer request;
    ARRAY(struct sent_query) queries;
};

size_t compare_window(const struct feed *feed)
{
    uint64_t share = feed->room / 16;
    return share < WINDOW_MIN ? WINDOW_MIN : share < WINDOW_MAX ? share : WINDOW_MAX;
}

/* The source may have removed what expires up to this time. */
static int64_t expired_by_ms(const struct follower *follower)
{
    return cli_wall_ms() + follower->clock_ahead_ms + SKEW_MS;
}

/* Servers print scores differently, and encode the same HyperLogLog differently. */
static uint64_t hash_piece(
    uint64_t seed, const struct answer_piece *piece, enum digest digest, bool is_second)
{
    if (piece->type != ANSWER_BYTES && piece->type != ANSWER_STATUS)
        return hash64(seed + piece->type, bytes_of(&piece->number, sizeof piece->number));
    if (digest == AS_SCORED && is_second) {
        char text[400];
        text_copy(text, sizeof text, piece->text);
        double score = strtod(text, NULL) + 0.0;
        return hash64(seed, bytes_of(&score, sizeof score));
    }
    if (digest == AS_STRING && hll_is_one(piece->text)) {
        struct hll hll = {0};
        if (hll_merge(&hll, piece->text) == OK)
            return hash64(seed, bytes_of(hll.registers, sizeof hll.registers));
    }
    return digest == AS_JSON ? json_digest(seed, piece->text) : hash64(seed, piece->text);
}

static struct result result_of(struct bytes reply, enum digest digest)
{
    struct answer_piece piece = {0};
    struct bytes label = {0};
    (void)reply_take(&reply, &piece);
    struct result result = {.number = piece.number};
    if (piece.type == ANSWER_STATUS && type_named(piece.text) != TYPE_COUNT)
        result.type = &types[type_named(piece.text)];
    uint64_t chain = hash_piece(0, &piece, digest, false);
    for (bool is_second = false; reply_take(&reply, &piece);
        is_second = !is_second, label = piece.text) {
        if (digest == AS_SET || (digest == AS_HASH && !is_second)) {
            result.digest += chain;
            chain = 0;
        }
        /* the other fields of a group differ between a master and its replicas, too */
        if (digest != AS_GROUPS || bytes_is_word(label, "name") ||
            bytes_is_word(label, "pending") || bytes_is_word(label, "last-delivered-id"))
            chain = hash_piece(chain, &piece, digest, is_second);
    }
    result.digest += chain;
    return result;
}

/* ---- rounds ---- */

static void begin_round(struct round *round)
{
    round->request.size = round->queries.count = 0;
    request_add(&round->request, "SELECT", NULL, figure_of(round->database).text);
}

/* With a member, that is the only argument behind the key. */
static void add_query(
    struct round *round, struct query query, struct compared_key *key, const struct bytes *member)
{
    struct buffer *request = &round->request;
    size_t start = request->size;
    if (member == NULL) {
        request_add(request, query.command, &key->name, query.arguments);
    } else {
        resp_array(request, 3);
        resp_bulk(request, bytes_of_text(query.command));
        resp_bulk(request, key->name);
        resp_bulk(request, *member);
    }
    struct sent_query *sent = ARRAY_ADD(&round->queries);
    if (sent == NULL) request->failed = true;
    if (sent != NULL) {
        *sent = (struct sent_query){
            .key = key, .digest = query.digest, .start = start, .end = request->size};
    }
}

static enum client_outcome take_target(struct client_resp *resp, void *ctx)
{
    struct round *round = ctx;
    enum client_outcome outcome = client_resp_await(resp);
    for (size_t i = 0; i < round->queries.count && outcome == CLIENT_DONE; i++) {
        struct sent_query *query = &round->queries.at[i];
        size_t asked = query->end - query->start;
        outcome = client_resp_await(resp);
        query->target = result_of(resp->reply, query->digest);
        query->cost = outcome != CLIENT_DONE ? SIZE_MAX
            : asked > resp->reply.size       ? asked
                                             : resp->reply.size;
        if (outcome == CLIENT_REFUSED) outcome = CLIENT_DONE;
    }
    return outcome;
}

/* Leaves the last reply in the target's connection, but only until ask_source(), which may poll the target. */
static enum err ask_target(struct round *round)
{
    struct follower *follower = round->feed->follower;
    if (round->queries.count == 0) return round->request.failed ? ERR_NOMEM : OK;
    TRY(follower_tick(follower, false));
    return target_exchange(&follower->target, &round->request, take_target, round) ? OK
                                                                                   : ERR_CLOSED;
}

/* Modules have many texts for a key that is missing or has another type. */
static bool is_refusal_of_module(const struct client_resp *source, const struct compared_key *key)
{
    return key->type != NULL && value_type_row((uint8_t)(key->type - types))->module != NULL &&
        (client_resp_said(source, "ERR ") || client_resp_said(source, "Existing key"));
}

/* A key may have changed its type since the last round, so such a refusal is only a difference. */
static enum err take_source(struct client_resp *source, struct sent_query *query)
{
    bool is_done = source_await(source) == CLIENT_DONE;
    if (client_resp_said(source, "ERR unknown command `PEXPIRETIME"))
        return OK; /* before Redis 7.0 */
    if (!is_done && !client_resp_said(source, "WRONGTYPE") &&
        !client_resp_said(source, "ERR no such key") && !is_refusal_of_module(source, query->key))
        return ERR_AGAIN;
    query->source = result_of(source->reply, query->digest);
    if (!is_done || (query->digest != IGNORED && query->source.digest != query->target.digest))
        query->key->differs = true;
    return OK;
}

/* After ask_target(). A query that exceeds the window is left to paging if `may_page`, and else sent alone. */
static enum err ask_source(struct round *round, bool may_page)
{
    struct feed *feed = round->feed;
    size_t window = compare_window(feed);
    for (size_t first = 0, end = 1; first < round->queries.count; first = end++) {
        struct sent_query *queries = round->queries.at;
        size_t cost = queries[first].cost;
        if (cost > window && may_page) {
            queries[first].key->is_paged = true;
        } else if (cost == SIZE_MAX) {
            queries[first].key->differs = true;
        } else if (cost > window && cost > feed->room / 4) {
            feed->follower->has_spared_source = true;
        } else {
            while (
                end < round->queries.count && cost < window && queries[end].cost <= window - cost)
                cost += queries[end++].cost;
            struct buffer part = {.at = round->request.at,
                .head = queries[first].start,
                .size = queries[end - 1].end};
            if (!client_resp_write(&feed->control, &part)) return ERR_AGAIN;
            for (size_t i = first; i < end; i++)
                TRY(take_source(&feed->control, &queries[i]));
            TRY(follower_tick(feed->follower, false));
        }
    }
    return OK;
}

static enum err ask_both(struct round *round, bool may_page)
{
    TRY(ask_target(round));
    return ask_source(round, may_page);
}

/* ---- pages ---- */

/* Returns where a stream continues behind the entries of this reply. */
static struct stream_id next_id(struct bytes reply, bool is_reverse)
{
    struct answer_piece head;
    struct stream_id id = {0};
    for ((void)reply_take(&reply, &head); reply_take(&reply, &head); (void)reply_skip(&reply)) {
        struct bytes sequence = reply_skip(&reply).text, ms;
        (void)text_cut(&sequence, '-', &ms);
        (void)bytes_decimal(ms, UINT64_MAX, &id.ms);
        (void)bytes_decimal(sequence, UINT64_MAX, &id.sequence);
    }
    (void)(is_reverse ? stream_id_decrement : stream_id_increment)(&id);
    return id;
}

/* Compares the elements or bytes from `first` up to `end`. A span of a stream begins or ends with the stream. */
static enum err compare_span(
    struct round *round, struct compared_key *key, uint64_t first, uint64_t end)
{
    size_t window = compare_window(round->feed);
    bool is_stream = key->type == streams, is_reverse = is_stream && first > 0;
    struct stream_id id = is_reverse ? STREAM_ID_MAX : STREAM_ID_MIN;
    for (uint64_t count = key->type == strings ? window / 2 : 8; first < end && !key->differs;) {
        char range[128];
        struct query query = {
            is_reverse ? "XREVRANGE" : key->type->page.command, range, key->type->page.digest};
        if (count > end - first) count = end - first;
        if (is_stream) {
            snprintf(range, sizeof range, "%s-%s %s COUNT %s", figure_of(id.ms).text,
                figure_of(id.sequence).text, is_reverse ? "-" : "+", figure_of(count).text);
        } else {
            snprintf(range, sizeof range, "%s %s %s", figure_of(first).text,
                figure_of(first + count - 1).text, key->type->page.arguments);
        }
        begin_round(round);
        add_query(round, query, key, NULL);
        TRY(ask_target(round));
        size_t cost = round->queries.at[0].cost;
        if (cost <= window || count == 1) {
            if (is_stream) id = next_id(round->feed->follower->target.resp.reply, is_reverse);
            TRY(ask_source(round, false));
            first += count;
        }
        count = count * (window * 3 / 4) / cost;
        if (count == 0) count = 1;
    }
    return OK;
}

/* The two sides scan in different orders. Their sizes are equal, so it is enough to look up the target's members. */
static enum err compare_members(struct round *round, struct compared_key *key)
{
    uint64_t cursor = 0;
    do {
        char arguments[64];
        struct answer_piece piece;
        snprintf(
            arguments, sizeof arguments, "%s COUNT %d", figure_of(cursor).text, (int)WHOLE_MAX);
        begin_round(round);
        add_query(round, (struct query){key->type->scan, arguments, IGNORED}, key, NULL);
        TRY(ask_target(round));
        key->differs = round->queries.at[0].cost == SIZE_MAX;
        struct bytes reply = round->feed->follower->target.resp.reply;
        begin_round(round);
        for (int i = 0; reply_take(&reply, &piece); i++) {
            if (i == 1) (void)bytes_decimal(piece.text, UINT64_MAX, &cursor);
            if (i > 2 && (key->type != hashes || i % 2 == 1))
                add_query(round, key->type->page, key, &piece.text);
        }
        TRY(ask_both(round, false));
    } while (cursor != 0 && !key->differs);
    return OK;
}

/* Of a large array this compares the ends, and of a large object the sizes of its members. A reply that exceeds the
 * window is left out. */
static enum err compare_document(struct round *round, struct compared_key *key)
{
    static const struct query outline[] = {{"JSON.GET", "$[:100]", AS_JSON},
        {"JSON.GET", "$[-100:]", AS_JSON}, {"JSON.OBJLEN", "$.*", AS_SET},
        {"JSON.ARRLEN", "$.*", AS_SET}};
    enum { FOR_ARRAYS = 2 };
    struct answer_piece members = {0};
    if (key->memory <= WHOLE_DOCUMENT_MAX) { /* that is only an estimate */
        begin_round(round);
        add_query(round, documents->whole, key, NULL);
        TRY(ask_target(round));
        if (round->queries.at[0].cost <= WHOLE_DOCUMENT_MAX) return ask_source(round, false);
    }
    begin_round(round);
    add_query(round, (struct query){"JSON.OBJLEN", "$", IN_ORDER}, key, NULL);
    TRY(ask_target(round));
    struct bytes reply = round->feed->follower->target.resp.reply;
    bool is_object = reply_take(&reply, &members) && reply_take(&reply, &members) &&
        members.type == ANSWER_INTEGER;
    TRY(ask_source(round, false));
    if (key->differs || (is_object && members.number > WHOLE_MAX)) return OK;
    begin_round(round);
    for (size_t i = 0; i < sizeof outline / sizeof *outline; i++) {
        if ((i >= FOR_ARRAYS) == is_object) add_query(round, outline[i], key, NULL);
    }
    return ask_both(round, true);
}

static enum err compare_pages(struct round *round, struct compared_key *key)
{
    if (key->type == documents) return compare_document(round, key);
    /* one more byte shows whether the target's string is longer */
    if (key->type == strings) return compare_span(round, key, 0, key->size + 1);
    if (key->type->scan != NULL) return key->size <= WHOLE_MAX ? compare_members(round, key) : OK;
    if (key->size <= WHOLE_MAX) return compare_span(round, key, 0, key->size);
    TRY(compare_span(round, key, 0, WHOLE_MAX));
    return compare_span(round, key, key->size - TAIL, key->size);
}

/* ---- keys ---- */

/* A source hides an expired field long before it deletes it, so such a hash cannot be compared. */
static enum err excuse_expired_fields(struct round *round, struct compared_key *keys, size_t count)
{
    /* spaces would split it into arguments */
    static const char script[] =
        "EVAL_RO for\t_,field\tin\tipairs(redis.call('HKEYS',KEYS[1]))do\t"
        "local\tms=redis.call('HPEXPIRETIME',KEYS[1],'FIELDS',1,field)[1]"
        "if(ms>0)and(ms<=tonumber(ARGV[1]))then\treturn(1)end\tend\treturn(0) 1";
    struct figure soon = figure_of((uint64_t)expired_by_ms(round->feed->follower));
    begin_round(round);
    for (struct compared_key *key = keys; key < keys + count; key++) {
        if (key->differs && key->type == hashes)
            add_query(round, (struct query){script, soon.text, IGNORED}, key, NULL);
    }
    TRY(ask_target(round));
    for (size_t i = 0; i < round->queries.count; i++)
        round->queries.at[i].key->differs = round->queries.at[i].target.number != 1;
    return OK;
}

static bool is_open(const struct compared_key *key)
{
    return key->type != NULL && !key->differs && !key->is_gone;
}

static bool has_more(const struct compared_key *key)
{
    return is_open(key) && key->type->whole.command != NULL;
}

static enum err compare_types(struct round *round, struct compared_key *keys, size_t count)
{
    begin_round(round);
    for (size_t i = 0; i < count; i++) {
        add_query(round, (struct query){"TYPE", "", IN_ORDER}, &keys[i], NULL);
        add_query(round, (struct query){"PEXPIRETIME", "", IN_ORDER}, &keys[i], NULL);
    }
    TRY(ask_both(round, false));
    for (size_t i = 0; i + 1 < round->queries.count; i += 2) {
        const struct sent_query *expiry = &round->queries.at[i + 1];
        struct compared_key *key = expiry->key;
        key->type = round->queries.at[i].target.type;
        /* a paused source or a replica hides an expired key, but does not delete it */
        key->is_gone = expiry->source.number == NO_KEY && expiry->target.number > 0 &&
            expiry->target.number <= expired_by_ms(round->feed->follower);
        if (key->is_gone) key->differs = false;
    }
    return OK;
}

static enum err compare_sizes(struct round *round, struct compared_key *keys, size_t count)
{
    size_t window = compare_window(round->feed);
    begin_round(round);
    for (struct compared_key *key = keys; key < keys + count; key++) {
        if (!is_open(key)) continue;
        if (key->type == streams)
            add_query(round, (struct query){"XINFO GROUPS", "", AS_GROUPS}, key, NULL);
        add_query(round, key->type->size, key, NULL);
    }
    TRY(ask_both(round, false));
    for (size_t i = 0; i < round->queries.count; i++)
        round->queries.at[i].key->size = (uint64_t)round->queries.at[i].source.number;
    /* an estimate spares the target most of the replies that would turn out too large */
    begin_round(round);
    for (struct compared_key *key = keys; key < keys + count; key++) {
        key->is_paged = key->size > (key->type == strings ? window : WHOLE_MAX);
        if (has_more(key) && !key->is_paged && key->type != strings)
            add_query(round, (struct query){"MEMORY USAGE", "", IGNORED}, key, NULL);
    }
    TRY(ask_target(round));
    for (size_t i = 0; i < round->queries.count; i++) {
        struct compared_key *key = round->queries.at[i].key;
        int64_t memory = round->queries.at[i].target.number;
        key->memory = memory > 0 ? (uint64_t)memory : 0;
        key->is_paged = key->memory > window;
    }
    return OK;
}

static enum err compare(struct round *round, struct compared_key *keys, size_t count)
{
    struct client_resp *source = &round->feed->control;
    if (!source_send(source, "SELECT", figure_of(round->database).text) ||
        source_await(source) != CLIENT_DONE)
        return ERR_AGAIN;
    TRY(compare_types(round, keys, count));
    TRY(compare_sizes(round, keys, count));
    begin_round(round);
    for (struct compared_key *key = keys; key < keys + count; key++) {
        if (has_more(key) && !key->is_paged) add_query(round, key->type->whole, key, NULL);
    }
    TRY(ask_both(round, true));
    for (struct compared_key *key = keys; key < keys + count; key++) {
        if (has_more(key) && key->is_paged) TRY(compare_pages(round, key));
    }
    return excuse_expired_fields(round, keys, count);
}

enum err compare_keys(
    struct feed *feed, uint64_t database, const struct bytes *keys, size_t count, bool *differ_out)
{
    struct round round = {.feed = feed, .database = database};
    struct compared_key compared[COMPARED_MAX] = {0};
    for (size_t i = 0; i < count; i++)
        compared[i].name = keys[i];
    enum err err = compare(&round, compared, count);
    for (size_t i = 0; i < count; i++)
        differ_out[i] = compared[i].differs;
    buffer_deinit(&round.request);
    free(round.queries.at);
    return err;
}

/* ---- expiry ----
 *
 * A source propagates expiry as DEL, UNLINK or HDEL, as if a client had sent them. Its statistics do not tell the two
 * apart: a replica has none, and one HDEL may stand for many fields. But the target still has the deadlines. */

struct probes {
    const struct follower *follower;
    size_t count, expired;
};

static enum client_outcome take_deadlines(struct client_resp *resp, void *ctx)
{
    struct probes *probes = ctx;
    probes->expired = 0;
    for (size_t i = 0; i < probes->count; i++) {
        enum client_outcome outcome = client_resp_await(resp);
        if (outcome != CLIENT_DONE) return outcome;
        outcome = client_resp_await(resp);
        if (outcome != CLIENT_DONE && outcome != CLIENT_REFUSED) return outcome;
        bool has_expired = outcome == CLIENT_DONE;
        struct answer_piece time;
        for (struct bytes rest = resp->reply; reply_take(&rest, &time);) {
            if (time.number == -1 || time.number > expired_by_ms(probes->follower))
                has_expired = false;
        }
        probes->expired += has_expired;
    }
    return CLIENT_DONE;
}

bool compare_count_expiries(void *ctx, struct bytes commands)
{
    struct follower *follower = ctx;
    struct probes probes = {.follower = follower};
    struct command_reader reader = {.rest = commands};
    struct buffer request = {0};
    struct bytes hash = {0}; /* of the last command, if that is an HDEL */
    while (commands_next(&reader)) {
        const struct bytes *argv = reader.argv.at;
        size_t argc = reader.argv.count;
        bool is_key = argc == 2 && (argument_is(argv[0], "del") || argument_is(argv[0], "unlink"));
        /* a source may also delete the hash whose last field has expired */
        bool ends_hash = is_key && hash.at != NULL && bytes_equal(hash, argv[1]);
        follower->expiries += ends_hash;
        hash = argument_is(argv[0], "hdel") ? argv[1] : (struct bytes){0};
        if (is_key ? ends_hash : hash.at == NULL) continue;
        probes.count++;
        request_add(&request, "SELECT", NULL, figure_of(reader.database).text);
        if (is_key) {
            request_add(&request, "PEXPIRETIME", &argv[1], "");
            continue;
        }
        struct figure count = figure_of(argc - 2);
        const struct bytes head[] = {bytes_of_text("HPEXPIRETIME"), argv[1],
            bytes_of_text("FIELDS"), bytes_of_text(count.text)};
        resp_array(&request, argc + 2);
        for (size_t i = 0; i < argc + 2; i++)
            resp_bulk(&request, i < 4 ? head[i] : argv[i - 2]);
    }
    bool sound = reader.rest.size == 0 &&
        (probes.count == 0 ||
            target_exchange(&follower->target, &request, take_deadlines, &probes));
    follower->expiries += probes.expired;
    buffer_deinit(&request);
    free(reader.argv.at);
    return sound;
}
