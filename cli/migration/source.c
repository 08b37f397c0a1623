#define _GNU_SOURCE
#include "cli/migration/source.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/list.h"
#include "base/text.h"

enum { CONNECT_S = 3, TIMEOUT_MS = 10000, HURRIED_MS = 2000 };

/* Decodes %XX. False: the text is too long. */
static bool unescape(struct bytes text, char *target, size_t capacity)
{
    size_t size = 0;
    for (size_t i = 0; i < text.size && size < capacity; i++) {
        int high = text.at[i] == '%' && i + 2 < text.size ? bytes_hex_digit(text.at[i + 1]) : -1;
        int low = high >= 0 ? bytes_hex_digit(text.at[i + 2]) : -1;
        target[size++] = (char)(low >= 0 ? 16 * high + low : text.at[i]);
        i += low >= 0 ? 2 : 0;
    }
    if (size < capacity) target[size] = '\0';
    return size < capacity;
}

bool source_parse(struct source_server *server, struct bytes url)
{
    struct client_login *login = &server->login;
    const char *variable = secure_getenv("DURAMEN_SOURCE_PASSWORD");
    login->access.tls_url =
        text_take_prefix(&url, "rediss://") || text_take_prefix(&url, "valkeys://");
    if (!login->access.tls_url && !text_take_prefix(&url, "redis://") &&
        !text_take_prefix(&url, "valkey://"))
        return false;
    const uint8_t *at = memrchr(url.at, '@', url.size);
    struct bytes password = bytes_take(&url, at != NULL ? (size_t)(at - url.at) : 0), user, host;
    if (!text_cut(&password, ':', &user) &&
        variable == NULL) { /* as in redis-cli, one word is the password */
        password = user;
        user.size = 0;
    }
    if (!unescape(user, server->user, sizeof server->user) ||
        !unescape(password, login->password, sizeof login->password))
        return false;
    if (password.size == 0 && variable != NULL)
        snprintf(login->password, sizeof login->password, "%s", variable);
    url = bytes_skip(url, at != NULL);
    (void)text_cut(&url, '/', &host);
    if ((url.size > 0 && !bytes_is_word(url, "0")) ||
        remote_address(host, "6379", server->address, &login->access.tls_url) != NULL)
        return false;
    snprintf(server->url, sizeof server->url, "redis%s://%s",
        remote_encrypts(&login->access) ? "s" : "", server->address);
    return true;
}

enum client_outcome source_await(struct client_resp *resp)
{
    enum { STEP_MS = 100 };
    enum err err = ERR_AGAIN;
    int timeout_ms = CONTAINER_OF(resp->login, struct source_server, login)->is_hurried
        ? HURRIED_MS
        : TIMEOUT_MS;
    for (int waited = 0; err == ERR_AGAIN && waited < timeout_ms && !migration_interrupted;
        waited += STEP_MS)
        err = client_resp_receive(resp, STEP_MS);
    if (err == ERR_AGAIN) client_resp_fail(resp, CLIENT_UNAVAILABLE, "does not answer");
    if (err != OK) client_resp_close(resp);
    return err == OK ? source_judge(resp, text_without_end(resp->reply)) : CLIENT_UNAVAILABLE;
}

enum client_outcome source_judge(struct client_resp *resp, struct bytes reply)
{
    static const char *const passing[] = {
        "LOADING", "BUSY", "NOMASTERLINK", "MASTERDOWN", "TRYAGAIN", "ERR max number"};
    enum client_outcome outcome = CLIENT_REFUSED;
    if (!text_take_prefix(&reply, "-")) return CLIENT_DONE;
    for (size_t i = 0; i < sizeof passing / sizeof *passing; i++) {
        if (bytes_have_prefix(reply, bytes_of_text(passing[i]))) outcome = CLIENT_UNAVAILABLE;
    }
    return client_resp_fail(
        resp, outcome, "answered \"%.*s\"", reply.size < 200 ? (int)reply.size : 200, reply.at);
}

bool source_send(struct client_resp *resp, const char *before, const char *after)
{
    struct buffer request = {0};
    request_add(&request, before, NULL, after);
    bool sent = client_resp_write(resp, &request);
    buffer_deinit(&request);
    if (!sent) client_resp_close(resp);
    return sent;
}

enum client_outcome source_ask(struct client_resp *resp, const char *words)
{
    return source_send(resp, words, "") ? source_await(resp) : CLIENT_UNAVAILABLE;
}

enum client_outcome source_connect(
    const struct source_server *server, const char *address, struct client_resp *resp)
{
    struct bytes password = bytes_of_text(server->login.password),
                 user = bytes_of_text(server->user);
    struct bytes auth[] = {bytes_of_text("AUTH"), user.size > 0 ? user : password, password};
    enum client_outcome outcome = CLIENT_UNAVAILABLE;
    if (client_resp_connect(resp, &server->login, address, CONNECT_S)) {
        bool logs_in = password.size > 0 || user.size > 0;
        if (logs_in ? client_resp_send(resp, auth, user.size > 0 ? 3 : 2)
                    : source_send(resp, "PING", ""))
            outcome = source_await(resp);
        if (outcome == CLIENT_DONE) return outcome;
    }
    text_append(resp->detail, sizeof resp->detail, "; %s",
        outcome == CLIENT_REFUSED
            ? "give the right user and password: redis://USER:PASSWORD@HOST:PORT"
            : remote_encrypts(&server->login.access)
            ? "TLS to the source takes --source-ca, --source-cert and --source-key"
            : "check the source's address, and write rediss:// if it needs TLS");
    client_resp_close(resp);
    return outcome;
}

uint64_t source_number(const struct client_resp *resp, const char *field, const char *prefix)
{
    struct bytes text = client_resp_field(resp, field), digits;
    uint64_t number = 0;
    (void)text_take_prefix(&text, prefix);
    (void)text_cut(&text, ',', &digits);
    return bytes_decimal(digits, UINT64_MAX, &number) ? number : 0;
}

uint64_t source_keys(const struct client_resp *resp, uint64_t database)
{
    char field[32];
    snprintf(field, sizeof field, "db%llu", (unsigned long long)database);
    return source_number(resp, field, "keys=");
}

/* ---- replicas ---- */

/* Returns an address that the node at `asked` has named. A loopback address means that node's machine. */
static struct address address_of(const char *asked, struct bytes host, struct bytes port)
{
    struct address address;
    snprintf(address.text, sizeof address.text,
        memchr(host.at, ':', host.size) != NULL ? "[%.*s]:%.*s" : "%.*s:%.*s", (int)host.size,
        host.at, (int)port.size, port.at);
    if (operator_is_loopback(address.text) && !operator_is_loopback(asked)) {
        snprintf(address.text, sizeof address.text, "%.*s:%.*s", (int)(strrchr(asked, ':') - asked),
            asked, (int)port.size, port.at);
    }
    return address;
}

bool source_is_replica(const struct client_resp *resp)
{
    return bytes_is_word(client_resp_field(resp, "role"), "slave");
}

bool source_is_orphan(const struct client_resp *resp)
{
    return source_is_replica(resp) &&
        !bytes_is_word(client_resp_field(resp, "master_link_status"), "up");
}

struct address source_master(const struct client_resp *resp)
{
    return address_of(
        resp->node, client_resp_field(resp, "master_host"), client_resp_field(resp, "master_port"));
}

/* slave0:ip=HOST,port=PORT,... */
bool source_next_replica(const struct client_resp *resp, size_t *index, struct address *address_out)
{
    struct bytes host, port;
    do {
        char field[32];
        snprintf(field, sizeof field, "slave%zu", (*index)++);
        struct bytes rest = client_resp_field(resp, field);
        if (!text_take_prefix(&rest, "ip=") || !text_cut(&rest, ',', &host) ||
            !text_take_prefix(&rest, "port=") || !text_cut(&rest, ',', &port))
            return false;
    } while (bytes_is_word(port, "0"));
    *address_out = address_of(resp->node, host, port);
    return true;
}

bool source_list_replicas(const struct client_resp *resp, struct key_set *replicas)
{
    struct address address;
    for (size_t index = 0; source_next_replica(resp, &index, &address);) {
        if (!key_set_add(replicas, 0, bytes_of_text(address.text))) return false;
    }
    return true;
}

static bool reply_has(const struct client_resp *resp, const char *text)
{
    return memmem(resp->reply.at, resp->reply.size, text, strlen(text)) != NULL;
}

/* The user may be allowed only one of the two commands. */
bool source_has_sentinel(struct client_resp *resp)
{
    if (source_ask(resp, "PUBSUB NUMSUB __sentinel__:hello") == CLIENT_DONE)
        return !reply_has(resp, "\n:0\r");
    return source_ask(resp, "CLIENT LIST TYPE pubsub") == CLIENT_DONE &&
        reply_has(resp, " name=sentinel-");
}

/* ---- Redis Cluster ---- */

/* A line of CLUSTER NODES: id host:port@bus flags master ping pong epoch link slot... */
struct cluster_node {
    struct bytes id, master;
    struct address address;
    uint64_t slots, epoch;
    bool migrates;
};

static bool next_node(struct bytes *lines, const char *asked, struct cluster_node *node)
{
    enum { ID, ADDRESS, FLAGS, MASTER, EPOCH = 6, FIRST_SLOT = 8 };
    struct bytes line, word, address;
    if (!text_line(lines, &line)) return false;
    *node = (struct cluster_node){0};
    for (int i = 0; text_next_word(&line, " ", &word); i++) {
        if (i == ID) node->id = word;
        if (i == MASTER) node->master = word;
        if (i == EPOCH) (void)bytes_decimal(word, UINT64_MAX, &node->epoch);
        if (i == ADDRESS && text_cut(&word, '@', &address)) {
            const uint8_t *colon = memrchr(address.at, ':', address.size);
            struct bytes host =
                bytes_take(&address, colon != NULL ? (size_t)(colon - address.at) : 0);
            node->address = address_of(asked, host, bytes_skip(address, colon != NULL));
        }
        if (i == FLAGS && text_take_prefix(&word, "myself"))
            snprintf(node->address.text, sizeof node->address.text, "%s", asked);
        if (i >= FIRST_SLOT && word.at[0] == '[') node->migrates = true;
        if (i >= FIRST_SLOT && word.at[0] != '[') node->slots = hash64(node->slots, word) | 1;
    }
    return true;
}

static int compare_shards(const void *one, const void *other)
{
    return memcmp(one, other, sizeof(uint64_t));
}

bool source_discover(struct client_resp *resp, struct topology *topology)
{
    enum client_outcome outcome = source_ask(resp, "CLUSTER NODES");
    return outcome != CLIENT_UNAVAILABLE &&
        source_parse_nodes(resp, outcome == CLIENT_DONE ? resp->reply : bytes_of("", 0), topology);
}

bool source_parse_nodes(const struct client_resp *resp, struct bytes all, struct topology *topology)
{
    struct cluster_node master = {0}, node;
    topology->shards.count = 0;
    topology->migrates = false;
    for (struct bytes lines = all; next_node(&lines, resp->node, &master);) {
        topology->migrates = topology->migrates || master.migrates;
        if (master.slots == 0) continue;
        struct shard *shard = ARRAY_ADD(&topology->shards);
        if (shard == NULL) return false;
        *shard = (struct shard){.slots = master.slots,
            .master = hash64(0, master.id),
            .epoch = master.epoch,
            .nodes = {master.address},
            .node_count = 1};
        for (struct bytes others = all;
            next_node(&others, resp->node, &node) && shard->node_count < SHARD_NODES_MAX;) {
            if (bytes_equal(node.master, master.id))
                shard->nodes[shard->node_count++] = node.address;
        }
    }
    if (topology->shards.count == 0) {
        if (ARRAY_ADD(&topology->shards) == NULL) return false;
        topology->shards.at[0] = (struct shard){.node_count = 1};
        memcpy(topology->shards.at[0].nodes[0].text, resp->node, sizeof resp->node);
    }
    qsort(topology->shards.at, topology->shards.count, sizeof *topology->shards.at, compare_shards);
    return true;
}
