#include "modules/acl/rules/acl.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "resp/glob.h"

enum { GET, SET, SELECT, CONFIG, CONFIG_GET, CONFIG_SET, SETEX, NEWER };

static struct acl_table table, later; /* the second is that of a later version */
static struct acl_user *user;
static char error[ACL_ERROR_SIZE];

static void set_up(void)
{
    acl_table_add(&table, "get", "@read @string @fast");
    acl_table_add(&table, "set", "@write @string @slow");
    acl_table_add(&table, "select", "@fast @connection");
    acl_table_add(&table, "config", "@slow");
    acl_table_add(&table, "config|get", "@admin @slow @dangerous");
    acl_table_add(&table, "config|set", "@admin @slow @dangerous");
    acl_table_add(&table, "setex", "@write @string @slow");
    later = table;
    acl_table_add(&later, "newer", "@write @slow");
}

static void tear_down(void)
{
    acl_user_release(user);
    user = NULL;
}

TestSuite(acl, .init = set_up, .fini = tear_down);

static enum err change_by(uint32_t count, const struct bytes *rules)
{
    struct acl_change change = {.name = bytes_of_text("u"), .count = count, .rules = rules};
    struct acl_user *newer;
    TRY(acl_user_change(&table, user, &change, &newer, error));
    acl_user_release(user);
    user = newer;
    return OK;
}

/* Commas part the arguments. */
static enum err change(const char *text)
{
    struct bytes rules[32];
    uint32_t count = 0;
    for (const char *at = text; *at != 0; at += *at == ',') {
        rules[count] = bytes_of(at, strcspn(at, ","));
        at += rules[count++].size;
    }
    return change_by(count, rules);
}

static void make(const char *text)
{
    tear_down();
    cr_assert_eq(change(text), OK, "%s: %s", text, error);
}

static enum err load(const struct acl_table *from, const char *text)
{
    tear_down();
    return acl_user_load(from, bytes_of_text("u"), bytes_of_text(text), &user);
}

static bool runs(uint32_t place, const char *first)
{
    struct bytes argument = bytes_of_text(first != NULL ? first : "");
    return acl_may_run(&user->selectors.at[0], place, first != NULL ? &argument : NULL);
}

static bool uses(const char *key, enum acl_access access)
{
    return acl_may_use_key(&user->selectors.at[0], bytes_of_text(key), access);
}

#define TEXT ((const char *)user->text.at)

Test(acl, a_new_user_may_nothing)
{
    make("");
    cr_assert_str_eq(TEXT, "off resetchannels -@all");
    cr_assert_not(user->enabled || user->unrestricted || runs(GET, NULL) || uses("", ACL_ANY));
    cr_assert_not(acl_may_use_channel(&user->selectors.at[0], bytes_of_text("c"), false));
    cr_assert_not(acl_password_fits(user, bytes_of_text("")));
}

Test(acl, rules_become_their_text)
{
    static const char *const cases[][2] = {
        {"ON,nopass,allkeys,allchannels,allcommands", ACL_DEFAULT_TEXT},
        {"%R~a,%w~b,%R~c,%W~c,%RW~d", "off %R~a %W~b ~c ~d resetchannels -@all"},
        {"~a,%R~*,%W~*", "off ~* resetchannels -@all"},
        {"&a,&b,&a", "off resetchannels &a &b -@all"},
        {"+GET,+@write,-set,+get,-@write", "off resetchannels -@all +get -@write"},
        {"+config|get,+config", "off resetchannels -@all +config"},
        {"+@all,+get", "off resetchannels +@all"},
        {"(~a,+get),( &* ),()",
            "off resetchannels -@all (~a resetchannels -@all +get) (&* -@all) (resetchannels "
            "-@all)"},
        {"(~a) +get),(+set)",
            "off resetchannels -@all (~a) resetchannels -@all +get) (resetchannels -@all +set)"},
        {"(+get),clearselectors", "off resetchannels -@all"},
        {"bucket:a*,bucket:0,maxrate:5,maxconnections:2",
            "off maxrate:5 maxconnections:2 resetchannels bucket:a* bucket:0 -@all"},
        {"resetbuckets", "off resetchannels resetbuckets -@all"},
        {"resetdbs", "off resetchannels resetdbs -@all"},
        {"bucket:a,db=1,DB=02", "off resetchannels db=2 -@all"},
        {"db=1,bucket:a", "off resetchannels bucket:1 bucket:a -@all"},
        {"db=1,alldbs", "off resetchannels -@all"},
        {"+@all,-Sflush,-commandlog|get,-JSON.set,-@json",
            "off resetchannels +@all -sflush -commandlog|get -json.set -@json"},
        {"bucket:a,allbuckets,maxrate:5,maxrate:0", "off resetchannels -@all"},
        {"on,>p,~*,&*,+@all,(+get),bucket:a,maxrate:1,reset",
            "off sanitize-payload resetchannels -@all"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        make(cases[i][0]);
        cr_assert_str_eq(TEXT, cases[i][1]);
    }
}

Test(acl, a_wrong_rule_changes_nothing)
{
    static const char *const cases[][2] = {
        {"on,+nosuch", "Error in ACL SETUSER modifier '+nosuch': Unknown command or category"},
        {"+@nosuch", "Unknown command"},
        {"+config|nosuch", "Unknown command"},
        {"-select|0", "Unknown command"},
        {"+config|get|save", "first-arg of a subcommand"},
        {"+select|", "Syntax error"},
        {"+select|0)", "Syntax error"},
        {"%~a", "Syntax error"},
        {"%RR~a", "Syntax error"},
        {"~a b", "Syntax error"},
        {"bucket:", "Syntax error"},
        {"db=", "Syntax error"},
        {"db=x", "Syntax error"},
        {"db=-1", "out of range"},
        {"db=2147483648", "out of range"},
        {"-shutdow", "Unknown command"},
        {"-config.x", "Unknown command"},
        {"+json.get)", "Unknown command"},
        {"+json.get +set", "Unknown command"},
        {"-@json|x", "Unknown command"},
        {"(on)", "modifier '(on)': Syntax error"},
        {"(+get,x)", "modifier '(+get x)': Syntax error"},
        {"(+get,~a", "Unmatched parenthesis in acl selector starting at '(+get'."},
        {"~*,~a", "Try 'resetkeys'"},
        {"&*,&a", "Try 'resetchannels'"},
        {"<never", "does not exist"},
        {"#abc", "exactly 64 characters"},
        {"maxrate:-1", "must be a number"},
        {"maxconnections:4294967296", "must be a number"},
    };
    make("+get");
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        cr_assert_eq(change(cases[i][0]), ERR_INVALID, "%s", cases[i][0]);
        cr_assert_not_null(strstr(error, cases[i][1]), "%s: %s", cases[i][0], error);
        cr_assert_str_eq(TEXT, "off resetchannels -@all +get");
    }
}

Test(acl, the_last_rule_about_a_command_counts)
{
    make("+@all,-@admin,+config|get,-set");
    cr_assert(runs(GET, NULL) && runs(CONFIG_GET, NULL) && runs(SETEX, NULL));
    cr_assert_not(runs(CONFIG_SET, NULL) || runs(SET, NULL));
    make("+@all,-config");
    cr_assert_not(runs(CONFIG, NULL) || runs(CONFIG_GET, NULL) || runs(CONFIG_SET, NULL));
    make("+select|0,+select|Cache");
    cr_assert(runs(SELECT, "0") && runs(SELECT, "cache"));
    cr_assert_not(runs(SELECT, "1") || runs(SELECT, NULL) || runs(GET, "0"));
    cr_assert_eq(change("-@connection"), OK);
    cr_assert_not(runs(SELECT, "0"));
}

Test(acl, a_text_means_the_same_to_other_versions)
{
    cr_assert_eq(load(&later, "on +@all -@write"), OK);
    cr_assert_not(runs(NEWER, NULL));
    cr_assert_eq(load(&later, "on -@all +@write"), OK);
    cr_assert(runs(NEWER, NULL));
    /* and an earlier one keeps what it does not know */
    cr_assert_eq(load(&table, "on -@all +newer +config|newer +@newer"), OK);
    cr_assert_not(runs(CONFIG, "newer") || runs(GET, NULL));
    cr_assert_eq(change("+get"), OK);
    cr_assert_str_eq(TEXT, "on resetchannels -@all +newer +config|newer +@newer +get");
    cr_assert_eq(load(&table, "on +@all -@newer +get"), OK);
    cr_assert(runs(GET, NULL) && !runs(SET, NULL));
    cr_assert_eq(load(&table, "on +@all -select|newer"), OK);
    cr_assert_not(runs(SELECT, "newer"));
    cr_assert_eq(load(&table, "on +@all newrule"), ERR_INVALID);
    cr_assert_eq(load(&table, "on (~a +get"), ERR_INVALID);
}

Test(acl, databases_are_numbered_buckets)
{
    cr_assert_eq(load(&table, "on ~* &* db=10,2,02,0 +@all"), OK);
    cr_assert(user->has_newer_rules && !user->unrestricted);
    cr_assert(acl_may_use_bucket(user->selectors.at, bytes_of_text("2")));
    cr_assert_not(acl_may_use_bucket(user->selectors.at, bytes_of_text("1")));
    cr_assert_eq(change("off"), OK);
    cr_assert_str_eq(TEXT, "off ~* &* db=0,2,10 +@all");
    cr_assert_eq(load(&table, "on db=1,"), ERR_INVALID);
}

Test(acl, rules_about_what_only_redis_has_change_no_permission)
{
    make("+@all,-migrate,-ft.search");
    cr_assert(runs(GET, NULL) && !user->has_newer_rules);
    make("+@all,-@search");
    cr_assert(runs(GET, NULL) && user->has_newer_rules);
    make("+@json,+psync");
    cr_assert_not(runs(GET, NULL) || user->has_newer_rules);
}

Test(acl, one_pattern_gives_all_of_an_access)
{
    make("%R~r*,%W~w*,~both,%R~x*,%W~*y");
    cr_assert(uses("r1", ACL_READ) && uses("w1", ACL_WRITE) && uses("both", ACL_READ_WRITE));
    cr_assert(uses("r1", ACL_ANY) && uses("w1", ACL_ANY));
    cr_assert_not(uses("r1", ACL_WRITE) || uses("w1", ACL_READ) || uses("both1", ACL_ANY));
    cr_assert_not(uses("r1", ACL_READ_WRITE) || uses("xy", ACL_READ_WRITE));
}

Test(acl, patterns_match_as_globs_do)
{
    struct prng prng;
    prng_init(&prng, 1);
    uint32_t matched = 0;
    for (int round = 0; round < 3000; round++) {
        char rule[24] = "~", key[24] = "";
        size_t size = prng_below(&prng, 20);
        for (size_t i = 0; i < size; i++) {
            key[i] = "ab"[prng_below(&prng, 2)];
            rule[1 + i] = key[i];
            if (prng_below(&prng, 16) == 0) rule[1 + i] = "*?[]\\"[prng_below(&prng, 5)];
        }
        if (round % 2 == 0) rule[1 + size] = '*';
        make(rule);
        for (size_t changed = 0; changed <= size + 1; changed++) {
            char other[24];
            memcpy(other, key, sizeof other);
            other[changed] = prng_below(&prng, 8) == 0 ? 0 : 'c';
            uint64_t work = 0;
            bool fits = glob_match(bytes_of_text(rule + 1), bytes_of_text(other), false, &work);
            cr_assert_eq(uses(other, ACL_READ), fits, "%s %s", rule, other);
            matched += fits;
        }
    }
    cr_assert_gt(matched, 1000);
}

Test(acl, channels_and_buckets)
{
    make("&news:*,bucket:app-*,(+get)");
    const struct acl_selector *selector = &user->selectors.at[0];
    cr_assert(acl_may_use_channel(selector, bytes_of_text("news:1"), false));
    cr_assert(acl_may_use_channel(selector, bytes_of_text("news:*"), true));
    cr_assert_not(acl_may_use_channel(selector, bytes_of_text("news:1*"), true));
    cr_assert(acl_may_use_bucket(selector, bytes_of_text("app-1")));
    cr_assert_not(acl_may_use_bucket(selector, bytes_of_text("0")));
    cr_assert(acl_may_use_bucket(selector + 1, bytes_of_text("0")));
    make("resetbuckets");
    cr_assert_not(acl_may_use_bucket(&user->selectors.at[0], bytes_of_text("0")));
}

Test(acl, unrestricted_is_who_lacks_nothing)
{
    static const char *const lacks[] = {"-get", "resetkeys,%R~*", "resetchannels,&a", "bucket:0"};
    for (size_t i = 0; i < sizeof lacks / sizeof *lacks; i++) {
        make("~*,&*,+@all");
        cr_assert(user->unrestricted);
        cr_assert_eq(change(lacks[i]), OK);
        cr_assert_not(user->unrestricted, "%s", lacks[i]);
    }
}

Test(acl, passwords)
{
    make("nopass,>abc,>two,>abc");
    cr_assert_eq(user->passwords.count, 2);
    cr_assert_not_null(
        strstr(TEXT, "#ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"));
    cr_assert(acl_password_fits(user, bytes_of_text("abc")));
    cr_assert(acl_password_fits(user, bytes_of_text("two")));
    cr_assert_not(acl_password_fits(user, bytes_of("abc", 4)));
    cr_assert_eq(change("<abc"), OK);
    cr_assert_not(acl_password_fits(user, bytes_of_text("abc")));
    cr_assert(acl_password_fits(user, bytes_of_text("two")));
    cr_assert_eq(change("nopass"), OK);
    cr_assert(acl_password_fits(user, bytes_of_text("any")));
    cr_assert_eq(change("resetpass"), OK);
    cr_assert_not(acl_password_fits(user, bytes_of_text("two")));
}

/* Gives a new user so many rules, which differ in a number. */
static enum err make_many(const char *before, const char *behind, uint32_t count)
{
    static char texts[ACL_RULES_MAX + 1][24];
    static struct bytes rules[ACL_RULES_MAX + 1];
    for (uint32_t i = 0; i < count; i++) {
        snprintf(texts[i], sizeof texts[i], "%s%u%s", before, i, behind);
        rules[i] = bytes_of_text(texts[i]);
    }
    tear_down();
    return change_by(count, rules);
}

Test(acl, everything_is_bounded)
{
    static const struct {
        const char *before, *behind;
        uint32_t most;
    } kinds[] = {{"~", "", ACL_LIST_MAX}, {"&", "", ACL_LIST_MAX}, {"bucket:", "", ACL_LIST_MAX},
        {"+select|", "", ACL_LIST_MAX}, {">", "", ACL_PASSWORDS_MAX},
        {"(~", ")", ACL_SELECTORS_MAX}, {"maxrate:", "", ACL_RULES_MAX}};
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
        cr_assert_eq(make_many(kinds[i].before, kinds[i].behind, kinds[i].most), OK, "%s", error);
        cr_assert_eq(make_many(kinds[i].before, kinds[i].behind, kinds[i].most + 1), ERR_INVALID);
        cr_assert_not_null(strstr(error, "up to"), "%s", error);
    }
    static char text[ACL_TEXT_MAX];
    memset(text, '~', sizeof text);
    cr_assert_eq(change_by(1, &(struct bytes){(uint8_t *)text, ACL_TEXT_MAX}), ERR_INVALID);
    cr_assert_eq(change_by(1, &(struct bytes){(uint8_t *)text, ACL_TEXT_MAX / 2}), OK);
    cr_assert_eq(change_by(1, &(struct bytes){(uint8_t *)text, ACL_TEXT_MAX / 2 + 1}), ERR_INVALID);
    struct acl_change named = {.name = bytes_of(text, ACL_NAME_MAX + 1)};
    cr_assert_eq(acl_user_change(&table, NULL, &named, &user, error), ERR_INVALID);
}

static bool reads(
    const struct acl_user *of, const struct acl_scope *scope, const char *bucket, const char *key)
{
    for (size_t i = 0; i < of->selectors.count; i++) {
        const struct acl_selector *selector = &of->selectors.at[i];
        if ((scope->place == NULL || acl_may_run(selector, *scope->place, NULL)) &&
            acl_may_use_bucket(selector, bytes_of_text(bucket)) &&
            acl_may_use_key(selector, bytes_of_text(key), ACL_READ))
            return true;
    }
    return false;
}

/* These rules use only prefixes and whole names, for which the comparison is exact. */
Test(acl, a_user_reads_all_of_another_only_if_no_key_is_lost)
{
    static const char *const rules[] = {"+get", "+get,~*", "~*", "+get,~a*", "+get,%W~a*",
        "+get,%R~ab*", "+get,~a,~b*", "+get,~ab", "+get,~a*,bucket:x", "+get,~*,bucket:x*",
        "+get,~b*,(+get ~a* bucket:y)", "+get,~b*,(+set ~a*)"};
    static const char *const keys[] = {"", "a", "ab", "abz", "az", "b", "bz", "z"};
    static const char *const buckets[] = {"x", "xz", "y", "z"}, *const prefixes[] = {"", "a", "ab"};
    enum { RULES = sizeof rules / sizeof *rules, KEYS = sizeof keys / sizeof *keys };
    enum { BUCKETS = sizeof buckets / sizeof *buckets, SCOPES = 2 * 2 * 3 };
    const uint32_t get = GET;
    struct acl_user *users[RULES];
    for (size_t i = 0; i < RULES; i++) {
        make(rules[i]);
        users[i] = acl_user_hold(user);
    }
    for (size_t i = 0; i < (size_t)RULES * RULES * SCOPES; i++) {
        size_t one = i % RULES, other = i / RULES % RULES, which = i / RULES / RULES;
        bool any_bucket = which % 2 == 0, kept = true;
        struct acl_scope scope = {.place = which / 2 % 2 == 0 ? NULL : &get,
            .bucket = any_bucket ? (struct bytes){0} : bytes_of_text(buckets[0]),
            .prefix = bytes_of_text(prefixes[which / 4])};
        for (size_t j = 0; j < (any_bucket ? (size_t)KEYS * BUCKETS : KEYS); j++) {
            const char *key = keys[j % KEYS], *bucket = buckets[j / KEYS];
            if (bytes_have_prefix(bytes_of_text(key), scope.prefix) &&
                reads(users[other], &scope, bucket, key))
                kept = kept && reads(users[one], &scope, bucket, key);
        }
        cr_assert_eq(acl_reads_all_of(users[one], users[other], &scope), kept, "%s / %s, scope %zu",
            rules[one], rules[other], which);
    }
    for (size_t i = 0; i < RULES; i++)
        acl_user_release(users[i]);
}
