#include "modules/acl/rules/acl_internal.h"

#include "base/codec.h"

/* A user as text. It is stored, so every later version has to read what this one writes. */

static void put_patterns(struct buffer *out, const struct acl_patterns *patterns, const char *mark)
{
    for (size_t i = 0; i < patterns->list.count; i++) {
        const struct acl_pattern *pattern = &patterns->list.at[i];
        if (i > 0) buffer_puts(out, " ");
        if (pattern->access == ACL_READ) buffer_puts(out, "%R");
        if (pattern->access == ACL_WRITE) buffer_puts(out, "%W");
        buffer_puts(out, mark);
        codec_put_bytes(out, pattern->text);
    }
}

static void put_databases(struct buffer *out, const struct acl_patterns *buckets)
{
    if (buckets->list.count == 0) buffer_puts(out, "resetdbs");
    for (size_t i = 0; i < buckets->list.count; i++) {
        buffer_puts(out, i == 0 ? "db=" : ",");
        codec_put_bytes(out, buckets->list.at[i].text);
    }
}

static void put_commands(struct buffer *out, const struct acl_selector *selector)
{
    buffer_puts(out, selector->from_all ? "+@all" : "-@all");
    for (size_t i = 0; i < selector->rules.count; i++) {
        struct bytes rule = selector->rules.at[i];
        buffer_puts(out, " ");
        for (size_t k = 0; k < rule.size; k++) {
            uint8_t byte = rule.at[k] >= 'A' && rule.at[k] <= 'Z' ? rule.at[k] | 0x20 : rule.at[k];
            codec_put_u8(out, byte);
        }
    }
}

void acl_describe_part(const struct acl_selector *selector, enum acl_part part, struct buffer *out)
{
    switch (part) {
    case ACL_PART_KEYS:
        put_patterns(out, &selector->keys, "~");
        break;
    case ACL_PART_CHANNELS:
        put_patterns(out, &selector->channels, "&");
        break;
    case ACL_PART_BUCKETS:
        if (selector->by_database) {
            put_databases(out, &selector->buckets);
            break;
        }
        if (selector->buckets_named && selector->buckets.list.count == 0)
            buffer_puts(out, "resetbuckets");
        put_patterns(out, &selector->buckets, "bucket:");
        break;
    case ACL_PART_COMMANDS:
        put_commands(out, selector);
        break;
    }
}

static void put_selector(struct buffer *out, const struct acl_selector *selector)
{
    for (enum acl_part part = ACL_PART_KEYS; part < ACL_PART_COMMANDS; part++) {
        if (part == ACL_PART_CHANNELS && !acl_has_all_channels(selector))
            buffer_puts(out, "resetchannels ");
        size_t before = buffer_view(out).size;
        acl_describe_part(selector, part, out);
        if (buffer_view(out).size > before) buffer_puts(out, " ");
    }
    put_commands(out, selector);
}

void acl_describe(const struct acl_user *user, struct buffer *out)
{
    buffer_puts(out, user->enabled ? "on " : "off ");
    if (user->nopass) buffer_puts(out, "nopass ");
    if (user->sanitize == ACL_SANITIZE) buffer_puts(out, "sanitize-payload ");
    if (user->sanitize == ACL_SANITIZE_SKIP) buffer_puts(out, "skip-sanitize-payload ");
    for (size_t i = 0; i < user->passwords.count; i++) {
        char digits[2 * ACL_DIGEST_SIZE + 1];
        bytes_hex(bytes_of(user->passwords.at[i].at, ACL_DIGEST_SIZE), digits);
        buffer_printf(out, "#%s ", digits);
    }
    if (user->rate_max != 0) buffer_printf(out, "maxrate:%u ", user->rate_max);
    if (user->connections_max != 0) buffer_printf(out, "maxconnections:%u ", user->connections_max);
    if (user->script_ms_max != 0) buffer_printf(out, "maxscripttime:%u ", user->script_ms_max);
    put_selector(out, &user->selectors.at[0]);
    for (size_t i = 1; i < user->selectors.count; i++) {
        buffer_puts(out, " (");
        put_selector(out, &user->selectors.at[i]);
        buffer_puts(out, ")");
    }
}
