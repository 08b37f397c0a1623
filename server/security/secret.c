#include "server/security/secret.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/json_writer.h"
#include "base/logger.h"
#include "base/text.h"
#include "cluster/net/nng.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/membership.h"
#include "exec/call/module.h"
#include "server/security/secret_file.h"

/* The file comes first: what a node accepts, uses and tells others is what it would have after a restart.
 *
 * Any message may be lost. Nothing here repeats an order; the operator's command asks for the next step until there is
 * none, and gets the same one again if a member has not taken it. */

enum { ASK_AGAIN_MS = 100 };

/* The second byte. docs/formats/wire.md has the rest. */
enum kind { KIND_QUESTION = 1, KIND_ANSWER, KIND_ORDER, KIND_GIVE };
enum { HEAD_SIZE = 12, ANSWER_MAX = 18 + SECRET_WHY_SIZE };
enum { FLAG_CHOSEN = 1, FLAG_SETTLED = 2, FLAG_WRITABLE = 4 };

struct answer_of {
    uint16_t number;
    uint64_t asked_ns; /* when the question was put; 0: there is no answer */
    struct rotation_member has;
    bool writable;
    char trouble[SECRET_WHY_SIZE];
};

struct secret_state {
    struct secrets *secrets;
    char trouble[SECRET_WHY_SIZE]; /* why the file did not take the last order */
    uint64_t asked_ns;
    uint16_t joined; /* node_joined() as of the last question */
    size_t count; /* of the members then */
    struct answer_of *answers;
};

static const char *path_of(const struct server *server)
{
    return server->config.cluster_secret_file;
}

static const char *other_word(enum secrets_stage stage)
{
    return stage == SECRETS_NEW ? "new" : "old";
}

bool secret_open(struct server *server, struct secrets *secrets)
{
    server->secret = calloc(1, sizeof *server->secret);
    if (server->secret == NULL) {
        secrets_free(secrets);
        return false;
    }
    server->secret->secrets = secrets;
    return true;
}

void secret_close(struct server *server)
{
    if (server->secret == NULL) return;
    secrets_free(server->secret->secrets);
    free(server->secret->answers);
    free(server->secret);
    server->secret = NULL;
}

void secret_tick(struct server *server)
{
    if (server->secret != NULL && node_level(server->node) >= LEVEL_USERS)
        net_nng_require_ephemeral(&server->io.net);
}

/* ---- changes here ---- */

static bool are_same(const struct secrets *one, const struct secrets *other)
{
    return one->stage == other->stage && one->used.fingerprint == other->used.fingerprint &&
        one->other.fingerprint == other->other.fingerprint;
}

static bool accepts(const struct secrets *secrets, const struct secret *secret)
{
    return secret->size > 0 &&
        (secret->fingerprint == secrets->used.fingerprint ||
            secret->fingerprint == secrets->other.fingerprint);
}

/* Takes over what the file has now. */
static void take(struct server *server, struct secrets *secrets)
{
    struct secret_state *state = server->secret;
    char used[SECRET_NAME_SIZE], other[SECRET_NAME_SIZE];
    secrets_free(state->secrets);
    state->secrets = secrets;
    state->trouble[0] = '\0';
    net_nng_set_secrets(&server->io.net, secret_bytes(&secrets->used), secrets_second(secrets));
    log_info("the cluster's secret has changed here", "uses=%s %s=%s",
        secret_name(secrets->used.fingerprint, used), other_word(secrets->stage),
        secrets->stage == SECRETS_ONE ? "none" : secret_name(secrets->other.fingerprint, other));
}

bool secret_reload(struct server *server, struct buffer *said)
{
    if (server->secret == NULL) return true;
    if (secret_file_is_pipe(path_of(server))) {
        buffer_printf(said, "the secret came through a pipe, and stays as it is");
        return true;
    }
    const struct secrets *before = server->secret->secrets;
    char why[SECRET_WHY_SIZE] = "cannot be read: out of memory";
    struct secrets *secrets = secrets_new();
    bool read = secrets != NULL && secret_file_read(path_of(server), secrets, why);
    if (!read) {
        buffer_printf(said, "the secret stays as it was: %s %s", path_of(server), why);
    } else if (are_same(before, secrets)) {
        buffer_printf(said, "the secret is the same");
    } else {
        bool shared = accepts(secrets, &before->used) || accepts(secrets, &before->other);
        buffer_printf(said, "the secret was read again%s",
            shared ? "" : ", and members that have only the former one are cut off from this node");
        take(server, secrets);
        return true;
    }
    secrets_free(secrets);
    return read;
}

/* False: it was to be done, and could not; state->trouble says why. */
static bool follow(
    struct server *server, const struct rotation_order *order, const struct secret *fresh)
{
    struct secret_state *state = server->secret;
    struct secrets *next = secrets_new();
    if (next == NULL) {
        return text_refuse(
            state->trouble, sizeof state->trouble, "cannot be written: out of memory");
    }
    *next = *state->secrets;
    bool changed = rotation_follow(next, order, fresh);
    if (changed && secret_file_write(path_of(server), next, true, state->trouble)) {
        take(server, next);
        return true;
    }
    secrets_free(next);
    if (changed) {
        log_warn("the secret stays as it is", "cluster-secret-file=%s why=\"%s\"", path_of(server),
            state->trouble);
    }
    return !changed;
}

/* ---- between members ---- */

static void tell(struct server *server, uint16_t to, enum kind kind, unsigned step, unsigned flags,
    uint64_t number, struct bytes body)
{
    struct buffer head = BUFFER_ON_STACK(HEAD_SIZE);
    codec_put_u8(&head, SECRET_WORD);
    codec_put_u8(&head, (uint8_t)kind);
    codec_put_u8(&head, (uint8_t)step);
    codec_put_u8(&head, (uint8_t)flags);
    codec_put_u64(&head, number);
    node_tell(server->node, to, buffer_view(&head), body);
}

static bool has_the_new(const struct rotation_member *member, uint64_t to)
{
    return member->stage != SECRETS_ONE &&
        to == (member->stage == SECRETS_NEW ? member->other : member->used);
}

static struct rotation_member own_secrets(const struct server *server)
{
    const struct secrets *secrets = server->secret->secrets;
    return (struct rotation_member){.stage = secrets->stage,
        .used = secrets->used.fingerprint,
        .other = secrets->other.fingerprint,
        .settled = net_nng_is_settled(&server->io.net)};
}

static void send_order(struct server *server, uint16_t to, const struct rotation_order *order)
{
    const struct secrets *secrets = server->secret->secrets;
    uint8_t wrapped[SECRET_WRAPPED_MAX];
    size_t size = 0;
    if (order->step == ROTATION_ACCEPT) {
        struct rotation_member own = own_secrets(server);
        if (!has_the_new(&own, order->to)) return;
        size = secrets->stage == SECRETS_NEW
            ? secret_wrap(&secrets->other, &secrets->used, wrapped)
            : secret_wrap(&secrets->used, &secrets->other, wrapped);
    }
    tell(server, to, KIND_ORDER, order->step, order->chosen ? FLAG_CHOSEN : 0, order->to,
        bytes_of(wrapped, size));
}

static void on_order(struct server *server, const struct rotation_order *order, struct bytes body)
{
    if (order->step != ROTATION_ACCEPT) {
        (void)follow(server, order, NULL); /* the next answer tells of it */
        return;
    }
    struct secrets *room = secrets_new();
    if (room != NULL && secret_unwrap(body, &server->secret->secrets->used, &room->used))
        (void)follow(server, order, &room->used);
    secrets_free(room);
}

static void on_question(struct server *server, uint16_t from, uint64_t asked_ns)
{
    struct buffer body = BUFFER_ON_STACK(ANSWER_MAX);
    struct rotation_member own = own_secrets(server);
    unsigned flags = (own.settled ? FLAG_SETTLED : 0u) |
        (secret_file_is_writable(path_of(server)) ? FLAG_WRITABLE : 0u);
    codec_put_u64(&body, own.used);
    codec_put_u64(&body, own.other);
    codec_put_u16(&body, node_joined(server->node));
    codec_put_bytes(&body, bytes_of_text(server->secret->trouble));
    tell(server, from, KIND_ANSWER, own.stage, flags, asked_ns, buffer_view(&body));
}

static struct answer_of *find_answer(const struct secret_state *state, uint16_t number)
{
    for (size_t i = 0; i < state->count; i++) {
        if (state->answers[i].number == number) return &state->answers[i];
    }
    return NULL;
}

static void on_answer(struct server *server, uint16_t from, uint8_t stage, uint8_t flags,
    uint64_t asked_ns, struct codec_reader *in)
{
    struct answer_of *answer = find_answer(server->secret, from);
    uint64_t used = codec_get_u64(in), other = codec_get_u64(in);
    uint16_t joined = codec_get_u16(in);
    if (answer == NULL || in->failed || stage < SECRETS_ONE || stage > SECRETS_OLD) return;
    if (asked_ns < answer->asked_ns || asked_ns > server->secret->asked_ns) return;
    /* it knows of a member that was not asked, and would be left behind: the table here has to catch up first */
    if (joined > server->secret->joined) return;
    answer->asked_ns = asked_ns;
    answer->has = (struct rotation_member){
        .stage = stage, .used = used, .other = other, .settled = (flags & FLAG_SETTLED) != 0};
    answer->writable = (flags & FLAG_WRITABLE) != 0;
    text_copy(answer->trouble, sizeof answer->trouble, in->rest);
}

static void secret_told(struct op_host *host, uint16_t from, struct bytes message)
{
    struct server *server = host->ctx;
    struct codec_reader in = {.rest = message};
    (void)codec_get_u8(&in); /* SECRET_WORD */
    uint8_t kind = codec_get_u8(&in), step = codec_get_u8(&in), flags = codec_get_u8(&in);
    uint64_t number = codec_get_u64(&in);
    if (in.failed || server->secret == NULL) return;
    struct rotation_order order = {
        .step = step, .to = number, .chosen = (flags & FLAG_CHOSEN) != 0};
    if (kind == KIND_QUESTION) on_question(server, from, number);
    if (kind == KIND_ANSWER) on_answer(server, from, step, flags, number, &in);
    if (kind == KIND_ORDER) on_order(server, &order, in.rest);
    if (kind == KIND_GIVE && order.step == ROTATION_ACCEPT) send_order(server, from, &order);
}

struct module secret_module = {
    .message = secret_told, .message_first = SECRET_WORD, .message_last = SECRET_WORD};

/* ---- what all members have ---- */

const char *secret_hindrance(const struct server *server)
{
    if (server->secret == NULL) {
        return "this node has no cluster secret in use; to give the nodes one, stop all of them "
               "and set cluster-secret-file";
    }
    if (node_level(server->node) < LEVEL_USERS) {
        return "the cluster is between versions, or this node has just started; try again when all "
               "members run Duramen 0.6.0 or later";
    }
    return NULL;
}

/* Makes the list that of all members, those who are leaving too, with the answers that there are. False: no memory. */
static bool list_members(struct server *server)
{
    struct secret_state *state = server->secret;
    uint32_t most = node_members(server->node, NULL, 0) + 1; /* its own may not be listed yet */
    struct node_member *members = calloc(most, sizeof *members);
    struct answer_of *answers = calloc(most, sizeof *answers);
    if (members == NULL || answers == NULL) {
        free(members);
        free(answers);
        return false;
    }
    size_t count = 0;
    uint32_t all = node_members(server->node, members, most);
    for (uint32_t i = 0; i < all && i < most; i++) {
        const struct answer_of *known = find_answer(state, members[i].number);
        answers[count++] = known != NULL ? *known : (struct answer_of){.number = members[i].number};
    }
    free(members);
    free(state->answers);
    state->answers = answers;
    state->count = count;
    state->joined = node_joined(server->node);
    return true;
}

static void ask_all(struct server *server)
{
    struct secret_state *state = server->secret;
    state->asked_ns = server->now_ns;
    for (size_t i = 0; i < state->count; i++) {
        struct answer_of *answer = &state->answers[i];
        if (answer->number != node_number(server->node)) {
            tell(server, answer->number, KIND_QUESTION, 0, 0, state->asked_ns, bytes_of(NULL, 0));
            continue;
        }
        answer->asked_ns = state->asked_ns;
        answer->has = own_secrets(server);
        answer->writable = secret_file_is_writable(path_of(server));
        memcpy(answer->trouble, state->trouble, sizeof answer->trouble);
    }
}

static const struct answer_of *find_silent(const struct secret_state *state, uint64_t since_ns)
{
    for (size_t i = 0; i < state->count; i++) {
        if (state->answers[i].asked_ns < since_ns) return &state->answers[i];
    }
    return NULL;
}

bool secret_survey(struct server *server, uint64_t since_ns)
{
    struct secret_state *state = server->secret;
    if (state->count > 0 && find_silent(state, since_ns) == NULL) return true;
    bool due = state->asked_ns < since_ns ||
        server->now_ns - state->asked_ns >= ASK_AGAIN_MS * UINT64_C(1000000);
    if (due && list_members(server)) ask_all(server);
    return state->count > 0 && find_silent(state, since_ns) == NULL;
}

static const char *name_of(const struct server *server, const struct answer_of *answer)
{
    const char *name = node_member_name(server->node, answer->number);
    return name == NULL ? "?" : name;
}

static void show_secrets(const struct rotation_member *has, struct json_writer *json)
{
    char name[SECRET_NAME_SIZE];
    json_put_text(json, "uses", secret_name(has->used, name));
    if (has->stage != SECRETS_ONE)
        json_put_text(json, other_word(has->stage), secret_name(has->other, name));
}

void secret_show(struct server *server, uint64_t since_ns, struct json_writer *json)
{
    const struct secret_state *state = server->secret;
    json_begin_array(json, "members");
    for (size_t i = 0; i < state->count; i++) {
        const struct answer_of *answer = &state->answers[i];
        bool away = answer->asked_ns < since_ns;
        json_begin_object(json, NULL);
        json_put_text(json, "name", name_of(server, answer));
        json_put_bool(json, "away", away);
        if (!away) {
            show_secrets(&answer->has, json);
            json_put_bool(json, "settled", answer->has.settled);
            json_put_bool(json, "writable", answer->writable);
            json_put_text(json, "trouble", answer->trouble);
        }
        json_end(json);
    }
    json_end(json);
}

void secret_status(const struct server *server, struct json_writer *json)
{
    if (server->secret == NULL) return;
    struct rotation_member own = own_secrets(server);
    json_begin_object(json, "secret");
    show_secrets(&own, json);
    json_end(json);
}

void secret_status_member(const struct server *server, uint16_t number, struct json_writer *json)
{
    static const char *const words[] = {[NET_KEYS_DOWN] = "down",
        [NET_KEYS_NONE] = "none",
        [NET_KEYS_STATIC] = "static",
        [NET_KEYS_EPHEMERAL] = "ephemeral"};
    char name[SECRET_NAME_SIZE];
    if (server->io.net.ctx == NULL || number == node_number(server->node)) return;
    struct net_nng_protection protection = net_nng_protection(&server->io.net, number);
    json_begin_object(json, "link");
    json_put_text(json, "keys", words[protection.keys]);
    if (protection.secret != 0) json_put_text(json, "secret", secret_name(protection.secret, name));
    json_end(json);
}

/* ---- the next step ---- */

/* False: `why` has a sentence. */
static bool plan(struct server *server, uint64_t since_ns, uint64_t wanted,
    struct rotation_order *order_out, char *why, size_t why_size)
{
    const struct secret_state *state = server->secret;
    const struct answer_of *silent = find_silent(state, since_ns);
    if (silent != NULL) {
        return text_refuse(why, why_size,
            "%s does not answer, and would be locked out; start it, or remove it from the cluster, "
            "and rotate again",
            name_of(server, silent));
    }
    struct rotation_member *members =
        state->count == 0 ? NULL : calloc(state->count, sizeof *members);
    if (members == NULL)
        return text_refuse(why, why_size, "the members cannot be listed now; try again");
    for (size_t i = 0; i < state->count; i++)
        members[i] = state->answers[i].has;
    *order_out = rotation_plan(members, state->count, wanted);
    free(members);
    char name[SECRET_NAME_SIZE];
    if (order_out->step == ROTATION_OTHER) {
        snprintf(why, why_size,
            "a rotation to the secret %s is under way; finish it with `duramen secret rotate`, "
            "without a file",
            secret_name(order_out->to, name));
    }
    if (order_out->step == ROTATION_MIXED) {
        snprintf(why, why_size,
            "the members have secrets of different rotations, see `duramen secret status`; give "
            "them the same file, and reload it");
    }
    return order_out->step <= ROTATION_DONE;
}

static bool can_all_write(struct server *server, uint64_t to, char *why, size_t why_size)
{
    const struct secret_state *state = server->secret;
    for (size_t i = 0; i < state->count; i++) {
        const struct answer_of *answer = &state->answers[i];
        if (answer->writable || (answer->has.stage == SECRETS_ONE && answer->has.used == to))
            continue;
        return text_refuse(why, why_size,
            "%s cannot replace its secret file; let it write the file and its directory, or change "
            "the files yourself: see `duramen secret --help`",
            name_of(server, answer));
    }
    return true;
}

/* This node is the first to accept the new secret. */
static bool begin(struct server *server, const struct secret *given, struct rotation_order *order)
{
    struct secrets *room = given == NULL ? secrets_new() : NULL;
    if (room != NULL) secret_draw(&room->used);
    const struct secret *fresh = room != NULL ? &room->used : given;
    if (fresh == NULL) return false;
    *order = (struct rotation_order){.step = ROTATION_ACCEPT, .to = fresh->fingerprint};
    bool done = follow(server, order, fresh);
    secrets_free(room);
    return done;
}

/* If this node lacks the new secret, it asks for it instead. */
static void spread(struct server *server, const struct rotation_order *order)
{
    const struct secret_state *state = server->secret;
    struct rotation_member own = own_secrets(server);
    bool lacks = order->step == ROTATION_ACCEPT && !has_the_new(&own, order->to);
    for (size_t i = 0; i < state->count; i++) {
        const struct answer_of *answer = &state->answers[i];
        if (answer->number == node_number(server->node)) continue;
        if (!lacks) {
            send_order(server, answer->number, order);
        } else if (has_the_new(&answer->has, order->to)) {
            tell(server, answer->number, KIND_GIVE, order->step, order->chosen ? FLAG_CHOSEN : 0,
                order->to, bytes_of(NULL, 0));
        }
    }
}

bool secret_step(struct server *server, uint64_t since_ns, const struct secret_wish *wish,
    struct rotation_order *order_out, char *why, size_t why_size)
{
    /* NOLINTNEXTLINE(clang-analyzer-optin.core.EnumCastOutOfRange): plan() sets the step */
    struct rotation_order order = {0};
    uint64_t wanted = wish->given != NULL ? wish->given->fingerprint : wish->to;
    if (!plan(server, since_ns, wanted, &order, why, why_size)) return false;
    if (order.step > wish->until) order.step = ROTATION_DONE;
    if (order.step != ROTATION_DONE && !can_all_write(server, order.to, why, why_size))
        return false;
    if (order.step == ROTATION_BEGIN && wish->given == NULL && wanted != 0)
        return text_refuse(why, why_size, "another client has changed the secret meanwhile");
    bool here = order.step == ROTATION_USE || order.step == ROTATION_DROP;
    if ((order.step == ROTATION_BEGIN && !begin(server, wish->given, &order)) ||
        (here && !follow(server, &order, NULL)))
        return text_refuse(why, why_size, "%s %s", path_of(server), server->secret->trouble);
    if (here || order.step == ROTATION_ACCEPT) spread(server, &order);
    *order_out = order;
    return true;
}
