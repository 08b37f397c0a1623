#ifndef MODULES_ACL_RULES_ACL_H
#define MODULES_ACL_RULES_ACL_H

#include "base/array.h"
#include "base/buffer.h"
#include "base/registry.h"

/* Users and what they may do, in the rules of Redis 7 (docs/USERS.md). Pure; for one thread.
 *
 * A user never changes: rules make a new one from an older one. All of it is in its `text`, which is what is stored and
 * what ACL LIST shows. The text names commands and categories in the order in which they were given, so it means the
 * same to a program that has more commands.
 *
 * Permissions are in selectors: the first holds the rules outside parentheses. A request is allowed if ONE selector
 * allows all of it: the command, the bucket, each key and each channel. */

#define ACL_ONE_MORE(...) +1 /* NOLINT(bugprone-macro-parentheses): a term of a sum */

enum {
    ACL_COMMANDS_MAX = 512, /* rows of a table */
    ACL_NAME_MAX = 256,
    ACL_RULES_MAX = 4096, /* in one change */
    ACL_TEXT_MAX = 256 << 10, /* of a user, and of the rules of one change */
    ACL_PASSWORDS_MAX = 64,
    ACL_SELECTORS_MAX = 64, /* beside the first */
    ACL_LIST_MAX = 1024, /* in a selector: patterns of one kind; rules about commands */
    ACL_DIGEST_SIZE = 32,
    ACL_ERROR_SIZE = 384,
    ACL_CATEGORIES = 22 REGISTRY_VALUE_TYPES(REGISTRY_NOTHING, ACL_ONE_MORE),
};

/* The commands that rules can name. A command is identified by its index (*place*) here. */
struct acl_table {
    uint32_t count;
    struct acl_command {
        const char *name; /* lower case; "client|setname" */
        uint32_t categories; /* a bit for each */
    } at[ACL_COMMANDS_MAX];
};

/* Borrows `name` permanently. `categories` has the form "@read @string @fast". */
void acl_table_add(struct acl_table *table, const char *name, const char *categories);
/* Without the @. */
const char *acl_category_name(uint32_t category);
bool acl_category_find(struct bytes name, uint32_t *category_out);

/* What a command does with a key. ACL_ANY: it neither shows nor changes the value, as EXISTS; either permission will
 * do. */
enum acl_access { ACL_ANY = 0, ACL_READ = 1, ACL_WRITE = 2, ACL_READ_WRITE = 3 };

/* The fields of these three structs are private to modules/acl/rules. */
struct acl_pattern {
    struct bytes text;
    uint64_t probe, probe_mask; /* the last 8 of its literal bytes, or as many as there are */
    uint32_t literal_size; /* bytes before the first special one */
    uint8_t access;
    enum { ACL_EXACT, ACL_PREFIX, ACL_GLOB } form;
};

struct acl_patterns {
    uint8_t star; /* 0: `*` is not among them; else the access that it gives */
    ARRAY(struct acl_pattern) list;
};

struct acl_selector {
    uint64_t commands[ACL_COMMANDS_MAX / 64];
    struct acl_patterns keys, channels, buckets;
    bool buckets_named; /* false: all buckets are allowed */
    bool by_database; /* they were named by Valkey's db= or resetdbs, and are shown so */
    bool from_all; /* `rules` follow +@all; else -@all */
    ARRAY(struct bytes) rules;
    ARRAY(struct acl_first {
        uint32_t place;
        struct bytes argument;
    })
    firsts;
};

struct acl_digest {
    uint8_t at[ACL_DIGEST_SIZE]; /* SHA-256 */
};

struct acl_user {
    bool unrestricted; /* one selector allows everything; this says nothing of the limits below */
    bool has_newer_rules; /* release 0.7.0 would refuse its text, or misread it */
    bool enabled; /* may log in */
    bool nopass; /* with any password */
    enum { ACL_SANITIZE_UNSAID, ACL_SANITIZE, ACL_SANITIZE_SKIP } sanitize; /* only shown */
    uint32_t rate_max; /* requests a second; 0: no limit */
    uint32_t connections_max; /* 0: no limit */
    uint32_t script_ms_max; /* 0: only script-timeout limits its scripts */
    ARRAY(struct acl_selector) selectors; /* at least one */
    ARRAY(struct acl_digest) passwords;
    struct bytes name; /* a NUL follows it */
    struct bytes text; /* "on nopass ~* &* +@all"; a NUL follows it */
    uint32_t references;
};

#define ACL_DEFAULT_NAME "default"
#define ACL_DEFAULT_TEXT "on nopass ~* &* +@all"

/* The arguments of ACL SETUSER. */
struct acl_change {
    struct bytes name;
    uint32_t count;
    const struct bytes *rules;
    bool all_channels; /* a new user or selector, and `reset`, begin with all channels */
};

/* Applies the change to `older` (NULL: a new user without permissions), and returns the result with one reference.
 * ERR_INVALID, ERR_NOMEM: `error_out` has the message for the client, without "ERR". */
enum err acl_user_change(const struct acl_table *table, const struct acl_user *older,
    const struct acl_change *change, struct acl_user **user_out,
    char error_out[ACL_ERROR_SIZE]) MUST_CHECK;
/* Makes a user from its stored `text`, with one reference. Rules about commands that the table lacks are kept, and
 * allow nothing. ERR_INVALID: the text is malformed. ERR_NOMEM. */
enum err acl_user_load(const struct acl_table *table, struct bytes name, struct bytes text,
    struct acl_user **user_out) MUST_CHECK;
/* Both take NULL. The last release frees the user. */
struct acl_user *acl_user_hold(struct acl_user *user);
void acl_user_release(struct acl_user *user);

struct acl_digest acl_digest_of(struct bytes password);
/* Returns whether the user is `nopass`, or this is one of its passwords; `enabled` is ignored. The time taken does not
 * depend on how much of a password is correct. */
bool acl_password_fits(const struct acl_user *user, struct bytes password);

/* `first` is the argument after the command's name, for rules such as +select|0; NULL: there is none. */
bool acl_may_run(const struct acl_selector *selector, uint32_t place, const struct bytes *first);
bool acl_may_use_key(const struct acl_selector *selector, struct bytes key, enum acl_access access);
/* Returns whether one pattern allows all keys with the prefix. */
bool acl_may_use_prefix(
    const struct acl_selector *selector, struct bytes prefix, enum acl_access access);
/* Checks both command and key, without rules about first arguments. It tries the pattern at *hint first, which may be
 * any number, and sets *hint to the pattern that matches. */
bool acl_may_run_on_key(const struct acl_selector *selector, uint32_t place, struct bytes key,
    enum acl_access access, uint16_t *hint);
/* A pattern, as PSUBSCRIBE takes it, must be one of the selector's, letter by letter. */
bool acl_may_use_channel(const struct acl_selector *selector, struct bytes channel, bool pattern);
/* The name of a numbered bucket is its number in decimal. */
bool acl_may_use_bucket(const struct acl_selector *selector, struct bytes name);
/* False: the selector allows no key after this one, in byte order. Otherwise no such key is before *start_out, which is
 * `key` or borrowed from the selector. */
bool acl_keys_resume(const struct acl_selector *selector, struct bytes key, enum acl_access access,
    struct bytes *start_out);

/* The keys that a changefeed or a tracked client follows. */
struct acl_scope {
    const uint32_t *place; /* only selectors that allow this command count; NULL: all do */
    struct bytes bucket; /* at == NULL: any bucket */
    struct bytes prefix;
};
/* Whether `user` may read every key in the scope that `other` may read. Patterns are compared pairwise, so the result
 * may be false although several patterns together, or one with wildcards in the middle, cover the keys. */
bool acl_reads_all_of(
    const struct acl_user *user, const struct acl_user *other, const struct acl_scope *scope);

static inline bool acl_has_all_keys(const struct acl_selector *selector, enum acl_access access)
{
    return selector->keys.star != 0 && (selector->keys.star & access) == access;
}
static inline bool acl_has_all_channels(const struct acl_selector *selector)
{
    return selector->channels.star != 0;
}
static inline bool acl_has_all_buckets(const struct acl_selector *selector)
{
    return !selector->buckets_named || selector->buckets.star != 0;
}

/* Appends one part of a selector's rules, as ACL GETUSER shows it: maybe nothing. Sets `out->failed`. */
enum acl_part { ACL_PART_KEYS, ACL_PART_CHANNELS, ACL_PART_BUCKETS, ACL_PART_COMMANDS };
void acl_describe_part(const struct acl_selector *selector, enum acl_part part, struct buffer *out);

#endif
