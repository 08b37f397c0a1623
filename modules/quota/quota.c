#include "modules/quota/quota.h"

#include <stdio.h>

#include "base/progress.h"
#include "cluster/node/buckets/usage.h"
#include "cluster/node/level.h"
#include "exec/call/mode.h"
#include "exec/call/wait.h"
#include "modules/quota/quota_book.h"

/* What a command adds is known only when it has run: an overwrite adds no key, RENAME takes one away, a collection
 * grows by pages. So nothing is guessed from arguments, and no command knows of quotas. */

/* Who removes may make a collection longer by a page, and who reads a
 * stream in a group notes what is pending: without either a full bucket could not be emptied. */
static bool quota_concerns(const struct command *command)
{
    bool never =
        command_has(command, COMMAND_REMOVES | COMMAND_NAMES) || command->kind == KIND_STREAM_READ;
    return command_has(command, COMMAND_WRITE) && (!never || command_has(command, COMMAND_SCRIPT));
}

void quota_before(struct call *call, struct quota_mark *mark_out)
{
    struct op_host *host = call->host;
    /* the commands that these run are judged; a wrapper is judged as well, with the reply that it stores */
    bool runs_others = command_has(call->command, COMMAND_EXEC | COMMAND_SCRIPT) ||
        call->command->kind == KIND_FENCE;
    uint32_t skipped;
    if (host->depth == 0 && call->scripts_ns == NULL) host->quotas->write++;
    host->quotas->peeks = false;
    mark_out->outbox = host->outbox.size;
    mark_out->answer = answer_size(&call->answer);
    mark_out->keys_found = host->keys_found;
    mark_out->judged = call_has(call, MODE_LEADERS) && quota_concerns(call->command) &&
        !runs_others && !call->replays && node_txn_mark(call->node, &mark_out->node);
    const struct command *inner = mark_out->judged && command_has(call->command, COMMAND_WRAPS)
        ? command_inner(call->command, call->argc, call->argv, &skipped)
        : NULL;
    mark_out->frees = inner != NULL && !quota_concerns(inner);
}

static void touch_keys(struct call *call, struct evictor *evictor, const struct quota_mark *mark)
{
    const struct command *command = call->command;
    struct key_list keys;
    bool writes = command_has(command, COMMAND_WRITE);
    if (call->client->no_touch && !writes && strcmp(command->name, "touch") != 0) return;
    if (command_has(command, COMMAND_SCRIPT | COMMAND_WRAPS | COMMAND_NAMES | COMMAND_DELETES) ||
        (!writes && (call->host->keys_found == mark->keys_found || call->host->quotas->peeks)) ||
        !command_keys(command, call->argc, call->argv, &keys))
        return;
    for (uint32_t i = 0; i < keys.count; i++) {
        progress_count(i);
        struct bytes key = key_list_at(&keys, i);
        if (key.size <= KEY_SIZE_MAX) evictor_touch(evictor, key, writes);
    }
}

static void take_back(struct call *call, const struct quota_mark *mark)
{
    call_rollback(call, &(struct call_savepoint){mark->node, mark->outbox});
    answer_back(&call->answer, mark->answer);
}

/* A script or an EXEC waits before its first growth or not at all. */
static bool has_to_wait(struct call *call, struct book *book, const struct node_growth *growth)
{
    uint64_t write = call->host->quotas->write;
    if (book->passed != write && !book_admits(book, growth->drift)) {
        book->awaited = true;
        if (call->execution == NULL || !call->execution->late) return true;
        book->hurried = true;
    }
    book->passed = write;
    book->grown_ns = op_turn_ns(call->host);
    return false;
}

/* Evictions will make room for it. */
static bool makes_room(struct book *book, const struct node_growth *growth, int measure)
{
    const struct bucket_quota *quota = &book->ledger.quota;
    uint64_t rank;
    if (book->evictor == NULL || growth->all.of[measure] > quota->most.of[measure]) return false;
    /* without keys, stored replies and jobs fill the bucket, and those are never evicted */
    if (ledger_total(&book->ledger).of[QUOTA_KEYS] <= growth->drift.of[QUOTA_KEYS] &&
        node_level(book->host->node) >= LEVEL_USAGE)
        return false;
    return !policy_is_volatile(quota->policy) || ledger_coldest(&book->ledger, &rank) != 0 ||
        evictor_search(book->evictor) != 0;
}

/* Returns the measure of which there is too much; QUOTA_MEASURES: none. A full bucket must be emptied, so the stored
 * reply of a command that `frees` room is refused only if that has removed nothing, and then at twice the quota. */
static int find_excess(struct book *book, const struct node_growth *growth, bool frees)
{
    if (frees && growth->removed) return QUOTA_MEASURES;
    struct quota_amount total = ledger_total(&book->ledger);
    quota_add(&total, growth->drift, -1);
    quota_add(&total, growth->all, 1);
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        int64_t most = book->ledger.quota.most.of[i];
        if (most != 0 && growth->all.of[i] > 0 && total.of[i] - (frees ? most : 0) > most &&
            !makes_room(book, growth, i))
            return i;
    }
    return QUOTA_MEASURES;
}

const char *quota_refusal(const struct op_host *host)
{
    return host->quotas->refusal;
}

static void refuse(struct call *call, struct book *book, int measure)
{
    struct op_host *host = call->host;
    const char *name = node_bucket_name(call->node, book->bucket);
    snprintf(host->quotas->refusal, sizeof host->quotas->refusal,
        "command not allowed: bucket '%s' would be over its quota of %lld %s%s; nothing was "
        "changed",
        name != NULL ? name : "", (long long)book->ledger.quota.most.of[measure],
        measure == QUOTA_KEYS ? "keys" : "bytes",
        book->evictor != NULL ? ", whatever is evicted" : "");
    answer_error(&call->answer, ANSWER_OVER_QUOTA, "%s", host->quotas->refusal);
    book->refusals++;
}

static bool grows(const struct book *book, const struct node_growth *growth)
{
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        if (book->ledger.quota.most.of[i] != 0 && growth->all.of[i] > 0) return true;
    }
    return false;
}

static void judge(struct call *call, const struct quota_mark *mark)
{
    struct node_growth growths[NODE_GROWTHS_MAX];
    uint32_t count = node_txn_growth(call->node, &mark->node, growths);
    for (const struct node_growth *growth = growths; growth < growths + count; growth++) {
        struct book *book = book_of(call->host, growth->bucket);
        if (book == NULL || !grows(book, growth)) continue;
        book_open(book);
        if (has_to_wait(call, book, growth)) {
            take_back(call, mark);
            call_retry(call, RETRY_QUOTA);
            if (call->execution != NULL) call->execution->awaits = book_line_up(book);
            return;
        }
        int measure = find_excess(book, growth, mark->frees);
        if (measure == QUOTA_MEASURES) continue;
        take_back(call, mark);
        refuse(call, book, measure);
        return;
    }
}

void quota_after(struct call *call, const struct quota_mark *mark)
{
    struct book *book = book_of(call->host, call->bucket);
    if (call->abort || call->answer.error != ANSWER_SOUND) return;
    /* others hear of room at once */
    if (book != NULL && command_has(call->command, COMMAND_WRITE)) book_open(book);
    if (mark->judged && !call_waits(call)) judge(call, mark);
    if (book != NULL && book->evictor != NULL && call->answer.error == ANSWER_SOUND)
        touch_keys(call, book->evictor, mark);
}

void quota_run(struct call *call, void (*run)(struct call *call))
{
    struct quota_mark mark;
    quota_before(call, &mark);
    run(call);
    quota_after(call, &mark);
}

bool quota_is_open(struct op_host *host, const struct queued_command *queued)
{
    struct book *book = quota_concerns(queued->command) ? book_of(host, queued->bucket) : NULL;
    if (book == NULL) return true;
    book_open(book);
    if (book_admits(book, (struct quota_amount){0})) return true;
    book->awaited = true;
    quota_tend(host);
    return false;
}

bool quota_is_awaited(const struct node_execution *execution)
{
    return (execution->awaits ^ QUOTA_AWAITS) >> QUOTA_AWAITS_BITS == 0;
}

bool quota_key_use(struct call *call, struct bytes key, struct heat_use *use_out)
{
    const struct book *book = book_of(call->host, call->bucket);
    if (book == NULL || book->evictor == NULL || read_phase_gives_up()) return false;
    call->host->quotas->peeks = true;
    *use_out = evictor_use_of(book->evictor, key);
    return true;
}
