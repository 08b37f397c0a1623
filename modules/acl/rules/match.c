#include "modules/acl/rules/acl_internal.h"

#include "base/check.h"
#include "resp/glob.h"

/* What a selector allows. This runs for every key of every command of a user with patterns, and most patterns are a
 * prefix and a star. So one word of a pattern's literal beginning is compared first: the last one, because the patterns
 * of one user tend to begin alike. Only what passes is compared in full. */

enum { PROBE_SIZE = sizeof(uint64_t) };

static uint64_t first_word(struct bytes text)
{
    if (text.size >= PROBE_SIZE) return load_u64(text.at);
    uint64_t word = 0;
    for (size_t i = 0; i < text.size; i++)
        word |= (uint64_t)text.at[i] << 8 * i;
    return word;
}

static bool is_special(uint8_t byte)
{
    return byte == '*' || byte == '?' || byte == '[' || byte == '\\';
}

struct acl_pattern acl_pattern_of(struct bytes text, enum acl_access access)
{
    uint32_t size = 0;
    while (size < text.size && !is_special(text.at[size]))
        size++;
    struct acl_pattern pattern = {
        .text = text, .literal_size = size, .access = (uint8_t)access, .form = ACL_GLOB};
    if (size == text.size) pattern.form = ACL_EXACT;
    if (size + 1 == text.size && text.at[size] == '*') pattern.form = ACL_PREFIX;
    if (size >= PROBE_SIZE) {
        pattern.probe = load_u64(text.at + size - PROBE_SIZE);
        pattern.probe_mask = UINT64_MAX;
    } else {
        pattern.probe = first_word(bytes_of(text.at, size));
        pattern.probe_mask = (UINT64_C(1) << 8 * size) - 1;
    }
    return pattern;
}

static struct bytes literal_of(const struct acl_pattern *pattern)
{
    return bytes_of(pattern->text.at, pattern->literal_size);
}

/* For a name that has passed the probe. */
static bool pattern_matches(const struct acl_pattern *pattern, struct bytes name)
{
    size_t size = pattern->literal_size;
    if (size > PROBE_SIZE && memcmp(name.at, pattern->text.at, size - PROBE_SIZE) != 0)
        return false;
    if (pattern->form == ACL_PREFIX) return true;
    if (pattern->form == ACL_EXACT) return name.size == size;
    uint64_t work = 0;
    return glob_match(pattern->text, name, false, &work);
}

/* Returns the place of the first pattern that matches; their number, if none does. */
static size_t first_match(
    const struct acl_patterns *patterns, struct bytes name, enum acl_access access)
{
    uint64_t first = first_word(name);
    for (size_t i = 0; i < patterns->list.count; i++) {
        const struct acl_pattern *pattern = &patterns->list.at[i];
        size_t size = pattern->literal_size;
        if (name.size < size) continue;
        uint64_t word =
            size > PROBE_SIZE ? load_u64(name.at + size - PROBE_SIZE) : first & pattern->probe_mask;
        if (word != pattern->probe || (pattern->access & access) != access) continue;
        if (pattern_matches(pattern, name)) return i;
    }
    return patterns->list.count;
}

static bool any_matches(
    const struct acl_patterns *patterns, struct bytes name, enum acl_access access)
{
    return first_match(patterns, name, access) < patterns->list.count;
}

static bool has_place(const struct acl_selector *selector, uint32_t place)
{
    ASSERT(place < ACL_COMMANDS_MAX);
    return selector->commands[place / 64] >> place % 64 & 1;
}

bool acl_may_run(const struct acl_selector *selector, uint32_t place, const struct bytes *first)
{
    if (has_place(selector, place)) return true;
    for (size_t i = 0; first != NULL && i < selector->firsts.count; i++) {
        const struct acl_first *allowed = &selector->firsts.at[i];
        if (allowed->place == place && bytes_equal_nocase(allowed->argument, *first)) return true;
    }
    return false;
}

bool acl_may_use_key(const struct acl_selector *selector, struct bytes key, enum acl_access access)
{
    return any_matches(&selector->keys, key, access);
}

bool acl_may_run_on_key(const struct acl_selector *selector, uint32_t place, struct bytes key,
    enum acl_access access, uint16_t *hint)
{
    const struct acl_patterns *keys = &selector->keys;
    if (!has_place(selector, place)) return false;
    if (*hint < keys->list.count) {
        const struct acl_pattern *pattern = &keys->list.at[*hint];
        if (pattern->form == ACL_PREFIX && (pattern->access & access) == access &&
            bytes_have_prefix(key, literal_of(pattern)))
            return true;
    }
    *hint = (uint16_t)first_match(keys, key, access);
    return *hint < keys->list.count;
}

bool acl_keys_resume(const struct acl_selector *selector, struct bytes key, enum acl_access access,
    struct bytes *start_out)
{
    bool found = false;
    for (size_t i = 0; i < selector->keys.list.count; i++) {
        const struct acl_pattern *pattern = &selector->keys.list.at[i];
        struct bytes start = literal_of(pattern);
        if ((pattern->access & access) != access) continue;
        if (bytes_compare(start, key) <= 0) {
            if (pattern->form == ACL_EXACT || !bytes_have_prefix(key, start)) continue;
            start = key;
        }
        if (!found || bytes_compare(start, *start_out) < 0) *start_out = start;
        found = true;
    }
    return found;
}

bool acl_may_use_channel(const struct acl_selector *selector, struct bytes channel, bool pattern)
{
    if (acl_has_all_channels(selector)) return true;
    if (!pattern) return any_matches(&selector->channels, channel, ACL_ANY);
    for (size_t i = 0; i < selector->channels.list.count; i++) {
        if (bytes_equal(selector->channels.list.at[i].text, channel)) return true;
    }
    return false;
}

bool acl_may_use_bucket(const struct acl_selector *selector, struct bytes name)
{
    return acl_has_all_buckets(selector) || any_matches(&selector->buckets, name, ACL_ANY);
}

/* ---- comparing the rules of two users ---- */

/* Whether one of the patterns matches every name that has the prefix and matches `other`. The search begins at `hint`:
 * a change of rules leaves most patterns in their places. */
static bool covers(const struct acl_patterns *patterns, const struct acl_pattern *other,
    struct bytes prefix, enum acl_access access, size_t hint)
{
    struct bytes start = other->literal_size > prefix.size ? literal_of(other) : prefix;
    if (other->form == ACL_EXACT) return any_matches(patterns, other->text, access);
    for (size_t i = 0; i < patterns->list.count; i++) {
        const struct acl_pattern *pattern = &patterns->list.at[(hint + i) % patterns->list.count];
        if ((pattern->access & access) != access) continue;
        if (bytes_equal(pattern->text, other->text) ||
            (pattern->form == ACL_PREFIX && bytes_have_prefix(start, literal_of(pattern))))
            return true;
    }
    return false;
}

bool acl_may_use_prefix(
    const struct acl_selector *selector, struct bytes prefix, enum acl_access access)
{
    struct acl_pattern all = acl_pattern_of(bytes_of_text("*"), access);
    return covers(&selector->keys, &all, prefix, access, 0);
}

static bool covers_buckets(const struct acl_selector *selector, const struct acl_selector *other)
{
    if (acl_has_all_buckets(selector)) return true;
    for (size_t i = 0; i < other->buckets.list.count; i++) {
        if (!covers(&selector->buckets, &other->buckets.list.at[i], bytes_of_text(""), ACL_ANY, i))
            return false;
    }
    return !acl_has_all_buckets(other);
}

static bool counts_in(const struct acl_selector *selector, const struct acl_scope *scope)
{
    return (scope->place == NULL || has_place(selector, *scope->place)) &&
        (scope->bucket.at == NULL || acl_may_use_bucket(selector, scope->bucket));
}

static bool may_read_in(const struct acl_pattern *pattern, const struct acl_scope *scope)
{
    return (pattern->access & ACL_READ) != 0 &&
        (bytes_have_prefix(literal_of(pattern), scope->prefix) ||
            (pattern->form != ACL_EXACT && bytes_have_prefix(scope->prefix, literal_of(pattern))));
}

/* As acl_reads_all_of(), for the other user's selector with this index. */
static bool reads_all_of(const struct acl_user *user, const struct acl_selector *other,
    size_t index, const struct acl_scope *scope)
{
    const struct acl_selector *candidates[1 + ACL_SELECTORS_MAX];
    ASSERT(user->selectors.count <= 1 + ACL_SELECTORS_MAX);
    size_t count = 0;
    for (size_t i = 0; i < user->selectors.count; i++) {
        const struct acl_selector *selector =
            &user->selectors.at[(index + i) % user->selectors.count];
        if (counts_in(selector, scope) &&
            (scope->bucket.at != NULL || covers_buckets(selector, other)))
            candidates[count++] = selector;
    }
    for (size_t i = 0; i < other->keys.list.count; i++) {
        const struct acl_pattern *pattern = &other->keys.list.at[i];
        bool covered = !may_read_in(pattern, scope);
        for (size_t j = 0; j < count && !covered; j++)
            covered = covers(&candidates[j]->keys, pattern, scope->prefix, ACL_READ, i);
        if (!covered) return false;
    }
    return true;
}

bool acl_reads_all_of(
    const struct acl_user *user, const struct acl_user *other, const struct acl_scope *scope)
{
    for (size_t i = 0; i < other->selectors.count; i++) {
        const struct acl_selector *selector = &other->selectors.at[i];
        if (counts_in(selector, scope) && !reads_all_of(user, selector, i, scope)) return false;
    }
    return true;
}
