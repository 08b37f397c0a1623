#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>

#include "modules/acl/rights.h"
#include "modules/acl/users_requests.h"

/* ACL. Users are shown as this node has them; a change goes to the leader of range 0 (modules/acl/users_requests.h). */

static void reply_bytes_and_free(struct call *call, struct buffer *text)
{
    if (text->failed) call->answer.out->failed = true;
    answer_bytes(&call->answer, buffer_view(text));
    buffer_deinit(text);
}

static void run_without_file(struct call *call)
{
    reply_error(call,
        "This Redis instance is not configured to use an ACL file. Users are stored with the "
        "data, and every change of them is durable when it is answered.");
}

/* Showing them */

static void run_whoami(struct call *call)
{
    answer_text(&call->answer, client_user_name(call->client));
}

static int compare_names(const void *a, const void *b)
{
    const struct user *const *first = a, *const *second = b;
    return strcmp((*first)->name, (*second)->name);
}

/* Answers an array, in the order of their names. */
static void reply_users(struct call *call, void (*reply)(struct call *, const struct user *))
{
    const struct list *all = &call->host->users->all;
    const struct user **sorted = malloc(all->count * sizeof(struct user *));
    size_t count = 0;
    if (sorted == NULL) {
        reply_no_memory(call);
        return;
    }
    LIST_EACH (all, struct user, link, user)
        sorted[count++] = user;
    qsort(sorted, count, sizeof(struct user *), compare_names);
    answer_array(&call->answer, count);
    for (size_t i = 0; i < count; i++)
        reply(call, sorted[i]);
    free(sorted);
}

static void reply_name(struct call *call, const struct user *user)
{
    answer_text(&call->answer, user->name);
}

/* The node's own password stands in for `nopass`. It is kept as an argon2id string, so there is no SHA-256 to show. */
static void reply_line(struct call *call, const struct user *user)
{
    const char *text = (const char *)user->acl->text.at, *word = " nopass";
    bool hides = user->acl->nopass && !user_needs_no_password(call->host, user);
    const char *hidden = hides ? strstr(text, word) : NULL;
    struct buffer line = {0};
    buffer_printf(&line, "user %s %.*s%s", user->name,
        (int)(hidden != NULL ? (size_t)(hidden - text) : user->acl->text.size), text,
        hidden != NULL ? hidden + strlen(word) : "");
    reply_bytes_and_free(call, &line);
}

static void run_users(struct call *call)
{
    reply_users(call, reply_name);
}

static void run_list(struct call *call)
{
    reply_users(call, reply_line);
}

static void reply_flags(struct call *call, const struct user *user)
{
    const struct acl_user *acl = user->acl;
    bool nopass = user_needs_no_password(call->host, user);
    answer_text(&call->answer, "flags");
    answer_set(&call->answer, 1u + nopass + (acl->sanitize != ACL_SANITIZE_UNSAID));
    answer_text(&call->answer, acl->enabled ? "on" : "off");
    if (nopass) answer_text(&call->answer, "nopass");
    if (acl->sanitize == ACL_SANITIZE) answer_text(&call->answer, "sanitize-payload");
    if (acl->sanitize == ACL_SANITIZE_SKIP) answer_text(&call->answer, "skip-sanitize-payload");
}

static void reply_passwords(struct call *call, const struct acl_user *acl)
{
    answer_text(&call->answer, "passwords");
    answer_array(&call->answer, acl->passwords.count);
    for (size_t i = 0; i < acl->passwords.count; i++) {
        char digits[2 * ACL_DIGEST_SIZE + 1];
        bytes_hex(bytes_of(acl->passwords.at[i].at, ACL_DIGEST_SIZE), digits);
        answer_text(&call->answer, digits);
    }
}

static void reply_part(
    struct call *call, const char *name, const struct acl_selector *selector, enum acl_part part)
{
    struct buffer text = {0};
    acl_describe_part(selector, part, &text);
    answer_text(&call->answer, name);
    reply_bytes_and_free(call, &text);
}

/* The three members that Redis has. Ours follow all of its, and only if they are set: some libraries go by position. */
static void reply_rights(struct call *call, const struct acl_selector *selector)
{
    reply_part(call, "commands", selector, ACL_PART_COMMANDS);
    reply_part(call, "keys", selector, ACL_PART_KEYS);
    reply_part(call, "channels", selector, ACL_PART_CHANNELS);
}

static void reply_buckets(struct call *call, const struct acl_selector *selector)
{
    if (selector->buckets_named) {
        reply_part(
            call, selector->by_database ? "databases" : "buckets", selector, ACL_PART_BUCKETS);
    }
}

static void run_getuser(struct call *call)
{
    const struct user *user = users_find(call->host, call->argv[2]);
    if (user == NULL) {
        answer_null(&call->answer);
        return;
    }
    if (user->unreadable) {
        answer_error(&call->answer, ANSWER_DAMAGED,
            "the record of this user cannot be read, so it may do nothing");
        return;
    }
    const struct acl_user *acl = user->acl;
    const struct acl_selector *selectors = acl->selectors.at;
    answer_map(&call->answer,
        6u + selectors->buckets_named + (acl->rate_max != 0) + (acl->connections_max != 0) +
            (acl->script_ms_max != 0));
    reply_flags(call, user);
    reply_passwords(call, acl);
    reply_rights(call, selectors);
    answer_text(&call->answer, "selectors");
    answer_array(&call->answer, acl->selectors.count - 1);
    for (size_t i = 1; i < acl->selectors.count; i++) {
        answer_map(&call->answer, 3u + selectors[i].buckets_named);
        reply_rights(call, &selectors[i]);
        reply_buckets(call, &selectors[i]);
    }
    reply_buckets(call, selectors);
    if (acl->rate_max != 0) reply_integer_field(call, "maxrate", acl->rate_max);
    if (acl->connections_max != 0)
        reply_integer_field(call, "maxconnections", acl->connections_max);
    if (acl->script_ms_max != 0) reply_integer_field(call, "maxscripttime", acl->script_ms_max);
}

static void reply_category(struct call *call, struct bytes name)
{
    uint32_t count;
    uint64_t found = 0;
    const struct command *table = command_table(&count);
    size_t mark = answer_array_begin(&call->answer);
    for (const struct command *command = table; command < table + count; command++) {
        if (command_has(command, COMMAND_VERSIONED) || !command_is_in_category(command, name))
            continue;
        answer_text(&call->answer, command->name);
        found++;
    }
    answer_array_end(&call->answer, mark, found);
}

static void run_cat(struct call *call)
{
    uint32_t category;
    if (call->argc > 3) {
        reply_wrong_subcommand(call);
    } else if (call->argc == 2) {
        answer_array(&call->answer, ACL_CATEGORIES);
        for (category = 0; category < ACL_CATEGORIES; category++)
            answer_text(&call->answer, acl_category_name(category));
    } else if (acl_category_find(call->argv[2], &category)) {
        reply_category(call, call->argv[2]);
    } else {
        reply_error(call, "Unknown category '%.*s'", QUOTED(call->argv[2]));
    }
}

/* Refusals */

static void run_dryrun(struct call *call)
{
    const struct user *user = users_find(call->host, call->argv[2]);
    const struct command *named = command_find(call->argv[3]);
    if (user == NULL) {
        reply_error(call, "User '%.*s' not found", QUOTED(call->argv[2]));
        return;
    }
    if (named == NULL || !named->top_level) {
        reply_error(call, "Command '%.*s' not found", QUOTED(call->argv[3]));
        return;
    }
    struct attempt attempt = {.argc = call->argc - 3,
        .argv = call->argv + 3,
        .bucket = sight_bucket(call->node, call->client->bucket)};
    attempt.command = command_resolve(attempt.argc, attempt.argv, &call->answer);
    if (attempt.command == NULL) return;
    struct refusal refusal;
    if (rights_judge(call->node, user->acl, &attempt, &refusal)) {
        reply_ok(call);
        return;
    }
    struct buffer text = {0};
    rights_explain(&refusal, &text);
    reply_bytes_and_free(call, &text);
}

static void reply_denial(struct call *call, const struct denial_entry *entry)
{
    int64_t age_ms = node_now_ms(call->node) - entry->last_ms;
    char age[32];
    snprintf(age, sizeof age, "%.3f", age_ms > 0 ? (double)age_ms / 1000 : 0.0);
    answer_map(&call->answer, 10);
    reply_integer_field(call, "count", (int64_t)entry->count);
    reply_text_field(call, "reason", denial_reason_name(entry->reason));
    reply_text_field(call, "context", entry->context);
    reply_bytes_field(call, "object", entry->object);
    reply_bytes_field(call, "username", entry->user);
    answer_text(&call->answer, "age-seconds");
    answer_real(&call->answer, bytes_of_text(age));
    reply_bytes_field(call, "client-info", buffer_view(&entry->client_info));
    reply_integer_field(call, "entry-id", (int64_t)entry->id);
    reply_integer_field(call, "timestamp-created", entry->first_ms);
    reply_integer_field(call, "timestamp-last-updated", entry->last_ms);
}

static void run_log(struct call *call)
{
    struct denials *denials = &call->host->users->denials;
    int64_t wanted = 10;
    if (!subcommand_has_at_most(call, 3)) return;
    if (call->argc == 3 && argument_is(call->argv[2], "reset")) {
        denials_trim(denials, 0);
        reply_ok(call);
        return;
    }
    if (call->argc == 3 && !integer_argument(call, call->argv[2], &wanted)) return;
    if (wanted < 0) wanted = 0;
    if (wanted > (int64_t)denials->entries.count) wanted = (int64_t)denials->entries.count;
    answer_array(&call->answer, (uint64_t)wanted);
    LIST_EACH (&denials->entries, struct denial_entry, link, entry) {
        if (wanted-- == 0) break;
        reply_denial(call, entry);
    }
}

/* The rest */

enum { GENPASS_BITS = 256, GENPASS_BITS_MAX = 4096 };

static void run_genpass(struct call *call)
{
    int64_t bits = GENPASS_BITS;
    if (!subcommand_has_at_most(call, 3)) return;
    if (call->argc == 3 && !integer_argument(call, call->argv[2], &bits)) return;
    if (bits <= 0 || bits > GENPASS_BITS_MAX) {
        reply_error(call,
            "ACL GENPASS argument must be the number of bits for the output password, a "
            "positive number up to %d",
            GENPASS_BITS_MAX);
        return;
    }
    uint8_t drawn[GENPASS_BITS_MAX / 8];
    char digits[2 * sizeof drawn + 1];
    size_t size = (size_t)(bits + 7) / 8;
    if (getrandom(drawn, size, 0) != (ssize_t)size) {
        answer_error(&call->answer, ANSWER_FAILED, "the system gives no random bytes");
        return;
    }
    bytes_hex(bytes_of(drawn, size), digits);
    answer_bytes(&call->answer, bytes_of(digits, (size_t)(bits + 3) / 4));
}

const struct command commands_acl[] = {
    {CONTAINER_ROW("acl", "6.0.0", "Commands for users and their permissions")},
    {"acl|cat", -2, COMMAND_LOADING, NO_KEYS, run_cat, "[category]", "6.0.0", "O(1)",
        "List the ACL categories or the commands inside a category"},
    {"acl|deluser", -3, COMMAND_ADMIN | COMMAND_LOADING | COMMAND_MANY, NO_KEYS, users_run_delete,
        "user...", "6.0.0", "O(N) where N is the number of users named", "Delete users",
        .hooks = &users_hooks},
    {"acl|dryrun", -4, COMMAND_ADMIN | COMMAND_LOADING | COMMAND_MANY, NO_KEYS, run_dryrun,
        "user command [argument]...", "7.0.0", "O(N) where N is the number of arguments",
        "Check whether a user may run a command"},
    {"acl|genpass", -2, COMMAND_LOADING, NO_KEYS, run_genpass, "[bits]", "6.0.0", "O(1)",
        "Generate a random password"},
    {"acl|getuser", 3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_getuser, "user", "6.0.0",
        "O(1)", "Get the rules of a user"},
    {HELP_ROW("acl|help", "6.0.0")},
    {"acl|list", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_list, "", "6.0.0",
        "O(N) where N is the number of users", "List the rules of all users"},
    {"acl|load", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_without_file, "", "6.0.0", "O(1)",
        "Refused: users are stored with the data, not in a file"},
    {"acl|log", -2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_log, "[count|RESET]", "6.0.0",
        "O(N) where N is the number of entries shown",
        "List the logins and requests that were refused lately"},
    {"acl|save", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_without_file, "", "6.0.0", "O(1)",
        "Refused: users are stored with the data, not in a file"},
    {"acl|setuser", -3, COMMAND_ADMIN | COMMAND_LOADING | COMMAND_MANY, NO_KEYS, users_run_set,
        "user [rule]...", "6.0.0", "O(N) where N is the number of rules",
        "Create a user, or change its rules", .hooks = &users_hooks},
    {"acl|users", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_users, "", "6.0.0",
        "O(N) where N is the number of users", "List the names of all users"},
    {"acl|whoami", 2, COMMAND_LOADING, NO_KEYS, run_whoami, "", "6.0.0", "O(1)",
        "Return the name of the user of the current connection"},
    {.name = NULL},
};
