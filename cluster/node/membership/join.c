#include "cluster/node/membership/join.h"

#include <stdio.h>

#include "base/check.h"
#include "base/codec.h"
#include "base/hash.h"
#include "cluster/net/message.h"

enum { ASK_SOON_MS = 20, ASK_EVERY_MS = 300, SEED_NUMBER = 0xff00 };
enum { ECHO_NUMBER = SEED_NUMBER + JOIN_SEEDS_MAX }; /* another node that waits to join */
enum { ROUND_MAX = 16 }; /* attempts after which every seed has been asked */

/* ---- codec ---- */

size_t join_question_encode(uint8_t *at, const struct join_question *question)
{
    const struct members_identity *identity = &question->identity;
    struct buffer out = buffer_fixed(at, JOIN_MESSAGE_MAX);
    codec_put_bytes(&out, bytes_of(identity->store_id, 16));
    codec_put_bytes(&out, bytes_of(question->rejoin_store_id, 16));
    codec_put_u64(&out, identity->starts.count);
    codec_put_u64(&out, identity->starts.boots[0]);
    codec_put_u16(&out, question->rejoin_number);
    codec_put_u16(&out, question->replace);
    codec_put_string(&out, identity->name, sizeof identity->name);
    codec_put_string(&out, identity->zone, sizeof identity->zone);
    codec_put_string(&out, identity->peer, sizeof identity->peer);
    codec_put_string(&out, identity->resp, sizeof identity->resp);
    codec_put_string(&out, identity->http, sizeof identity->http);
    for (uint32_t i = 1; i < START_HISTORY_MAX && identity->starts.boots[i] != 0; i++)
        codec_put_u64(&out, identity->starts.boots[i]);
    codec_put_u64(&out, 0); /* ends the list; older nodes read no further */
    codec_put_u64(&out, identity->weight);
    codec_put_u16(&out, identity->program.lowest);
    codec_put_u16(&out, identity->program.highest);
    codec_put_u16(&out, identity->prepared);
    codec_put_string(&out, identity->program.version, sizeof identity->program.version);
    bool has_ip = identity->peer_ip[0] != '\0' || question->unanswered != 0;
    bool has_sentinel = identity->sentinel[0] != '\0' || has_ip;
    bool has_founders = question->founders != 0 || has_sentinel;
    if (identity->tls_resp[0] != '\0' || identity->tls_http[0] != '\0' || has_founders) {
        codec_put_string(&out, identity->tls_resp, sizeof identity->tls_resp);
        codec_put_string(&out, identity->tls_http, sizeof identity->tls_http);
    }
    if (has_founders) codec_put_u64(&out, question->founders);
    if (has_sentinel) codec_put_string(&out, identity->sentinel, sizeof identity->sentinel);
    if (has_ip) codec_put_string(&out, identity->peer_ip, sizeof identity->peer_ip);
    if (question->unanswered != 0) codec_put_u16(&out, question->unanswered);
    return out.size;
}

/* Older nodes do not say what they speak, nor anything of TLS, founders or a Sentinel port. */
static bool take_program(struct codec_reader *in, struct join_question *question)
{
    struct members_identity *identity = &question->identity;
    struct release *program = &identity->program;
    if (in->rest.size < 3 * sizeof(uint16_t)) return true;
    program->lowest = codec_get_u16(in);
    program->highest = codec_get_u16(in);
    identity->prepared = codec_get_u16(in);
    codec_get_string(in, sizeof program->version, program->version);
    for (const char *at = program->version; *at != '\0'; at++)
        codec_expect(in, *at > 0x20 && *at < 0x7f);
    if (in->failed || program->lowest > program->highest) return false;
    codec_get_string(in, sizeof identity->tls_resp, identity->tls_resp);
    codec_get_string(in, sizeof identity->tls_http, identity->tls_http);
    if (in->failed) memset(identity->tls_resp, 0, sizeof identity->tls_resp);
    question->founders = codec_get_u64(in);
    codec_get_string(in, sizeof identity->sentinel, identity->sentinel);
    codec_get_string(in, sizeof identity->peer_ip, identity->peer_ip);
    question->unanswered = codec_get_u16(in);
    return true;
}

enum err join_question_decode(struct bytes bytes, struct join_question *question_out)
{
    struct codec_reader in = {.rest = bytes};
    struct join_question question = {0};
    struct members_identity *identity = &question.identity;
    codec_get_copy(&in, 16, identity->store_id);
    codec_get_copy(&in, 16, question.rejoin_store_id);
    identity->starts.count = codec_get_u64(&in);
    identity->starts.boots[0] = codec_get_u64(&in);
    question.rejoin_number = codec_get_u16(&in);
    question.replace = codec_get_u16(&in) != 0;
    codec_get_string(&in, sizeof identity->name, identity->name);
    codec_get_string(&in, sizeof identity->zone, identity->zone);
    codec_get_string(&in, sizeof identity->peer, identity->peer);
    codec_get_string(&in, sizeof identity->resp, identity->resp);
    codec_get_string(&in, sizeof identity->http, identity->http);
    if (in.failed) return ERR_CORRUPT;
    /* The remaining fields are optional. The list of earlier starts ends with a 0 or with the message. */
    uint64_t boot = codec_get_u64(&in);
    for (uint32_t i = 1; i < START_HISTORY_MAX && boot != 0; i++, boot = codec_get_u64(&in))
        identity->starts.boots[i] = boot;
    uint64_t weight = codec_get_u64(&in);
    if (boot == 0 && !in.failed) {
        if (weight > UINT16_MAX || !take_program(&in, &question)) return ERR_CORRUPT;
        identity->weight = (uint16_t)weight; /* whether it is one is decided with the rest */
    }
    *question_out = question;
    return OK;
}

size_t join_answer_encode(uint8_t *at, bool refused, const struct join_result *result)
{
    struct buffer out = buffer_fixed(at, JOIN_MESSAGE_MAX);
    ASSERT(result->peer_count <= JOIN_PEERS_MAX);
    codec_put_u16(&out, refused);
    codec_put_u16(&out, result->number);
    codec_put_u32(&out, result->ranges);
    codec_put_u32(&out, result->replicas);
    codec_put_bytes(&out, bytes_of(result->cluster_id, 16));
    codec_put_string(&out, result->name, sizeof result->name);
    codec_put_string(&out, result->detail, sizeof result->detail);
    codec_put_u8(&out, (uint8_t)result->peer_count);
    for (uint32_t i = 0; i < result->peer_count; i++) {
        codec_put_u16(&out, result->peers[i].number);
        codec_put_string(&out, result->peers[i].address, sizeof result->peers[i].address);
    }
    codec_put_bytes(&out, bytes_of(result->store_id, 16));
    codec_put_u16(&out, result->level);
    if (result->later) codec_put_u8(&out, true);
    return out.size;
}

size_t join_echo_encode(uint8_t *at, const struct join_question *question)
{
    struct join_result result = {.later = true};
    memcpy(result.store_id, question->identity.store_id, sizeof result.store_id);
    return join_answer_encode(at, true, &result);
}

enum err join_answer_decode(struct bytes bytes, bool *refused_out, struct join_result *result_out)
{
    struct codec_reader in = {.rest = bytes};
    bool refused = codec_get_u16(&in) != 0;
    struct join_result result = {.number = codec_get_u16(&in)};
    result.ranges = codec_get_u32(&in);
    result.replicas = codec_get_u32(&in);
    codec_get_copy(&in, 16, result.cluster_id);
    codec_get_string(&in, sizeof result.name, result.name);
    codec_get_string(&in, sizeof result.detail, result.detail);
    result.peer_count = codec_get_u8(&in);
    if (result.peer_count > JOIN_PEERS_MAX) return ERR_CORRUPT;
    for (uint32_t i = 0; i < result.peer_count; i++) {
        result.peers[i].number = codec_get_u16(&in);
        codec_get_string(&in, sizeof result.peers[i].address, result.peers[i].address);
    }
    codec_get_copy(&in, 16, result.store_id);
    if (in.failed || (!refused && result.number == 0)) return ERR_CORRUPT;
    result.level = codec_get_u16(&in); /* older nodes omit it: 0 */
    result.later = refused && codec_get_u8(&in) != 0;
    *refused_out = refused;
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
    if (join_question_decode(body, &question) != OK) return;
    const struct net *net = &join->io->net;
    if (question.unanswered != 0 &&
        net->set_peer(net->ctx, ECHO_NUMBER, question.identity.peer) == OK) {
        uint8_t bytes[JOIN_MESSAGE_MAX];
        struct bytes echo = bytes_of(bytes, join_echo_encode(bytes, &question));
        message_send(net, ECHO_NUMBER, &(struct message){.type = WIRE_JOIN_REPLY, .body = echo});
    }
    if (join->founders == 0) return;
    const struct clock *clock = &join->io->clock;
    uint16_t count = seed_count(&join->request);
    uint64_t until_ns = clock->monotonic_ns(clock->ctx) + UINT64_C(2000000) * ASK_EVERY_MS * count;
    for (uint16_t i = 0; i < count; i++) {
        if (strcmp(join->request.seeds[i], question.identity.peer) == 0)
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
        if (!join->is_answered) join->ask_at_ns = join->attempts = 0;
        join->is_answered = true;
        if (result.later && result.detail[0] == '\0') continue; /* an echo */
        join->result = result;
        join->refused = refused;
        join->done = !result.later;
        if (result.later) join->put_off_ns = join->io->clock.monotonic_ns(join->io->clock.ctx);
    }
}

static void on_event(void *receiver, uint16_t number, enum net_event event)
{
    struct join *join = receiver;
    if (number < SEED_NUMBER || number >= ECHO_NUMBER) return;
    uint64_t bit = UINT64_C(1) << (number - SEED_NUMBER);
    join->connected = event == NET_PEER_UP ? join->connected | bit : join->connected & ~bit;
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
        .identity.starts = {.count = request->incarnation, .boots = {load_u64(request->store_id)}},
        .rejoin_number = request->rejoin_number,
        .replace = request->replace,
        .identity.weight = request->weight,
        .identity.program = request->release == NULL ? release_own : *request->release,
        .founders = join->founders,
        .unanswered = join->is_answered ? 0 : (uint16_t)(join->attempts % UINT16_MAX + 1),
    };
    struct members_identity *identity = &question.identity;
    memcpy(identity->store_id, request->store_id, 16);
    memcpy(question.rejoin_store_id, request->rejoin_store_id, 16);
    snprintf(identity->name, sizeof identity->name, "%s", request->name);
    snprintf(identity->zone, sizeof identity->zone, "%s", request->zone);
    snprintf(identity->peer, sizeof identity->peer, "%s", request->peer);
    snprintf(identity->resp, sizeof identity->resp, "%s", request->resp);
    snprintf(identity->http, sizeof identity->http, "%s", request->http);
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
    (void)net->set_peer(net->ctx, ECHO_NUMBER, NULL);
    if (!join->done) return ERR_NOT_FOUND;
    return join->refused ? ERR_PERMISSION : OK;
}
