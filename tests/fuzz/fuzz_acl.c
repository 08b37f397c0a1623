#include "base/check.h"
#include "modules/acl/rules/acl.h"

/* Any bytes as rules, one a line, and as a stored text. They are refused, or make a user whose text is a fixed point;
 * and it is the same user whether the rules come at once or one by one, which is through its text each time. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { RULES = 64 };

static struct acl_table table;

static struct acl_user *changed(
    const struct acl_user *older, uint32_t count, const struct bytes *rules)
{
    struct acl_change change = {.name = bytes_of_text("u"), .count = count, .rules = rules};
    struct acl_user *user = NULL;
    char error[ACL_ERROR_SIZE];
    enum err err = acl_user_change(&table, older, &change, &user, error);
    ASSERT(err == OK || strcmp(error, "These rules cannot be stored") != 0);
    return user;
}

static void try_user(const struct acl_user *user, struct bytes name)
{
    struct acl_user *again = changed(user, 0, NULL);
    ASSERT(again != NULL && bytes_equal(again->text, user->text));
    acl_user_release(again);
    for (size_t i = 0; i < user->selectors.count; i++) {
        const struct acl_selector *selector = &user->selectors.at[i];
        bool key = acl_may_use_key(selector, name, ACL_READ);
        ASSERT(key || !acl_has_all_keys(selector, ACL_READ));
        (void)acl_may_use_channel(selector, name, false);
        (void)acl_may_use_bucket(selector, name);
        (void)acl_may_run(selector, 1, &name);
    }
}

static void try_one_by_one(const struct acl_user *whole, uint32_t count, const struct bytes *rules)
{
    struct acl_user *user = changed(NULL, 0, NULL);
    for (uint32_t i = 0; user != NULL && i < count; i++) {
        /* fails only within a selector of several arguments */
        struct acl_user *newer = changed(user, 1, &rules[i]);
        ASSERT(newer != NULL || rules[i].at[0] == '(');
        acl_user_release(user);
        user = newer;
    }
    ASSERT(user == NULL || bytes_equal(user->text, whole->text));
    acl_user_release(user);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0 || size > 16384) return 0;
    if (table.count == 0) {
        acl_table_add(&table, "get", "@read @string @fast");
        acl_table_add(&table, "select", "@fast @connection");
        acl_table_add(&table, "config", "@slow");
        acl_table_add(&table, "config|get", "@admin @slow @dangerous");
    }
    struct bytes rules[RULES];
    uint32_t count = 0;
    for (struct bytes rest = bytes_of(data, size); rest.size > 0 && count < RULES;) {
        const uint8_t *end = memchr(rest.at, '\n', rest.size);
        rules[count] = bytes_of(rest.at, end != NULL ? (size_t)(end - rest.at) : rest.size);
        rest = bytes_skip(rest, rules[count++].size + (end != NULL));
    }
    struct acl_user *user = changed(NULL, count, rules), *stored;
    if (user != NULL) {
        try_user(user, rules[count - 1]);
        try_one_by_one(user, count, rules);
    }
    acl_user_release(user);
    if (acl_user_load(&table, bytes_of_text("u"), bytes_of(data, size), &stored) != OK) return 0;
    user = changed(stored, 0, NULL);
    ASSERT(user != NULL && user->selectors.count == stored->selectors.count);
    try_user(user, rules[0]);
    acl_user_release(user);
    acl_user_release(stored);
    return 0;
}
