#include "modules/lua/catalog_copy.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/hash.h"
#include "exec/call/rpc.h"

/* One question at a time is under way for each script, and one for the lease alone. Replies may overtake each other:
 * one to an earlier question than the last is taken only if it says the same. A node alone answers its questions at
 * once. */

/* Script texts cached on a node, besides those that commands wait for. Evicted ones are fetched again. */
enum { ENTRIES_MAX = 4096, TEXT_BYTES_MAX = 32 << 20 };

/* A script that could not be added is tried again after so long. */
#define RETRY_NS UINT64_C(1000000000)

/* The latest RPC about one script, or about the lease, and its outcome. */
struct inquiry {
    struct rpc rpc;
    struct catalog_copy *copy;
    struct entry *entry; /* NULL: the RPC renews the lease */
    uint64_t changes; /* catalog_copy.changes when the RPC began */
    bool open;
    uint64_t asked_ns, answered_ns;
    struct answer_failure failure;
};

struct entry {
    struct table_link link;
    struct list_link by_use;
    struct sha sha;
    struct inquiry inquiry;
    bool has_text, stored;
    uint64_t place; /* as in struct catalog_script, if it is stored */
    uint64_t wanted_until_ns; /* a command may wait for it, and for others: it stays */
    struct buffer text;
};

struct catalog_copy {
    struct op_host *host;
    struct catalog_leases *leases;
    void (*answered)(struct op_host *host);
    struct table entries;
    struct list by_use; /* the one that was used longest ago first */
    struct buffer libraries;
    ARRAY(struct copy_function) functions; /* in the order of catalog_compare_names() */
    uint64_t epoch, oldest_place;
    bool known; /* that was true at some time from asked_ns on, and stays so until lease_end_ns */
    uint64_t asked_ns, lease_end_ns;
    struct inquiry renewal;
    uint64_t changes; /* that this node has made to the catalog */
    uint32_t unanswered; /* questions */
    bool unreachable; /* the last question had no reply */
    struct copy_figures figures;
};

struct catalog_copy *copy_new(
    struct op_host *host, struct catalog_leases *leases, void (*answered)(struct op_host *host))
{
    struct catalog_copy *copy = malloc(sizeof *copy);
    if (copy != NULL)
        *copy = (struct catalog_copy){.host = host, .leases = leases, .answered = answered};
    return copy;
}

/* ---- scripts ---- */

static uint64_t hash_of(const struct catalog_copy *copy, const struct sha *sha)
{
    return hash64(op_hash_seed(copy->host), sha_bytes(sha));
}

static struct entry *entry_find(struct catalog_copy *copy, const struct sha *sha)
{
    TABLE_EACH (&copy->entries, hash_of(copy, sha), struct entry, link, entry) {
        if (!bytes_equal(sha_bytes(&entry->sha), sha_bytes(sha))) continue;
        list_move_last(&copy->by_use, &entry->by_use);
        return entry;
    }
    return NULL;
}

static void entry_free(struct catalog_copy *copy, struct entry *entry)
{
    copy->figures.scripts -= entry->has_text;
    copy->figures.script_bytes -= entry->text.size;
    rpc_cancel(&entry->inquiry.rpc); /* only when the whole copy is freed */
    table_remove(&copy->entries, &entry->link);
    list_remove(&entry->by_use);
    buffer_deinit(&entry->text);
    free(entry);
}

static void make_room(struct catalog_copy *copy, uint64_t now_ns)
{
    enum { AT_ONCE = 64 };
    for (int i = 0; i < AT_ONCE; i++) {
        if (copy->by_use.count < ENTRIES_MAX && copy->figures.script_bytes <= TEXT_BYTES_MAX) break;
        struct entry *entry = LIST_HEAD_OF(&copy->by_use, struct entry, by_use);
        if (entry->inquiry.open || now_ns < entry->wanted_until_ns) {
            list_move_last(&copy->by_use, &entry->by_use);
        } else {
            entry_free(copy, entry);
        }
    }
}

/* Finds or makes it; NULL: no memory. */
static struct entry *entry_of(struct catalog_copy *copy, const struct sha *sha, uint64_t now_ns)
{
    struct entry *entry = entry_find(copy, sha);
    if (entry != NULL) return entry;
    make_room(copy, now_ns);
    entry = calloc(1, sizeof *entry);
    if (entry == NULL || !table_insert(&copy->entries, &entry->link, hash_of(copy, sha))) {
        free(entry);
        return NULL;
    }
    entry->sha = *sha;
    list_append(&copy->by_use, &entry->by_use);
    return entry;
}

static bool take_text(struct catalog_copy *copy, struct entry *entry, struct bytes text)
{
    if (entry->has_text) return true;
    if (text.size > 0 && buffer_append(&entry->text, text.at, text.size) != OK) return false;
    entry->has_text = true;
    copy->figures.scripts++;
    copy->figures.script_bytes += text.size;
    return true;
}

/* One that is being added right now is added after the flush, or its reply says otherwise. */
void copy_forget_scripts(struct catalog_copy *copy)
{
    LIST_EACH (&copy->by_use, struct entry, by_use, entry) {
        if (!entry->inquiry.open) entry_free(copy, entry);
    }
}

bool copy_script(struct catalog_copy *copy, const struct sha *sha, struct bytes *text_out)
{
    const struct entry *entry = entry_find(copy, sha);
    if (entry == NULL || !entry->has_text) return false;
    *text_out = entry->text.size > 0 ? buffer_view(&entry->text) : bytes_of("", 0);
    return true;
}

/* ---- functions ---- */

static int by_name(const void *one, const void *other)
{
    return catalog_compare_names(
        ((const struct copy_function *)one)->name, ((const struct copy_function *)other)->name);
}

/* False: no memory, and the copy has no libraries. */
static bool take_libraries(struct catalog_copy *copy, struct bytes libraries, uint64_t version)
{
    struct catalog_library library;
    struct script_function function;
    struct copy_figures *figures = &copy->figures;
    buffer_reset(&copy->libraries, 0);
    figures->library_version = figures->libraries = figures->functions = copy->functions.count = 0;
    if (libraries.size == 0) return true;
    if (buffer_append(&copy->libraries, libraries.at, libraries.size) != OK) return false;
    for (struct bytes rest = buffer_view(&copy->libraries); catalog_next_library(&rest, &library);
        figures->libraries++) {
        struct copy_function one = {.text = library.text};
        script_sha(library.text, one.sha.digits);
        while (catalog_next_function(&library.functions, &function)) {
            one.name = function.name;
            one.flags = function.flags;
            if (!ARRAY_ROOM(&copy->functions, 1)) {
                figures->libraries = copy->functions.count = 0;
                return false;
            }
            copy->functions.at[copy->functions.count++] = one;
        }
    }
    if (copy->functions.count > 0)
        qsort(copy->functions.at, copy->functions.count, sizeof *copy->functions.at, by_name);
    figures->functions = copy->functions.count;
    figures->library_version = version;
    return true;
}

const struct copy_function *copy_function(const struct catalog_copy *copy, struct bytes name)
{
    struct copy_function wanted = {.name = name};
    if (copy->functions.count == 0) return NULL;
    return bsearch(&wanted, copy->functions.at, copy->functions.count, sizeof wanted, by_name);
}

/* ---- questions ---- */

enum taken { TAKEN, TAKEN_TOO_LATE, TAKEN_NO_MEMORY };

/* What a reply says of the catalog as a whole. */
static enum taken take_state(const struct inquiry *inquiry, struct codec_reader *reader)
{
    struct catalog_copy *copy = inquiry->copy;
    uint64_t asked_ns = inquiry->asked_ns;
    bool leased = codec_get_u8(reader) != 0;
    uint64_t epoch = codec_get_u64(reader), oldest_place = codec_get_u64(reader);
    uint64_t version = codec_get_u64(reader);
    struct bytes libraries = codec_get_text(reader);
    bool same_libraries = version == copy->figures.library_version;
    if (reader->failed || inquiry->changes != copy->changes) return TAKEN_TOO_LATE;
    if (asked_ns < copy->asked_ns)
        return same_libraries && epoch == copy->epoch ? TAKEN : TAKEN_TOO_LATE;
    /* they were left out because the copy had them then */
    if (!same_libraries && version != 0 && libraries.size == 0) return TAKEN_TOO_LATE;
    if (epoch != copy->epoch) copy_forget_scripts(copy);
    copy->epoch = epoch;
    copy->oldest_place = oldest_place;
    copy->figures.evicted = oldest_place > 0 ? oldest_place - 1 : 0;
    copy->known = same_libraries || take_libraries(copy, libraries, version);
    copy->asked_ns = asked_ns;
    copy->lease_end_ns = asked_ns + (leased ? CATALOG_LEASE_NS : 0);
    return copy->known ? TAKEN : TAKEN_NO_MEMORY;
}

static enum taken take_script(const struct inquiry *inquiry, struct codec_reader *reader)
{
    struct entry *entry = inquiry->entry;
    entry->stored = codec_get_u8(reader) != 0;
    entry->place = codec_get_u64(reader);
    struct bytes text = codec_get_text(reader);
    if (reader->failed) return TAKEN_TOO_LATE;
    return !entry->stored || take_text(inquiry->copy, entry, text) ? TAKEN : TAKEN_NO_MEMORY;
}

static void end_inquiry(struct inquiry *inquiry, struct answer_failure failure)
{
    inquiry->failure = failure;
    inquiry->open = false;
    inquiry->answered_ns = op_clock_ns(inquiry->copy->host);
}

static void fail(struct inquiry *inquiry, enum answer_error error, const char *text)
{
    end_inquiry(inquiry, answer_failure_of(error, text));
}

/* Ends the inquiry. False: the reply has come too late to say anything. */
static bool take_reply(struct inquiry *inquiry, struct bytes reply)
{
    struct codec_reader reader = {.rest = reply};
    struct answer_failure failure = {0};
    enum taken taken = TAKEN;
    if (codec_get_u8(&reader) != FORWARD_DONE) {
        (void)forward_get_failure(&reader, &failure);
    } else {
        taken = take_state(inquiry, &reader);
        if (taken == TAKEN && inquiry->entry != NULL) taken = take_script(inquiry, &reader);
    }
    if (taken == TAKEN_NO_MEMORY) failure = answer_failure_of(ANSWER_FAILED, "out of memory");
    end_inquiry(inquiry, failure);
    return taken != TAKEN_TOO_LATE;
}

static void on_reply(void *ctx, struct rpc_reply *reply)
{
    struct inquiry *inquiry = ctx;
    struct catalog_copy *copy = inquiry->copy;
    copy->unanswered--;
    copy->unreachable = reply->outcome != NODE_REPLIED;
    if (copy->unreachable) {
        fail(inquiry, ANSWER_UNAVAILABLE, CATALOG_UNREACHED_TEXT);
    } else if (!take_reply(inquiry, reply->reader.rest) && inquiry->entry != NULL) {
        entry_free(copy, inquiry->entry); /* a command that needs the script asks again */
    }
    copy->answered(copy->host);
}

/* Asks this node's own data. False: no room now. */
static bool ask_here(struct inquiry *inquiry, struct bytes body)
{
    struct catalog_copy *copy = inquiry->copy;
    struct buffer reply = {0};
    struct codec_reader reader = {.rest = body};
    (void)forward_get_head(&reader);
    bool done = catalog_execute(
        copy->host, copy->leases, &reader, &(struct node_execution){.reply = &reply});
    if (done && reply.failed) fail(inquiry, ANSWER_FAILED, "out of memory");
    if (done && !reply.failed && !take_reply(inquiry, buffer_view(&reply)))
        fail(inquiry, ANSWER_DAMAGED, "the libraries of functions are damaged");
    buffer_deinit(&reply);
    return done;
}

/* Afterwards the inquiry is open, or has ended. */
static void ask(struct catalog_copy *copy, struct entry *entry, enum catalog_ask what)
{
    struct inquiry *inquiry = entry != NULL ? &entry->inquiry : &copy->renewal;
    struct bytes nothing = {0};
    struct buffer body = {0};
    ASSERT(!inquiry->open);
    ASSERT_IF(what != CATALOG_LOOK, entry->has_text);
    *inquiry = (struct inquiry){.copy = copy,
        .entry = entry,
        .changes = copy->changes,
        .open = true,
        .asked_ns = op_clock_ns(copy->host)};
    forward_put_head(&body, FORWARD_CATALOG);
    codec_put_u8(&body, (uint8_t)what);
    codec_put_u64(&body, copy->figures.library_version);
    codec_put_text(&body, entry == NULL ? nothing : sha_bytes(&entry->sha));
    codec_put_text(
        &body, what == CATALOG_LOOK || entry->text.size == 0 ? nothing : buffer_view(&entry->text));
    if (node_alone(copy->host->node) && !body.failed && ask_here(inquiry, buffer_view(&body))) {
        buffer_deinit(&body);
        return;
    }
    /* adding a script twice does no harm */
    struct rpc_options options = {.range = CATALOG_RANGE, .done = on_reply, .ctx = inquiry};
    copy->figures.questions++;
    if (rpc_start(&inquiry->rpc, copy->host, options, &body) == OK) {
        copy->unanswered++;
    } else {
        fail(inquiry, ANSWER_FAILED, "out of memory");
    }
}

/* ---- what commands need ---- */

static bool has_failed(const struct inquiry *inquiry, struct copy_need need)
{
    return !inquiry->open && inquiry->failure.error != ANSWER_SOUND &&
        inquiry->answered_ns >= need.since_ns;
}

/* It is, or was, asked in time for the command. */
static bool serves(const struct inquiry *inquiry, struct copy_need need)
{
    return inquiry->open || has_failed(inquiry, need) ||
        (inquiry->answered_ns != 0 && inquiry->asked_ns >= need.since_ns);
}

static struct plan plan_for(const struct inquiry *inquiry, struct copy_need need)
{
    if (has_failed(inquiry, need))
        return plan_refuse(inquiry->failure.error, inquiry->failure.text);
    return plan_wait_if(inquiry->open, RETRY_METADATA);
}

static struct plan renew(struct catalog_copy *copy, struct copy_need need)
{
    if (!copy->renewal.open && !has_failed(&copy->renewal, need)) ask(copy, NULL, CATALOG_LOOK);
    return plan_for(&copy->renewal, need);
}

static struct plan need_lease(struct catalog_copy *copy, struct copy_need need)
{
    if (!copy->known || copy->lease_end_ns < need.since_ns) return renew(copy, need);
    if (need.now_ns > copy->asked_ns + CATALOG_LEASE_NS / 2 && !copy->renewal.open)
        ask(copy, NULL, CATALOG_LOOK);
    return plan_of(PLAN_PASS);
}

/* For what can do without the catalog: it waits only for a reply that is likely to come soon. */
static struct plan at_best(struct catalog_copy *copy, struct plan plan, struct copy_need need)
{
    struct node *node = copy->host->node;
    bool hangs = copy->renewal.open && need.now_ns >= copy->renewal.asked_ns + COPY_PATIENCE_NS;
    return plan_wait_if(plan.action == PLAN_WAIT && !copy->unreachable && !hangs &&
            need.now_ns < need.since_ns + COPY_PATIENCE_NS &&
            (node_serves(node, CATALOG_RANGE) || node_leader_elsewhere(node, CATALOG_RANGE) != 0),
        RETRY_METADATA);
}

struct plan copy_need_script(
    struct catalog_copy *copy, const struct sha *sha, struct copy_need need)
{
    struct entry *entry = entry_find(copy, sha);
    if (entry != NULL && entry->has_text) {
        uint64_t epoch = copy->epoch;
        struct plan plan = at_best(copy, need_lease(copy, need), need);
        if (epoch == copy->epoch) return plan;
    }
    entry = entry_of(copy, sha, need.now_ns);
    if (entry == NULL) return plan_refuse(ANSWER_FAILED, "out of memory");
    entry->wanted_until_ns = need.now_ns + copy->host->deadline_ns;
    if (!serves(&entry->inquiry, need)) ask(copy, entry, CATALOG_LOOK);
    return plan_for(&entry->inquiry, need);
}

struct plan copy_need_function(struct catalog_copy *copy, struct bytes name, struct copy_need need)
{
    bool fresh = copy->known && copy->asked_ns >= need.since_ns;
    return fresh || copy_function(copy, name) != NULL ? need_lease(copy, need) : renew(copy, need);
}

static bool is_stored(const struct catalog_copy *copy, const struct entry *entry, bool loaded)
{
    return entry != NULL && entry->stored &&
        (entry->place == 0 || (!loaded && entry->place >= copy->oldest_place));
}

struct plan copy_add(struct catalog_copy *copy, const struct sha *sha, struct bytes text,
    bool loaded, struct copy_need need)
{
    enum { UNANSWERED_MAX = 64 };
    if (is_stored(copy, entry_find(copy, sha), loaded)) {
        struct plan plan = need_lease(copy, need);
        if (!loaded) plan = at_best(copy, plan, need);
        if (plan.action != PLAN_PASS || is_stored(copy, entry_find(copy, sha), loaded)) return plan;
    }
    struct entry *entry = entry_of(copy, sha, need.now_ns);
    if (entry == NULL || !take_text(copy, entry, text))
        return loaded ? plan_refuse(ANSWER_FAILED, "out of memory") : plan_of(PLAN_PASS);
    const struct inquiry *inquiry = &entry->inquiry;
    bool failed_lately =
        inquiry->failure.error != ANSWER_SOUND && need.now_ns < inquiry->answered_ns + RETRY_NS;
    /* nobody waits for these then, so they would pile up */
    bool spared =
        !loaded && (failed_lately || (copy->unreachable && copy->unanswered >= UNANSWERED_MAX));
    if (!inquiry->open && !has_failed(inquiry, need) && !spared)
        ask(copy, entry, loaded ? CATALOG_LOAD : CATALOG_SEEN);
    struct plan plan = plan_for(inquiry, need);
    return loaded ? plan : at_best(copy, plan, need);
}

/* ---- changes made here ---- */

void copy_outdate(struct catalog_copy *copy)
{
    copy->known = false;
    copy->changes++;
}

bool copy_is_outdated(const struct catalog_copy *copy)
{
    return !copy->known;
}

enum err copy_read_libraries(struct catalog_copy *copy)
{
    struct bytes libraries;
    uint64_t version;
    ASSERT(!copy->known);
    TRY(catalog_libraries(copy->host->node, NODE_PENDING, &libraries, &version));
    if (version == copy->figures.library_version) return OK;
    return take_libraries(copy, libraries, version) ? OK : ERR_NOMEM;
}

const struct copy_figures *copy_figures(const struct catalog_copy *copy)
{
    return &copy->figures;
}

void copy_free(struct catalog_copy *copy)
{
    if (copy == NULL) return;
    LIST_EACH (&copy->by_use, struct entry, by_use, entry)
        entry_free(copy, entry);
    rpc_cancel(&copy->renewal.rpc);
    table_deinit(&copy->entries);
    buffer_deinit(&copy->libraries);
    free(copy->functions.at);
    free(copy);
}
