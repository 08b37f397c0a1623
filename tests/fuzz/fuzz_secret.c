#include <stdio.h>

#include "base/check.h"
#include "base/json_writer.h"
#include "base/logger.h"
#include "cluster/net/nng.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/membership.h"
#include "exec/call/module.h"
#include "server/security/secret.h"
#include "server/security/secret_file.h"

/* Three members change their secret (server/security/secret.c); their nodes, nets and files are played here. The input
 * is a script of three bytes a step: operators ask, members restart, files cannot be written, messages come late, twice
 * or never, and are cut, changed or made up. A member's file always has what it uses. As long as no message was forged,
 * all accept the secret that any one uses. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { MEMBERS = 3, MESSAGES = 32, MESSAGE_MAX = 512, STEPS_MAX = 256 };
enum action { ROTATE, DELIVER, RESTART, FILL_DISK, SURVEY, CHANGE, CUT, MAKE_UP, ACTIONS };

struct member {
    struct server server;
    char path[2]; /* its index */
    uint8_t file[SECRETS_TEXT_MAX];
    size_t file_size;
    bool disk_full;
    struct secret used, other; /* by its net */
};

struct message {
    uint16_t from, to;
    size_t size;
    uint8_t at[MESSAGE_MAX];
};

static struct member members[MEMBERS];
static struct message messages[MESSAGES]; /* the last ones */
static size_t sent;
static uint64_t now_ns;

/* ---- what is played ---- */

uint16_t node_number(const struct node *node)
{
    return (uint16_t)((const struct member *)(const void *)node - members + 1);
}

uint16_t node_level(const struct node *node)
{
    (void)node;
    return LEVEL_USERS;
}

uint16_t node_joined(const struct node *node)
{
    (void)node;
    return MEMBERS;
}

const char *node_member_name(const struct node *node, uint16_t number)
{
    (void)node;
    return members[number - 1].path;
}

uint32_t node_members(const struct node *node, struct node_member *out, uint32_t max)
{
    (void)node;
    for (uint32_t i = 0; i < MEMBERS && i < max; i++)
        out[i].number = (uint16_t)(i + 1);
    return MEMBERS;
}

void node_tell(struct node *node, uint16_t to, struct bytes head, struct bytes body)
{
    struct message *message = &messages[sent++ % MESSAGES];
    *message = (struct message){node_number(node), to, head.size + body.size, {0}};
    ASSERT(message->size <= MESSAGE_MAX && to != message->from);
    memcpy(message->at, head.at, head.size);
    if (body.size > 0) memcpy(message->at + head.size, body.at, body.size);
}

void net_nng_set_secrets(struct net *net, struct bytes used, struct bytes other)
{
    struct member *member = net->ctx;
    ASSERT(secret_set(&member->used, used));
    if (!secret_set(&member->other, other)) member->other.fingerprint = 0;
}

void net_nng_require_ephemeral(struct net *net)
{
    (void)net;
}

struct net_nng_protection net_nng_protection(const struct net *net, uint16_t node)
{
    (void)net, (void)node;
    return (struct net_nng_protection){0};
}

bool net_nng_is_settled(const struct net *net)
{
    (void)net;
    return true;
}

bool secret_file_read(const char *path, struct secrets *out, char why[SECRET_WHY_SIZE])
{
    const struct member *member = &members[path[0] - '0'];
    why[0] = '\0';
    return secrets_parse(bytes_of(member->file, member->file_size), out) == NULL;
}

bool secret_file_write(
    const char *path, const struct secrets *secrets, bool replace, char why[SECRET_WHY_SIZE])
{
    struct member *member = &members[path[0] - '0'];
    ASSERT(replace);
    if (member->disk_full) {
        snprintf(why, SECRET_WHY_SIZE, "cannot be written");
    } else {
        member->file_size = secrets_format(secrets, member->file);
    }
    return !member->disk_full;
}

bool secret_file_is_writable(const char *path)
{
    (void)path;
    return true;
}

bool secret_file_is_pipe(const char *path)
{
    (void)path;
    return false;
}

/* ---- the script ---- */

static struct secrets *file_of(const struct member *member)
{
    char why[SECRET_WHY_SIZE];
    struct secrets *secrets = secrets_new();
    ASSERT(secrets != NULL && secret_file_read(member->path, secrets, why));
    return secrets;
}

static void start(struct member *member)
{
    struct secrets *secrets = file_of(member);
    secret_close(&member->server);
    net_nng_set_secrets(
        &member->server.io.net, secret_bytes(&secrets->used), secret_bytes(&secrets->other));
    ASSERT(secret_open(&member->server, secrets));
}

static void deliver(struct message message)
{
    if (message.to == 0) return;
    /* at the end of its memory, so that a read beyond it is seen */
    uint8_t room[MESSAGE_MAX], *at = room + sizeof room - message.size;
    memcpy(at, message.at, message.size);
    struct op_host host = {.ctx = &members[message.to - 1].server};
    secret_module.message(&host, message.from, bytes_of(at, message.size));
}

static void deliver_since(size_t first)
{
    for (; first < sent; first++)
        deliver(messages[first % MESSAGES]);
}

/* `wish`: a bit for orders that arrive at once, then the last step; the upper half names the new secret. */
static void rotate(struct server *server, uint8_t wish)
{
    static const enum rotation_step ends[] = {
        ROTATION_DROP, ROTATION_DROP, ROTATION_WAIT, ROTATION_ACCEPT};
    struct secret given;
    struct rotation_order order;
    char text[32], why[512];
    size_t first = sent;
    (void)secret_survey(server, now_ns);
    deliver_since(first);
    snprintf(text, sizeof text, "the secret number %d", wish >> 4);
    ASSERT(secret_set(&given, bytes_of_text(text)));
    struct secret_wish asked = {.given = &given, .until = ends[wish >> 1 & 3]};
    first = sent;
    if (secret_step(server, now_ns, &asked, &order, why, sizeof why))
        ASSERT(order.step >= ROTATION_ACCEPT && order.step <= ROTATION_DONE);
    if ((wish & 1) != 0) deliver_since(first);
}

static void survey(struct server *server)
{
    struct buffer shown = {0};
    struct json_writer json = json_begin_document(&shown);
    secret_show(server, 1, &json);
    buffer_deinit(&shown);
    (void)secret_survey(server, now_ns);
}

/* Takes its bytes off the script. */
static void take_step(struct bytes *script)
{
    uint8_t which = script->at[1], value = script->at[2];
    enum action action = script->at[0] % ACTIONS;
    struct member *member = &members[which % MEMBERS];
    struct message message = messages[(sent - 1 - which) % MESSAGES];
    size_t place = script->at[0] / ACTIONS;
    *script = bytes_skip(*script, 3);
    if (action == ROTATE) rotate(&member->server, value);
    if (action == RESTART) start(member);
    if (action == FILL_DISK) member->disk_full = !member->disk_full;
    if (action == SURVEY) survey(&member->server);
    if (action == CHANGE) message.at[place] ^= value;
    if (action == CUT && value < message.size) message.size = value;
    if (action == MAKE_UP) {
        message.size = value < script->size ? value : script->size;
        memcpy(message.at, script->at, message.size);
        *script = bytes_skip(*script, message.size);
    }
    if (action == DELIVER || action >= CHANGE) deliver(message);
}

static void check_members(bool forged)
{
    static struct secrets file;
    char why[SECRET_WHY_SIZE];
    for (const struct member *one = members; one < members + MEMBERS; one++) {
        ASSERT(secret_file_read(one->path, &file, why));
        ASSERT(file.used.fingerprint == one->used.fingerprint &&
            file.other.fingerprint == one->other.fingerprint);
        for (const struct member *other = members; other < members + MEMBERS && !forged; other++) {
            ASSERT(one->used.fingerprint == other->used.fingerprint ||
                one->used.fingerprint == other->other.fingerprint);
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char first[] = "the secret of the beginning";
    logger_setup(LOG_NONE, false);
    memset(messages, 0, sizeof messages);
    sent = now_ns = 0;
    for (int i = 0; i < MEMBERS; i++) {
        struct member *member = &members[i];
        member->path[0] = (char)('0' + i);
        member->disk_full = false;
        member->file_size = sizeof first - 1;
        memcpy(member->file, first, member->file_size);
        member->server.config.cluster_secret_file = member->path;
        member->server.node = (struct node *)(void *)member;
        member->server.io.net.ctx = member;
        start(member);
    }
    bool forged = false;
    struct bytes script = bytes_of(data, size);
    for (int step = 0; step < STEPS_MAX && script.size >= 3; step++) {
        now_ns += UINT64_C(1000000000);
        for (int i = 0; i < MEMBERS; i++)
            members[i].server.now_ns = now_ns;
        forged |= script.at[0] % ACTIONS >= CHANGE;
        take_step(&script);
        check_members(forged);
    }
    for (int i = 0; i < MEMBERS; i++)
        secret_close(&members[i].server);
    return 0;
}
