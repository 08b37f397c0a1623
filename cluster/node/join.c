#include "cluster/node/join.h"

#include <stdio.h>

#include "base/check.h"
#include "base/hash.h"
#include "cluster/map/place.h"
#include "cluster/net/message.h"
#include "cluster/node/node_internal.h"

enum { ASK_SOON_MS = 20, ASK_EVERY_MS = 300, SEED_NUMBER = 0xff00 };
enum { ROUND_MAX = 16 }; /* attempts after which every seed has been asked */

/* ---- codec: fixed parts, then texts as u8 size | bytes ---- */

static uint8_t *put_text(uint8_t *at, const char *text)
{
    size_t size = strlen(text);
    ASSERT(size < 256);
    *at++ = (uint8_t)size;
    memcpy(at, text, size);
    return at + size;
}

static bool take_text(struct bytes *rest, char *out, size_t capacity)
{
    if (rest->size < 1) return false;
    size_t size = rest->at[0];
    if (size >= capacity || size > rest->size - 1 || memchr(rest->at + 1, 0, size) != NULL)
        return false;
    memcpy(out, rest->at + 1, size);
    out[size] = '\0';
    *rest = bytes_of(rest->at + 1 + size, rest->size - 1 - size);
    return true;
}

size_t join_question_encode(uint8_t *at, const struct join_question *question)
{
    uint8_t *start = at;
    memcpy(at, question->store_id, 16);
    memcpy(at + 16, question->rejoin_store_id, 16);
    store_u64(at + 32, question->starts.count);
    store_u64(at + 40, question->starts.boots[0]);
    store_u16(at + 48, question->rejoin_number);
    store_u16(at + 50, question->replace ? 1 : 0);
    at = put_text(at + 52, question->name);
    at = put_text(at, question->zone);
    at = put_text(at, question->peer);
    at = put_text(at, question->resp);
    at = put_text(at, question->http);
    for (uint32_t i = 1; i < START_HISTORY_MAX && question->starts.boots[i] != 0; i++, at += 8)
        store_u64(at, question->starts.boots[i]);
    /* behind an end that older nodes stop at */
    store_u64(at, 0);
    store_u64(at + 8, question->weight);
    at += 16;
    store_u16(at, question->program.lowest);
    store_u16(at + 2, question->program.highest);
    store_u16(at + 4, question->prepared);
    at = put_text(at + 6, question->program.version);
    if (question->tls_resp[0] != '\0' || question->tls_http[0] != '\0' || question->founders != 0)
        at = put_text(put_text(at, question->tls_resp), question->tls_http);
    if (question->founders != 0) {
        store_u64(at, question->founders);
        at += 8;
    }
    ASSERT(at - start <= JOIN_MESSAGE_MAX);
    return (size_t)(at - start);
}

/* Older nodes do not say what they speak, nor anything of TLS or founders. */
static bool take_program(struct bytes rest, struct join_question *question)
{
    struct release *program = &question->program;
    if (rest.size < 6) return true;
    program->lowest = load_u16(rest.at);
    program->highest = load_u16(rest.at + 2);
    question->prepared = load_u16(rest.at + 4);
    rest = bytes_of(rest.at + 6, rest.size - 6);
    bool sound = take_text(&rest, program->version, sizeof program->version);
    for (const char *at = program->version; *at != '\0'; at++)
        sound = sound && *at > 0x20 && *at < 0x7f;
    if (!take_text(&rest, question->tls_resp, sizeof question->tls_resp) ||
        !take_text(&rest, question->tls_http, sizeof question->tls_http)) {
        memset(question->tls_resp, 0, sizeof question->tls_resp);
    } else if (rest.size >= 8) {
        question->founders = load_u64(rest.at);
    }
    return sound && program->lowest <= program->highest;
}

enum err join_question_decode(struct bytes bytes, struct join_question *question_out)
{
    struct join_question question = {0};
    if (bytes.size < 52) return ERR_CORRUPT;
    memcpy(question.store_id, bytes.at, 16);
    memcpy(question.rejoin_store_id, bytes.at + 16, 16);
    question.starts.count = load_u64(bytes.at + 32);
    question.starts.boots[0] = load_u64(bytes.at + 40);
    question.rejoin_number = load_u16(bytes.at + 48);
    question.replace = load_u16(bytes.at + 50) != 0;
    struct bytes rest = bytes_of(bytes.at + 52, bytes.size - 52);
    bool whole = take_text(&rest, question.name, sizeof question.name) &&
        take_text(&rest, question.zone, sizeof question.zone) &&
        take_text(&rest, question.peer, sizeof question.peer) &&
        take_text(&rest, question.resp, sizeof question.resp) &&
        take_text(&rest, question.http, sizeof question.http);
    if (!whole) return ERR_CORRUPT;
    /* up to the end or the first that is not known: whoever passes this on ends there as well */
    for (uint32_t i = 1; i < START_HISTORY_MAX && rest.size >= 8; i++) {
        question.starts.boots[i] = load_u64(rest.at);
        if (question.starts.boots[i] == 0) break;
        rest = bytes_of(rest.at + 8, rest.size - 8);
    }
    if (rest.size >= 16 && load_u64(rest.at) == 0) {
        uint64_t weight = load_u64(rest.at + 8);
        if (weight > UINT16_MAX) return ERR_CORRUPT;
        question.weight = (uint16_t)weight; /* whether it is one is decided with the rest */
        rest = bytes_of(rest.at + 16, rest.size - 16);
        if (!take_program(rest, &question)) return ERR_CORRUPT;
    }
    *question_out = question;
    return OK;
}

size_t join_answer_encode(uint8_t *at, bool refused, const struct join_result *result)
{
    uint8_t *start = at;
    ASSERT(result->peer_count <= JOIN_PEERS_MAX);
    store_u16(at, refused ? 1 : 0);
    store_u16(at + 2, result->number);
    store_u32(at + 4, result->ranges);
    store_u32(at + 8, result->replicas);
    memcpy(at + 12, result->cluster_id, 16);
    at = put_text(at + 28, result->name);
    at = put_text(at, result->detail);
    *at++ = (uint8_t)result->peer_count;
    for (uint32_t i = 0; i < result->peer_count; i++) {
        store_u16(at, result->peers[i].number);
        at = put_text(at + 2, result->peers[i].address);
    }
    memcpy(at, result->store_id, 16);
    store_u16(at + 16, result->level);
    at += 18;
    ASSERT(at - start <= JOIN_MESSAGE_MAX);
    return (size_t)(at - start);
}

enum err join_answer_decode(struct bytes bytes, bool *refused_out, struct join_result *result_out)
{
    if (bytes.size < 28) return ERR_CORRUPT;
    struct join_result result = {
        .number = load_u16(bytes.at + 2),
        .ranges = load_u32(bytes.at + 4),
        .replicas = load_u32(bytes.at + 8),
    };
    memcpy(result.cluster_id, bytes.at + 12, 16);
    struct bytes rest = bytes_of(bytes.at + 28, bytes.size - 28);
    if (!take_text(&rest, result.name, sizeof result.name) ||
        !take_text(&rest, result.detail, sizeof result.detail) || rest.size < 1)
        return ERR_CORRUPT;
    result.peer_count = rest.at[0];
    rest = bytes_of(rest.at + 1, rest.size - 1);
    if (result.peer_count > JOIN_PEERS_MAX) return ERR_CORRUPT;
    for (uint32_t i = 0; i < result.peer_count; i++) {
        struct join_peer *peer = &result.peers[i];
        if (rest.size < 2) return ERR_CORRUPT;
        peer->number = load_u16(rest.at);
        rest = bytes_of(rest.at + 2, rest.size - 2);
        if (!take_text(&rest, peer->address, sizeof peer->address)) return ERR_CORRUPT;
    }
    if (rest.size < 16) return ERR_CORRUPT;
    memcpy(result.store_id, rest.at, 16);
    if (rest.size >= 18) result.level = load_u16(rest.at + 16);
    *refused_out = load_u16(bytes.at) != 0;
    if (!*refused_out && result.number == 0) return ERR_CORRUPT;
    *result_out = result;
    return OK;
}

/* ---- founding ---- */

static uint16_t seed_count(const struct join_request *request)
{
    uint16_t count = 0;
    while (count < JOIN_SEEDS_MAX && request->seeds[count] != NULL)
        count++;
    return count;
}

/* 0, unless the node is blank and its seeds are itself and others. */
static uint64_t founders_of(const struct join_request *request)
{
    uint64_t hash = 0;
    uint16_t count = seed_count(request), own = 0;
    for (uint16_t i = 0; i < count; i++) {
        hash = hash64(hash, bytes_of_text(request->seeds[i]));
        if (strcmp(request->seeds[i], request->peer) == 0) own++;
    }
    return request->blank && own > 0 && own < count ? hash | 1 : 0;
}

/* Another node asks this one to let it in. It asks each seed in turn, so its word holds for two rounds. */
static void hear_question(struct join *join, struct bytes body)
{
    struct join_question question;
    if (join->founders == 0 || join_question_decode(body, &question) != OK) return;
    const struct clock *clock = &join->io->clock;
    uint16_t count = seed_count(&join->request);
    uint64_t until_ns = clock->monotonic_ns(clock->ctx) + UINT64_C(2000000) * ASK_EVERY_MS * count;
    for (uint16_t i = 0; i < count; i++) {
        if (strcmp(join->request.seeds[i], question.peer) == 0)
            join->blank_until_ns[i] = question.founders == join->founders ? until_ns : 0;
    }
}

static bool is_to_found(const struct join *join, uint64_t now_ns)
{
    const struct join_request *request = &join->request;
    if (join->founders == 0 || strcmp(request->seeds[0], request->peer) != 0) return false;
    for (uint16_t i = 1; i < seed_count(request); i++) {
        if (strcmp(request->seeds[i], request->peer) != 0 && join->blank_until_ns[i] <= now_ns)
            return false;
    }
    return true;
}

/* ---- the machine ---- */

static void on_frame(
    void *receiver, const struct net_peer *from, enum net_lane lane, struct bytes frame)
{
    (void)from;
    (void)lane;
    struct join *join = receiver;
    struct message message;
    while (message_next(&frame, &message) == OK) {
        if (message.type == WIRE_JOIN) hear_question(join, message.body);
        if (message.type != WIRE_JOIN_REPLY || join->done) continue;
        bool refused;
        struct join_result result;
        /* the body is padded: the texts end where they say */
        if (join_answer_decode(message.body, &refused, &result) != OK) continue;
        bool ours = memcmp(result.store_id, join->request.store_id, 16) == 0;
        if (!ours) continue;
        join->result = result;
        join->refused = refused;
        join->done = true;
    }
}

static void on_event(void *receiver, uint16_t number, enum net_event event)
{
    (void)receiver;
    (void)number;
    (void)event;
}

void join_start(struct join *join, const struct io *io, const struct join_request *request)
{
    *join = (struct join){.request = *request, .io = io, .founders = founders_of(request)};
    struct net_identity identity = {0};
    memcpy(identity.store_id, request->store_id, sizeof identity.store_id);
    const struct net *net = &io->net;
    net->start(net->ctx, &identity, join, on_frame, on_event);
    for (uint16_t i = 0; i < seed_count(request); i++)
        (void)net->set_peer(net->ctx, (uint16_t)(SEED_NUMBER + i), request->seeds[i]);
}

static void ask(struct join *join)
{
    const struct join_request *request = &join->request;
    struct join_question question = {
        .starts = {.count = request->incarnation, .boots = {load_u64(request->store_id)}},
        .rejoin_number = request->rejoin_number,
        .replace = request->replace,
        .weight = request->weight,
        .program = request->release == NULL ? release_own : *request->release,
        .founders = join->founders,
    };
    memcpy(question.store_id, request->store_id, 16);
    memcpy(question.rejoin_store_id, request->rejoin_store_id, 16);
    snprintf(question.name, sizeof question.name, "%s", request->name);
    snprintf(question.zone, sizeof question.zone, "%s", request->zone);
    snprintf(question.peer, sizeof question.peer, "%s", request->peer);
    snprintf(question.resp, sizeof question.resp, "%s", request->resp);
    snprintf(question.http, sizeof question.http, "%s", request->http);
    uint8_t bytes[JOIN_MESSAGE_MAX];
    struct bytes body = bytes_of(bytes, join_question_encode(bytes, &question));
    /* one seed at a time, more of a long list; a lost question is asked again */
    uint16_t count = seed_count(request), round = count < ROUND_MAX ? count : ROUND_MAX;
    if (count == 0) return;
    for (uint32_t i = join->attempts++ % round; i < count; i += round) {
        message_send(&join->io->net, (uint16_t)(SEED_NUMBER + i),
            &(struct message){.type = WIRE_JOIN, .body = body});
    }
}

/* The first question has the new member logged, and the next one is answered when that is committed: mostly soon. */
static uint64_t pause_ms(const struct join *join)
{
    uint64_t ms = join->attempts < 8 ? (uint64_t)ASK_SOON_MS << join->attempts : ASK_EVERY_MS;
    return ms < ASK_EVERY_MS ? ms : ASK_EVERY_MS;
}

enum err join_poll(struct join *join)
{
    const struct net *net = &join->io->net;
    const struct clock *clock = &join->io->clock;
    (void)net->poll(net->ctx, 64);
    uint64_t now_ns = clock->monotonic_ns(clock->ctx);
    if (!join->done && !is_to_found(join, now_ns)) {
        if (now_ns >= join->ask_at_ns) {
            ask(join);
            join->ask_at_ns = now_ns + pause_ms(join) * 1000000;
        }
        return ERR_AGAIN;
    }
    for (uint16_t i = 0; i < seed_count(&join->request); i++)
        (void)net->set_peer(net->ctx, (uint16_t)(SEED_NUMBER + i), NULL);
    if (!join->done) return ERR_NOT_FOUND;
    return join->refused ? ERR_PERMISSION : OK;
}
