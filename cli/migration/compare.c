#include <stdlib.h>

#include "base/hash.h"
#include "base/text.h"
#include "cli/migration/follower.h"
#include "types/hll.h"

/* Both sides get the same commands, in three rounds: for type and expiry, for the size, and for the content. A digest
 * of the replies stands for a key. Of a large value only the size and the ends are compared, as it may have to be read
 * while writers are paused. */

enum { WHOLE_MAX = 1000, QUERIES_MAX = 3, SKEW_MS = 1000, NO_KEY = -2 };

/* How the elements of a reply enter the digest. */
enum digest { IN_ORDER, AS_STRING, AS_SCORED, AS_SET, AS_HASH, AS_GROUPS };

struct query {
    const char *command, *arguments;
    enum digest digest;
    enum { ALWAYS, IF_SMALL, IF_LARGE } when;
};

static const struct type_queries {
    const char *name;
    struct query size, content[QUERIES_MAX];
} types[] = {
    {"string", {0}, {{"GET", "", AS_STRING, ALWAYS}}},
    {"list", {"LLEN", "", IN_ORDER, ALWAYS},
        {{"LRANGE", "0 999", IN_ORDER, ALWAYS}, {"LRANGE", "-100 -1", IN_ORDER, IF_LARGE}}},
    {"set", {"SCARD", "", IN_ORDER, ALWAYS}, {{"SMEMBERS", "", AS_SET, IF_SMALL}}},
    {"hash", {"HLEN", "", IN_ORDER, ALWAYS}, {{"HGETALL", "", AS_HASH, IF_SMALL}}},
    {"zset", {"ZCARD", "", IN_ORDER, ALWAYS},
        {{"ZRANGE", "0 999 WITHSCORES", AS_SCORED, ALWAYS},
            {"ZRANGE", "-100 -1 WITHSCORES", AS_SCORED, IF_LARGE}}},
    {"stream", {"XLEN", "", IN_ORDER, ALWAYS},
        {{"XRANGE", "- + COUNT 1000", IN_ORDER, ALWAYS},
            {"XREVRANGE", "+ - COUNT 100", IN_ORDER, IF_LARGE},
            {"XINFO GROUPS", "", AS_GROUPS, ALWAYS}}},
};

/* What one side has replied to a query. */
struct result {
    uint64_t digest;
    int64_t number;
    const struct type_queries *type;
};

struct round {
    struct buffer request;
    bool is_hash[COMPARED_MAX]; /* in the target */
    size_t count;
    struct {
        size_t key;
        enum digest digest;
        struct result source, target;
    } queries[COMPARED_MAX * QUERIES_MAX];
};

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
    return hash64(seed, piece->text);
}

static struct result result_of(struct bytes reply, enum digest digest)
{
    struct answer_piece piece = {0};
    struct bytes label = {0};
    (void)reply_take(&reply, &piece);
    struct result result = {.number = piece.number};
    for (size_t i = 0; piece.type == ANSWER_STATUS && i < sizeof types / sizeof *types; i++) {
        if (bytes_is_word(piece.text, types[i].name)) result.type = &types[i];
    }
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

static void begin_round(struct round *round, uint64_t database)
{
    round->request.size = round->count = 0;
    request_add(&round->request, "SELECT", NULL, figure_of(database).text);
}

static void add_query(struct round *round, const struct query *query, const struct bytes *keys,
    size_t key, bool is_large)
{
    if (query->command == NULL || query->when == (is_large ? IF_SMALL : IF_LARGE)) return;
    request_add(&round->request, query->command, &keys[key], query->arguments);
    round->queries[round->count].key = key;
    round->queries[round->count++].digest = query->digest;
}

/* A key may have changed its type since the last round, so a refusal is only a difference. */
static enum client_outcome take_target(struct client_resp *resp, void *ctx)
{
    struct round *round = ctx;
    enum client_outcome outcome = client_resp_await(resp);
    for (size_t i = 0; i < round->count && outcome == CLIENT_DONE; i++) {
        outcome = client_resp_await(resp);
        round->queries[i].target = result_of(resp->reply, round->queries[i].digest);
        if (outcome == CLIENT_REFUSED) outcome = CLIENT_DONE;
    }
    return outcome;
}

static enum err run_round(
    struct round *round, struct client_resp *source, struct target *target, bool *differ_out)
{
    if (round->count == 0) return OK;
    if (!client_resp_write(source, &round->request)) return ERR_AGAIN;
    if (!target_exchange(target, &round->request, take_target, round)) return ERR_CLOSED;
    if (source_await(source) != CLIENT_DONE) return ERR_AGAIN;
    for (size_t i = 0; i < round->count; i++) {
        bool is_done = source_await(source) == CLIENT_DONE;
        bool is_lacking =
            client_resp_said(source, "ERR unknown command `PEXPIRETIME"); /* before Redis 7.0 */
        if (!is_done && !is_lacking && !client_resp_said(source, "WRONGTYPE") &&
            !client_resp_said(source, "ERR no such key"))
            return ERR_AGAIN;
        round->queries[i].source = result_of(source->reply, round->queries[i].digest);
        if (!is_lacking &&
            (!is_done || round->queries[i].source.digest != round->queries[i].target.digest))
            differ_out[round->queries[i].key] = true;
    }
    return OK;
}

/* A source hides an expired field long before it deletes it, so such a hash cannot be compared. */
static enum err excuse_expired_fields(struct round *round, struct target *target, uint64_t database,
    const struct bytes *keys, size_t count, bool *differ)
{
    /* spaces would split it into arguments */
    static const char script[] =
        "EVAL_RO for\t_,field\tin\tipairs(redis.call('HKEYS',KEYS[1]))do\t"
        "local\tms=redis.call('HPEXPIRETIME',KEYS[1],'FIELDS',1,field)[1]"
        "if(ms>0)and(ms<=tonumber(ARGV[1]))then\treturn(1)end\tend\treturn(0) 1";
    struct figure soon = figure_of((uint64_t)cli_wall_ms() + SKEW_MS);
    begin_round(round, database);
    for (size_t i = 0; i < count; i++) {
        if (differ[i] && round->is_hash[i]) {
            add_query(
                round, &(struct query){.command = script, .arguments = soon.text}, keys, i, false);
        }
    }
    if (round->count > 0 && !target_exchange(target, &round->request, take_target, round))
        return ERR_CLOSED;
    for (size_t i = 0; i < round->count; i++)
        differ[round->queries[i].key] = round->queries[i].target.number != 1;
    return OK;
}

static enum err compare(struct round *round, struct client_resp *source, struct target *target,
    uint64_t database, const struct bytes *keys, size_t count, bool *differ_out)
{
    const struct type_queries *type[COMPARED_MAX];
    bool is_large[COMPARED_MAX] = {0};
    begin_round(round, database);
    for (size_t i = 0; i < count; i++) {
        differ_out[i] = false;
        add_query(round, &(struct query){.command = "TYPE", .arguments = ""}, keys, i, false);
        add_query(
            round, &(struct query){.command = "PEXPIRETIME", .arguments = ""}, keys, i, false);
    }
    TRY(run_round(round, source, target, differ_out));
    for (size_t i = 0; i < count; i++) {
        int64_t expires_ms = round->queries[2 * i + 1].target.number;
        const struct type_queries *ours = round->queries[2 * i].target.type;
        round->is_hash[i] = ours != NULL && strcmp(ours->name, "hash") == 0;
        type[i] = differ_out[i] ? NULL : round->queries[2 * i].source.type;
        /* a paused source hides an expired key, but does not delete it */
        if (expires_ms > 0 && expires_ms <= cli_wall_ms() + SKEW_MS &&
            round->queries[2 * i + 1].source.number == NO_KEY)
            differ_out[i] = false;
    }
    begin_round(round, database);
    for (size_t i = 0; i < count; i++) {
        if (type[i] != NULL) add_query(round, &type[i]->size, keys, i, false);
    }
    TRY(run_round(round, source, target, differ_out));
    for (size_t i = 0; i < round->count; i++)
        is_large[round->queries[i].key] = round->queries[i].source.number > WHOLE_MAX;
    begin_round(round, database);
    for (size_t i = 0; i < count * QUERIES_MAX; i++) {
        size_t key = i / QUERIES_MAX;
        if (type[key] != NULL && !differ_out[key])
            add_query(round, &type[key]->content[i % QUERIES_MAX], keys, key, is_large[key]);
    }
    return run_round(round, source, target, differ_out);
}

enum err compare_keys(struct client_resp *source, struct target *target, uint64_t database,
    const struct bytes *keys, size_t count, bool *differ_out)
{
    struct round *round = calloc(1, sizeof *round);
    if (round == NULL) return ERR_NOMEM;
    enum err err = compare(round, source, target, database, keys, count, differ_out);
    if (err == OK) err = excuse_expired_fields(round, target, database, keys, count, differ_out);
    buffer_deinit(&round->request);
    free(round);
    return err;
}
