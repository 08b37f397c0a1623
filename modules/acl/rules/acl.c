#include "modules/acl/rules/acl_internal.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/text.h"

/* Users are made in one way only: from their text, which they own and their patterns point into. A change reads the
 * older text into a draft, applies its rules there, writes the draft's text, and loads that. So the node that made a
 * user has just what the others get from the store. */

static const char *const flaw_texts[] = {
    [ACL_FLAW_SYNTAX] = "Syntax error",
    [ACL_FLAW_UNKNOWN] = "Unknown command or category name in ACL",
    [ACL_FLAW_AFTER_ALL_KEYS] =
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does "
        "not have any effect. Try 'resetkeys' to start with an empty list of patterns",
    [ACL_FLAW_AFTER_ALL_CHANNELS] =
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and "
        "does not have any effect. Try 'resetchannels' to start with an empty list of "
        "channels",
    [ACL_FLAW_FIRST_OF_SUBCOMMAND] = "Allowing first-arg of a subcommand is not supported",
    [ACL_FLAW_NO_SUCH_PASSWORD] =
        "The password you are trying to remove from the user does not exist",
    [ACL_FLAW_DIGEST] =
        "The password hash must be exactly 64 characters and contain only lowercase "
        "hexadecimal characters",
    [ACL_FLAW_NUMBER] = "The limit must be a number from 0, which is none, to 4294967295",
    [ACL_FLAW_DATABASE] = "The provided database ID is out of range",
    [ACL_FLAW_LIST_FULL] =
        "A selector has up to 1024 patterns of a kind, and as many rules about commands",
    [ACL_FLAW_PASSWORDS_FULL] = "A user has up to 64 passwords",
    [ACL_FLAW_SELECTORS_FULL] = "A user has up to 64 selectors",
};

#define BLANKS " \t\n\v\f\r" /* as acl_has_blank() has them */

static bool opens(struct bytes rule)
{
    return rule.size > 0 && rule.at[0] == '(';
}

static bool closes(struct bytes rule)
{
    return rule.size > 0 && rule.at[rule.size - 1] == ')';
}

static void keep_selectors(struct acl_user *user, size_t count)
{
    while (user->selectors.count > count)
        acl_selector_deinit(&user->selectors.at[--user->selectors.count]);
}

static void user_deinit(struct acl_user *user)
{
    keep_selectors(user, 0);
    free(user->selectors.at);
    free(user->passwords.at);
}

static enum acl_flaw add_selector(
    struct acl_user *user, const struct acl_reading *reading, struct bytes rules)
{
    if (user->selectors.count > ACL_SELECTORS_MAX) return ACL_FLAW_SELECTORS_FULL;
    if (rules.size > 0 && memchr(rules.at, 0, rules.size) != NULL) return ACL_FLAW_SYNTAX;
    struct acl_selector *selector = ARRAY_ADD(&user->selectors);
    if (selector == NULL) return ACL_FLAW_MEMORY;
    *selector = (struct acl_selector){0};
    enum acl_flaw flaw = ACL_FLAW_NONE;
    if (reading->all_channels) flaw = acl_selector_apply(selector, reading, bytes_of_text("&*"));
    for (struct bytes rule; flaw == ACL_FLAW_NONE && text_next_word(&rules, BLANKS, &rule);)
        flaw = acl_selector_apply(selector, reading, rule);
    return flaw;
}

/* Makes it a user who may nothing. */
static enum acl_flaw begin_anew(struct acl_user *user, const struct acl_reading *reading)
{
    user->enabled = user->nopass = false;
    user->rate_max = user->connections_max = user->script_ms_max = 0;
    user->passwords.count = 0;
    keep_selectors(user, 0);
    return add_selector(user, reading, bytes_of_text(""));
}

/* >PASSWORD and #DIGEST add, <PASSWORD and !DIGEST remove */
static enum acl_flaw apply_to_passwords(struct acl_user *user, uint8_t mark, struct bytes text)
{
    struct acl_digest digest;
    if (mark == '>' || mark == '<') {
        digest = acl_digest_of(text);
    } else if (!bytes_from_hex(text, digest.at, sizeof digest.at)) {
        return ACL_FLAW_DIGEST;
    }
    size_t found = 0, count = user->passwords.count;
    while (found < count && memcmp(&user->passwords.at[found], &digest, sizeof digest) != 0)
        found++;
    if (mark == '<' || mark == '!') {
        if (found == count) return ACL_FLAW_NO_SUCH_PASSWORD;
        memmove(&user->passwords.at[found], &user->passwords.at[found + 1],
            (--user->passwords.count - found) * sizeof digest);
        return ACL_FLAW_NONE;
    }
    user->nopass = false;
    if (found < count) return ACL_FLAW_NONE;
    if (count == ACL_PASSWORDS_MAX) return ACL_FLAW_PASSWORDS_FULL;
    if (!ARRAY_ROOM(&user->passwords, 1)) return ACL_FLAW_MEMORY;
    user->passwords.at[user->passwords.count++] = digest;
    return ACL_FLAW_NONE;
}

static enum acl_flaw set_limit(struct bytes digits, uint32_t *limit_out)
{
    uint64_t value;
    if (!bytes_decimal(digits, UINT32_MAX, &value)) return ACL_FLAW_NUMBER;
    *limit_out = (uint32_t)value;
    return ACL_FLAW_NONE;
}

/* The user borrows the rule. A selector is one rule, with its parentheses. */
static enum acl_flaw apply(
    struct acl_user *user, const struct acl_reading *reading, struct bytes rule)
{
    if (rule.size == 0) return ACL_FLAW_NONE;
    uint8_t mark = rule.at[0];
    if (mark == '>' || mark == '<' || mark == '#' || mark == '!')
        return apply_to_passwords(user, mark, bytes_skip(rule, 1));
    if (opens(rule) && closes(rule))
        return add_selector(user, reading, bytes_of(rule.at + 1, rule.size - 2));
    if (text_take_prefix(&rule, "maxrate:")) return set_limit(rule, &user->rate_max);
    if (text_take_prefix(&rule, "maxconnections:")) return set_limit(rule, &user->connections_max);
    if (text_take_prefix(&rule, "maxscripttime:")) return set_limit(rule, &user->script_ms_max);
    if (bytes_is_word(rule, "on") || bytes_is_word(rule, "off")) {
        user->enabled = bytes_is_word(rule, "on");
    } else if (bytes_is_word(rule, "nopass") || bytes_is_word(rule, "resetpass")) {
        user->nopass = bytes_is_word(rule, "nopass");
        user->passwords.count = 0;
    } else if (bytes_is_word(rule, "sanitize-payload")) {
        user->sanitize = ACL_SANITIZE;
    } else if (bytes_is_word(rule, "skip-sanitize-payload")) {
        user->sanitize = ACL_SANITIZE_SKIP;
    } else if (bytes_is_word(rule, "clearselectors")) {
        keep_selectors(user, 1);
    } else if (bytes_is_word(rule, "reset")) {
        user->sanitize = ACL_SANITIZE;
        return begin_anew(user, reading);
    } else {
        return acl_selector_apply(&user->selectors.at[0], reading, rule);
    }
    return ACL_FLAW_NONE;
}

/* A pattern may end in a parenthesis, too; but in a text the last rule of a selector is about commands. */
static bool ends_stored_selector(struct bytes word)
{
    return closes(word) && (word.at[0] == '+' || word.at[0] == '-');
}

static enum err read_text(struct acl_user *user, const struct acl_table *table, struct bytes text)
{
    struct acl_reading reading = {.table = table, .stored = true};
    enum acl_flaw flaw = begin_anew(user, &reading);
    for (struct bytes rule; flaw == ACL_FLAW_NONE && text_next_word(&text, BLANKS, &rule);) {
        for (struct bytes word = rule; opens(rule) && !ends_stored_selector(word);) {
            if (!text_next_word(&text, BLANKS, &word)) return ERR_INVALID;
            rule.size = (size_t)(word.at + word.size - rule.at);
        }
        flaw = apply(user, &reading, rule);
    }
    if (flaw == ACL_FLAW_MEMORY) return ERR_NOMEM;
    return flaw == ACL_FLAW_NONE ? OK : ERR_INVALID;
}

static struct bytes copy_to(uint8_t *at, struct bytes text)
{
    if (text.size > 0) memcpy(at, text.at, text.size);
    return bytes_of(at, text.size);
}

enum err acl_user_load(
    const struct acl_table *table, struct bytes name, struct bytes text, struct acl_user **user_out)
{
    if (name.size > ACL_NAME_MAX || acl_has_blank(name) || text.size > ACL_TEXT_MAX)
        return ERR_INVALID;
    struct acl_user *user = calloc(1, sizeof *user + name.size + 1 + text.size + 1);
    if (user == NULL) return ERR_NOMEM;
    user->references = 1;
    user->name = copy_to((uint8_t *)(user + 1), name);
    user->text = copy_to((uint8_t *)(user + 1) + name.size + 1, text);
    enum err err = read_text(user, table, user->text);
    if (err != OK) {
        acl_user_release(user);
        return err;
    }
    for (size_t i = 0; i < user->selectors.count; i++) {
        user->unrestricted |= acl_selector_is_unrestricted(&user->selectors.at[i]);
        user->has_newer_rules |= acl_selector_has_newer_rules(&user->selectors.at[i]);
    }
    *user_out = user;
    return OK;
}

#define REFUSE(...) err_explain(ERR_INVALID, error_out, ACL_ERROR_SIZE, __VA_ARGS__)
#define SHOWN(text) (int)((text).size < 128 ? (text).size : 128), (const char *)(text).at

/* The last argument of the rule that begins at `first`: a selector may take several. `count`: it does not end. */
static uint32_t rule_end(const struct acl_change *change, uint32_t first)
{
    uint32_t last = first;
    while (opens(change->rules[first]) && last < change->count && !closes(change->rules[last]))
        last++;
    return last;
}

/* *size_out: of all rules, with a blank behind each. */
static enum err check_change(const struct acl_change *change, size_t *size_out, char *error_out)
{
    if (acl_has_blank(change->name))
        return REFUSE("Usernames can't contain spaces or null characters");
    if (change->name.size > ACL_NAME_MAX)
        return REFUSE("Usernames can't be longer than %d bytes", ACL_NAME_MAX);
    size_t size = 0;
    for (uint32_t i = 0; i < change->count; i++)
        size += change->rules[i].size + 1;
    if (change->count > ACL_RULES_MAX || size > ACL_TEXT_MAX) {
        return REFUSE(
            "ACL SETUSER takes up to %d rules, of %d bytes in all", ACL_RULES_MAX, ACL_TEXT_MAX);
    }
    for (uint32_t i = 0; i < change->count; i = rule_end(change, i) + 1) {
        if (rule_end(change, i) < change->count) continue;
        return REFUSE(
            "Unmatched parenthesis in acl selector starting at '%.*s'.", SHOWN(change->rules[i]));
    }
    *size_out = size;
    return OK;
}

/* `room` is where the arguments of a selector are put together; the draft borrows it. */
static enum err apply_change(struct acl_user *draft, const struct acl_reading *reading,
    const struct acl_change *change, uint8_t *room, char *error_out)
{
    for (uint32_t i = 0; i < change->count;) {
        struct bytes rule = change->rules[i];
        uint32_t last = rule_end(change, i);
        if (last > i) {
            rule.at = room;
            for (; i <= last; i++) {
                room += copy_to(room, change->rules[i]).size;
                *room++ = ' ';
            }
            rule.size = (size_t)(room - rule.at) - 1;
        }
        i = last + 1;
        enum acl_flaw flaw = apply(draft, reading, rule);
        if (flaw == ACL_FLAW_MEMORY) return ERR_NOMEM;
        if (flaw != ACL_FLAW_NONE) {
            return REFUSE(
                "Error in ACL SETUSER modifier '%.*s': %s", SHOWN(rule), flaw_texts[flaw]);
        }
    }
    return OK;
}

static enum err finish_draft(const struct acl_user *draft, const struct acl_table *table,
    struct bytes name, struct acl_user **user_out, char *error_out)
{
    struct buffer text = {0};
    acl_describe(draft, &text);
    enum err err = ERR_NOMEM;
    if (text.size > ACL_TEXT_MAX) {
        err = REFUSE("The rules of a user can't be longer than %d bytes", ACL_TEXT_MAX);
    } else if (!text.failed) {
        err = acl_user_load(table, name, buffer_view(&text), user_out);
        if (err == ERR_INVALID) err = REFUSE("These rules cannot be stored");
    }
    buffer_deinit(&text);
    return err;
}

enum err acl_user_change(const struct acl_table *table, const struct acl_user *older,
    const struct acl_change *change, struct acl_user **user_out, char error_out[ACL_ERROR_SIZE])
{
    size_t size = 0;
    TRY(check_change(change, &size, error_out));
    struct acl_reading reading = {.table = table, .all_channels = change->all_channels};
    struct acl_user draft = {0};
    struct bytes text = bytes_of_text(change->all_channels ? "&*" : "");
    uint8_t *room = malloc(size + 1);
    enum err err = ERR_NOMEM;
    if (room != NULL) err = read_text(&draft, table, older != NULL ? older->text : text);
    if (err == ERR_INVALID) err = REFUSE("The stored rules of this user cannot be read");
    if (err == OK) err = apply_change(&draft, &reading, change, room, error_out);
    if (err == OK) err = finish_draft(&draft, table, change->name, user_out, error_out);
    if (err == ERR_NOMEM) err = err_explain(err, error_out, ACL_ERROR_SIZE, "out of memory");
    user_deinit(&draft);
    free(room);
    return err;
}

struct acl_user *acl_user_hold(struct acl_user *user)
{
    if (user != NULL) user->references++;
    return user;
}

void acl_user_release(struct acl_user *user)
{
    if (user == NULL) return;
    ASSERT(user->references > 0);
    if (--user->references > 0) return;
    user_deinit(user);
    free(user);
}
