#include "modules/acl/denials.h"

#include <stdlib.h>

#include "cluster/node/level.h"
#include "modules/acl/rights.h"

/* As in Redis, only the newest entries are looked at for one that is alike. */
enum { ALIKE_WITHIN_MS = 60000, ALIKE_AMONG = 10 };
/* A script may be refused any number of times. Entries beyond this size are only on the node that runs it. */
enum { REPLY_ENTRIES_BYTES_MAX = 64 << 10 };

static void drop(struct denial_entry *entry)
{
    list_remove(&entry->link);
    buffer_deinit(&entry->client_info);
    free(entry);
}

void denials_trim(struct denials *denials, uint64_t most)
{
    while (denials->entries.count > most) {
        /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): drop() unlinks the entry before it frees it */
        drop(CONTAINER_OF(denials->entries.last, struct denial_entry, link));
    }
}

const char *denial_reason_name(enum denial_reason reason)
{
    static const char *const names[DENIAL_REASONS] = {
        "auth", "command", "key", "channel", "bucket", "database"};
    return names[reason];
}

static struct bytes cut(struct bytes text)
{
    return bytes_of(text.at, text.size < DENIAL_TEXT_MAX ? text.size : DENIAL_TEXT_MAX);
}

static struct denial_entry *find_alike(
    struct denials *denials, const struct denial *denial, int64_t now_ms)
{
    uint32_t looked = 0;
    LIST_EACH (&denials->entries, struct denial_entry, link, entry) {
        if (++looked > ALIKE_AMONG) break;
        if (entry->reason == denial->reason && strcmp(entry->context, denial->context) == 0 &&
            now_ms - entry->last_ms <= ALIKE_WITHIN_MS &&
            bytes_equal(entry->object, cut(denial->object)) &&
            bytes_equal(entry->user, cut(denial->user)))
            return entry;
    }
    return NULL;
}

static struct denial_entry *new_entry(const struct denial *denial)
{
    struct bytes object = cut(denial->object), user = cut(denial->user);
    struct denial_entry *entry = calloc(1, sizeof *entry + object.size + user.size);
    if (entry == NULL) return NULL;
    uint8_t *at = (uint8_t *)(entry + 1);
    if (object.size > 0) memcpy(at, object.at, object.size);
    if (user.size > 0) memcpy(at + object.size, user.at, user.size);
    entry->object = bytes_of(at, object.size);
    entry->user = bytes_of(at + object.size, user.size);
    entry->reason = denial->reason;
    entry->context = denial->context;
    return entry;
}

/* The same for every door. Libraries take the line apart and miss Redis' figures of times and buffers, so these are
 * there, as 0. */
static void describe_client(struct op_host *host, const struct denial *denial, struct buffer *out)
{
    const struct op_client stranger = {.address = denial->address};
    const struct op_client *client = denial->client != NULL ? denial->client : &stranger;
    const char *bucket = node_bucket_name(host->node, client->bucket);
    buffer_printf(out,
        "id=%llu addr=%s name=%s age=0 idle=0 flags=%s db=%s sub=0 psub=0 ssub=0 multi=%lld qbuf=0 "
        "qbuf-free=0 argv-mem=0 obl=0 oll=0 omem=0 tot-mem=0 user=%s",
        (unsigned long long)client->id, client->address != NULL ? client->address : "",
        client->name != NULL ? client->name : "", client->multi.is_open ? "x" : "N",
        bucket != NULL ? bucket : "0", client->multi.is_open ? (long long)client->multi.count : -1,
        client_user_name(client));
}

static void add_entry(struct op_host *host, const struct denial *denial)
{
    struct denials *denials = &host->users->denials;
    int64_t now_ms = node_now_ms(host->node);
    struct denial_entry *entry = find_alike(denials, denial, now_ms);
    if (entry != NULL) {
        list_remove(&entry->link);
    } else {
        entry = new_entry(denial);
        if (entry == NULL) return;
        entry->id = denials->next_id++;
        entry->first_ms = now_ms;
    }
    list_prepend(&denials->entries, &entry->link);
    entry->count++;
    entry->last_ms = now_ms;
    buffer_reset(&entry->client_info, SIZE_MAX);
    describe_client(host, denial, &entry->client_info);
    denials_trim(denials, (uint64_t)denials->most);
}

static void send_with_reply(struct op_host *host, const struct denial *denial)
{
    bool is_remote = denial->client != NULL && denial->client->door == NULL;
    if (!is_remote || host->depth == 0 || node_level(host->node) < LEVEL_REPLY_NOTES ||
        host->denials.size >= REPLY_ENTRIES_BYTES_MAX)
        return;
    codec_put_u8(&host->denials, (uint8_t)denial->reason);
    codec_put_text(&host->denials, cut(denial->object));
    if (host->denials.failed) buffer_deinit(&host->denials);
}

void denials_note(struct op_host *host, const struct denial *denial)
{
    host->users->denials.counts[denial->reason]++;
    add_entry(host, denial);
    send_with_reply(host, denial);
}

void denials_note_refusal(const struct op_client *client, const struct refusal *refusal)
{
    static const enum denial_reason reasons[] = {[LACKS_COMMAND] = DENIED_COMMAND,
        [LACKS_DATABASE] = DENIED_DATABASE,
        [LACKS_BUCKET] = DENIED_BUCKET,
        [LACKS_KEY] = DENIED_KEY,
        [LACKS_ALL_KEYS] = DENIED_KEY,
        [LACKS_KEYS_OF_PATTERN] = DENIED_KEY,
        [LACKS_CHANNEL] = DENIED_CHANNEL};
    static const char *const contexts[] = {
        [REFUSED_ALONE] = "toplevel", [REFUSED_IN_MULTI] = "multi", [REFUSED_IN_SCRIPT] = "lua"};
    struct denial denial = {.reason = reasons[refusal->lack],
        .context = contexts[refusal->context],
        .object = refusal->lack == LACKS_KEYS_OF_PATTERN ? bytes_of_text("*") : refusal->object,
        .user = bytes_of_text(client_user_name(client)),
        .client = client};
    denials_note(client->host, &denial);
}

void denials_receive(void *ctx, const struct op_client *client, struct bytes entries)
{
    struct codec_reader reader = {.rest = entries};
    struct denial denial = {
        .context = "lua", .user = bytes_of_text(client_user_name(client)), .client = client};
    (void)ctx;
    while (reader.rest.size > 0) {
        uint8_t reason = codec_get_u8(&reader);
        denial.object = codec_get_text(&reader);
        if (reader.failed || reason >= DENIAL_REASONS) return;
        denial.reason = reason;
        add_entry(client->host, &denial);
    }
}
