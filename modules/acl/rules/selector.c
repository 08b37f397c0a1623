#include "modules/acl/rules/acl_internal.h"

#include <stdlib.h>

#include "base/text.h"

/* The rules that a selector takes. One about commands changes the bitmap, and is also kept as it was said. It takes the
 * place of the earlier ones that it overrules whatever the table holds, so the list does not grow with repetition. */

bool acl_has_blank(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        uint8_t byte = text.at[i];
        if (byte == 0 || byte == ' ' || (byte >= '\t' && byte <= '\r')) return true;
    }
    return false;
}

static void clear_patterns(struct acl_patterns *patterns)
{
    patterns->star = 0;
    patterns->list.count = 0;
}

/* A star that gives every access stands alone. */
static enum acl_flaw add_pattern(
    struct acl_patterns *patterns, struct bytes text, enum acl_access access)
{
    if (acl_has_blank(text)) return ACL_FLAW_SYNTAX;
    if (bytes_is_word(text, "*")) {
        access = patterns->star |= (uint8_t)access;
        if (access == ACL_READ_WRITE) patterns->list.count = 0;
    }
    for (size_t i = 0; i < patterns->list.count; i++) {
        if (!bytes_equal(patterns->list.at[i].text, text)) continue;
        patterns->list.at[i].access |= (uint8_t)access;
        return ACL_FLAW_NONE;
    }
    if (patterns->list.count == ACL_LIST_MAX) return ACL_FLAW_LIST_FULL;
    struct acl_pattern *pattern = ARRAY_ADD(&patterns->list);
    if (pattern == NULL) return ACL_FLAW_MEMORY;
    *pattern = acl_pattern_of(text, access);
    return ACL_FLAW_NONE;
}

static enum acl_flaw add_star(struct acl_patterns *patterns)
{
    return add_pattern(patterns, bytes_of_text("*"), ACL_READ_WRITE);
}

/* ~PATTERN, or %R~PATTERN and the like */
static enum acl_flaw add_keys(struct acl_selector *selector, struct bytes rule)
{
    if (selector->keys.star == ACL_READ_WRITE) return ACL_FLAW_AFTER_ALL_KEYS;
    unsigned access = ACL_READ_WRITE;
    if (text_take_prefix(&rule, "%")) {
        for (access = 0;;) {
            if (!(access & ACL_READ) && text_take_prefix(&rule, "r")) {
                access |= ACL_READ;
            } else if (!(access & ACL_WRITE) && text_take_prefix(&rule, "w")) {
                access |= ACL_WRITE;
            } else {
                break;
            }
        }
    }
    if (access == 0 || (rule.size > 0 && !text_take_prefix(&rule, "~"))) return ACL_FLAW_SYNTAX;
    return add_pattern(&selector->keys, rule, access);
}

static void reset_buckets(struct acl_selector *selector, bool named, bool by_database)
{
    clear_patterns(&selector->buckets);
    selector->buckets_named = named;
    selector->by_database = by_database;
}

static int compare_numbers(const void *a, const void *b)
{
    const struct acl_pattern *first = a, *second = b;
    if (first->text.size != second->text.size) return first->text.size < second->text.size ? -1 : 1;
    return bytes_compare(first->text, second->text);
}

/* db=0,1 replaces the selector's buckets. A numbered bucket's name is its number without leading zeros. */
static enum acl_flaw set_databases(struct acl_selector *selector, struct bytes list)
{
    struct acl_patterns *buckets = &selector->buckets;
    reset_buckets(selector, true, true);
    for (bool more = true; more;) {
        struct bytes digits;
        uint64_t number;
        more = text_cut(&list, ',', &digits);
        bool negative = text_take_prefix(&digits, "-");
        if (!bytes_decimal(digits, UINT64_MAX, &number)) return ACL_FLAW_SYNTAX;
        if (negative || number > INT32_MAX) return ACL_FLAW_DATABASE;
        while (digits.size > 1 && digits.at[0] == '0')
            digits = bytes_skip(digits, 1);
        enum acl_flaw flaw = add_pattern(buckets, digits, ACL_READ_WRITE);
        if (flaw != ACL_FLAW_NONE) return flaw;
    }
    qsort(buckets->list.at, buckets->list.count, sizeof *buckets->list.at, compare_numbers);
    return ACL_FLAW_NONE;
}

static void set_all_commands(struct acl_selector *selector, bool allowed)
{
    memset(selector->commands, allowed ? 0xff : 0, sizeof selector->commands);
    selector->firsts.count = 0;
}

static void set_command(struct acl_selector *selector, uint32_t place, bool allowed)
{
    uint64_t bit = UINT64_C(1) << place % 64, *word = &selector->commands[place / 64];
    *word = allowed ? *word | bit : *word & ~bit;
    size_t kept = 0;
    for (size_t i = 0; i < selector->firsts.count; i++) {
        if (selector->firsts.at[i].place != place)
            selector->firsts.at[kept++] = selector->firsts.at[i];
    }
    selector->firsts.count = kept;
}

static enum acl_flaw set_category(struct acl_selector *selector, const struct acl_reading *reading,
    struct bytes name, bool allowed)
{
    uint32_t category;
    if (!acl_category_find(name, &category)) {
        if (acl_is_foreign_category(name)) return ACL_FLAW_NONE;
        if (!reading->stored) return ACL_FLAW_UNKNOWN;
        /* a later version's: any command may be in it */
        if (!allowed) set_all_commands(selector, false);
        return ACL_FLAW_NONE;
    }
    for (uint32_t place = 0; place < reading->table->count; place++) {
        if (reading->table->at[place].categories >> category & 1)
            set_command(selector, place, allowed);
    }
    return ACL_FLAW_NONE;
}

static bool has_subcommands(const struct acl_table *table, struct bytes command)
{
    for (uint32_t place = 0; place < table->count; place++) {
        struct bytes name = bytes_of_text(table->at[place].name);
        if (name.size > command.size && acl_name_is_within(name, command)) return true;
    }
    return false;
}

/* In a text, a parenthesis behind a rule about commands ends the selector. */
static bool can_be_stored(struct bytes name)
{
    return !acl_has_blank(name) && name.at[name.size - 1] != ')';
}

/* COMMAND|ARGUMENT, of a command without subcommands */
static enum acl_flaw allow_first(
    struct acl_selector *selector, const struct acl_table *table, struct bytes name)
{
    size_t behind = name.size;
    while (behind > 0 && name.at[behind - 1] != '|')
        behind--;
    if (behind == 0) return ACL_FLAW_UNKNOWN;
    struct bytes command = bytes_of(name.at, behind - 1), argument = bytes_skip(name, behind);
    uint32_t place;
    if (!acl_table_find(table, command, &place)) return ACL_FLAW_UNKNOWN;
    if (memchr(command.at, '|', command.size) != NULL) return ACL_FLAW_FIRST_OF_SUBCOMMAND;
    if (argument.size == 0) return ACL_FLAW_SYNTAX;
    if (has_subcommands(table, command)) return ACL_FLAW_UNKNOWN;
    if (!can_be_stored(argument)) return ACL_FLAW_SYNTAX;
    for (size_t i = 0; i < selector->firsts.count; i++) {
        const struct acl_first *first = &selector->firsts.at[i];
        if (first->place == place && bytes_equal_nocase(first->argument, argument))
            return ACL_FLAW_NONE;
    }
    struct acl_first *first = ARRAY_ADD(&selector->firsts);
    if (first == NULL) return ACL_FLAW_MEMORY;
    *first = (struct acl_first){place, argument};
    return ACL_FLAW_NONE;
}

static enum acl_flaw set_named(struct acl_selector *selector, const struct acl_reading *reading,
    struct bytes name, bool allowed)
{
    const struct acl_table *table = reading->table;
    uint32_t place;
    if (acl_table_find(table, name, &place)) {
        for (place = 0; place < table->count; place++) {
            if (acl_name_is_within(bytes_of_text(table->at[place].name), name))
                set_command(selector, place, allowed);
        }
        return ACL_FLAW_NONE;
    }
    if (can_be_stored(name) && acl_is_foreign_command(table, name)) return ACL_FLAW_NONE;
    enum acl_flaw flaw = allowed ? allow_first(selector, table, name) : ACL_FLAW_UNKNOWN;
    if (flaw != ACL_FLAW_UNKNOWN || !reading->stored) return flaw;
    /* A later version's. If it is a subcommand, this one may take it for a first argument of the command. */
    struct bytes command;
    if (allowed || !text_cut(&name, '|', &command)) return ACL_FLAW_NONE;
    if (acl_table_find(table, command, &place) && !has_subcommands(table, command))
        set_command(selector, place, false);
    return ACL_FLAW_NONE;
}

/* At the head of the list, only what goes against +@all or -@all says anything. */
static bool is_news(const struct acl_selector *selector, size_t index, struct bytes rule)
{
    return index > 0 || (rule.at[0] == '+') != selector->from_all;
}

static enum acl_flaw keep_rule(struct acl_selector *selector, struct bytes rule)
{
    size_t kept = 0;
    for (size_t i = 0; i < selector->rules.count; i++) {
        struct bytes earlier = selector->rules.at[i];
        bool overruled = acl_name_is_within(bytes_skip(earlier, 1), bytes_skip(rule, 1));
        if (!overruled && is_news(selector, kept, earlier)) selector->rules.at[kept++] = earlier;
    }
    selector->rules.count = kept;
    if (!is_news(selector, kept, rule)) return ACL_FLAW_NONE;
    if (kept == ACL_LIST_MAX) return ACL_FLAW_LIST_FULL;
    if (!ARRAY_ROOM(&selector->rules, 1)) return ACL_FLAW_MEMORY;
    selector->rules.at[selector->rules.count++] = rule;
    return ACL_FLAW_NONE;
}

static enum acl_flaw apply_to_commands(
    struct acl_selector *selector, const struct acl_reading *reading, struct bytes rule)
{
    bool allowed = rule.at[0] == '+';
    struct bytes name = bytes_skip(rule, 1);
    if (bytes_is_word(name, "@all")) {
        set_all_commands(selector, allowed);
        selector->from_all = allowed;
        selector->rules.count = 0;
        return ACL_FLAW_NONE;
    }
    if (name.size == 0 || (reading->stored && name.at[name.size - 1] == ')'))
        return ACL_FLAW_UNKNOWN;
    enum acl_flaw flaw = text_take_prefix(&name, "@")
        ? set_category(selector, reading, name, allowed)
        : set_named(selector, reading, name, allowed);
    return flaw != ACL_FLAW_NONE ? flaw : keep_rule(selector, rule);
}

enum acl_flaw acl_selector_apply(
    struct acl_selector *selector, const struct acl_reading *reading, struct bytes rule)
{
    if (bytes_is_word(rule, "allcommands")) rule = bytes_of_text("+@all");
    if (bytes_is_word(rule, "nocommands")) rule = bytes_of_text("-@all");
    if (bytes_is_word(rule, "allkeys") || bytes_is_word(rule, "~*"))
        return add_star(&selector->keys);
    if (bytes_is_word(rule, "allchannels") || bytes_is_word(rule, "&*"))
        return add_star(&selector->channels);
    if (bytes_is_word(rule, "resetkeys")) {
        clear_patterns(&selector->keys);
        return ACL_FLAW_NONE;
    }
    if (bytes_is_word(rule, "resetchannels")) {
        clear_patterns(&selector->channels);
        return ACL_FLAW_NONE;
    }
    if (bytes_is_word(rule, "allbuckets") || bytes_is_word(rule, "alldbs")) {
        reset_buckets(selector, false, false);
        return ACL_FLAW_NONE;
    }
    if (bytes_is_word(rule, "resetbuckets") || bytes_is_word(rule, "resetdbs")) {
        reset_buckets(selector, true, bytes_is_word(rule, "resetdbs"));
        return ACL_FLAW_NONE;
    }
    if (text_take_prefix(&rule, "db=")) return set_databases(selector, rule);
    if (text_take_prefix(&rule, "bucket:")) {
        selector->buckets_named = true;
        selector->by_database = false;
        if (rule.size == 0) return ACL_FLAW_SYNTAX;
        return add_pattern(&selector->buckets, rule, ACL_READ_WRITE);
    }
    if (text_take_prefix(&rule, "&")) {
        if (acl_has_all_channels(selector)) return ACL_FLAW_AFTER_ALL_CHANNELS;
        return add_pattern(&selector->channels, rule, ACL_READ_WRITE);
    }
    if (rule.size == 0) return ACL_FLAW_SYNTAX;
    if (rule.at[0] == '~' || rule.at[0] == '%') return add_keys(selector, rule);
    if (rule.at[0] == '+' || rule.at[0] == '-') return apply_to_commands(selector, reading, rule);
    return ACL_FLAW_SYNTAX;
}

bool acl_selector_is_unrestricted(const struct acl_selector *selector)
{
    for (size_t i = 0; i < ACL_COMMANDS_MAX / 64; i++) {
        if (selector->commands[i] != UINT64_MAX) return false;
    }
    return acl_has_all_keys(selector, ACL_READ_WRITE) && acl_has_all_channels(selector) &&
        acl_has_all_buckets(selector);
}

/* Release 0.7.0 keeps unknown commands, but takes an unknown -@category for -@all. */
bool acl_selector_has_newer_rules(const struct acl_selector *selector)
{
    for (size_t i = 0; i < selector->rules.count; i++) {
        struct bytes rule = selector->rules.at[i];
        if (text_take_prefix(&rule, "-@") && acl_is_foreign_category(rule)) return true;
    }
    return selector->by_database;
}

void acl_selector_deinit(struct acl_selector *selector)
{
    free(selector->keys.list.at);
    free(selector->channels.list.at);
    free(selector->buckets.list.at);
    free(selector->rules.at);
    free(selector->firsts.at);
    *selector = (struct acl_selector){0};
}
