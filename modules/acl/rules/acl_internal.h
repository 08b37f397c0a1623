#ifndef MODULES_ACL_RULES_ACL_INTERNAL_H
#define MODULES_ACL_RULES_ACL_INTERNAL_H

#include "modules/acl/rules/acl.h"

/* Why a rule is refused. */
enum acl_flaw {
    ACL_FLAW_NONE,
    ACL_FLAW_SYNTAX,
    ACL_FLAW_UNKNOWN,
    ACL_FLAW_AFTER_ALL_KEYS,
    ACL_FLAW_AFTER_ALL_CHANNELS,
    ACL_FLAW_FIRST_OF_SUBCOMMAND,
    ACL_FLAW_NO_SUCH_PASSWORD,
    ACL_FLAW_DIGEST,
    ACL_FLAW_NUMBER,
    ACL_FLAW_DATABASE,
    ACL_FLAW_LIST_FULL,
    ACL_FLAW_PASSWORDS_FULL,
    ACL_FLAW_SELECTORS_FULL,
    ACL_FLAW_MEMORY,
};

/* How rules are read. */
struct acl_reading {
    const struct acl_table *table;
    bool stored; /* the rules are a stored user's text, maybe from a later version */
    bool all_channels;
};

/* selector.c. The selector borrows the rule. After a flaw it is only good for acl_selector_deinit(). */
enum acl_flaw acl_selector_apply(
    struct acl_selector *selector, const struct acl_reading *reading, struct bytes rule);
void acl_selector_deinit(struct acl_selector *selector);
bool acl_selector_is_unrestricted(const struct acl_selector *selector);
bool acl_selector_has_newer_rules(const struct acl_selector *selector);
/* Returns whether the text has white space or a NUL, and so cannot be one word of a user's text. */
bool acl_has_blank(struct bytes text);

/* match.c */
struct acl_pattern acl_pattern_of(struct bytes text, enum acl_access access);

/* table.c. Ignores case. */
bool acl_table_find(const struct acl_table *table, struct bytes name, uint32_t *place_out);
/* Return whether Redis, Valkey or one of their modules has this command or category, and the table lacks it. Rules may
 * name it. */
bool acl_is_foreign_command(const struct acl_table *table, struct bytes name);
bool acl_is_foreign_category(struct bytes name);
/* Returns whether `name` is `whole`, or one of its subcommands ("whole|..."). */
bool acl_name_is_within(struct bytes name, struct bytes whole);

/* describe.c: appends the user's text. */
void acl_describe(const struct acl_user *user, struct buffer *out);

#endif
