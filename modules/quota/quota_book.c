#include "modules/quota/quota_book.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/units.h"
#include "cluster/node/buckets/usage.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/membership.h"
#include "exec/call/collections.h"
#include "modules/search/search.h"

/* The driver of the ledgers: it gives them the figures of this node's ranges, carries their messages, and evicts.
 *
 *   u8 QUOTA_WORD | u16 bucket | u32 generation of its number | u8 enum kind | a ledger's or an evictor's message */

enum kind { KIND_LEDGER, KIND_USES };

enum {
    SWEEP_MS = 20,
    ASK_AGAIN_MS = 40,
    ROUND_MS = 500, /* between rounds that only reports need, */
    ROUND_MS_EACH = 100, /* or so long for each leader */
    ROUNDS_AT_ONCE = 8, /* of these, in one sweep */
    RANKS_MS = 20, /* who evicts wants to know so often whether others have colder keys */
    TIDY_MS = 2000,
    COUNT_KEYS = 1000, /* in one transaction */
    STEPS_LEAST = 64, /* of evicting, in a turn, whatever time it has left */
    WOKEN_AT_ONCE = 2,
};

/* ---- this node's ranges ---- */

static uint64_t term_of(const struct node *node, uint32_t range)
{
    return node_serves(node, (uint16_t)range) ? node_term(node, (uint16_t)range) : 0;
}

static void take_stock(struct book *book)
{
    struct node *node = book->host->node;
    struct ledger *ledger = &book->ledger;
    book->counts = false;
    for (uint32_t range = ledger->first; range <= ledger->last; range++) {
        struct quota_amount use = {0};
        uint64_t term = term_of(node, range);
        bool counted = term != 0 && node_use(node, (uint16_t)range, book->bucket, &use);
        struct ledger_range *known = ledger_range(ledger, (uint16_t)range);
        if (term != 0 && term != known->term) known->since_ns = op_turn_ns(book->host);
        ledger_lead(ledger, (uint16_t)range, term, use, counted);
        book->counts = book->counts || (term != 0 && !counted);
    }
    ledger_add_up(ledger);
    book->drift = node_use_drift(node, book->bucket);
    book->turn = book->host->turn;
    book->lead_changes = node_lead_changes(node);
}

static bool leads_the_same(const struct book *book)
{
    /* the node's drift also has that of a range which it has led only in between */
    if (book->lead_changes != node_lead_changes(book->host->node)) return false;
    for (uint32_t id = book->ledger.first; id <= book->ledger.last; id++) {
        const struct ledger_range *range = ledger_range(&book->ledger, (uint16_t)id);
        if (term_of(book->host->node, id) != (range->own ? range->term : 0)) return false;
    }
    return true;
}

static void follow(struct book *book)
{
    if (book->turn != book->host->turn && !leads_the_same(book)) take_stock(book);
    book->turn = book->host->turn;
    quota_add(&book->ledger.own, book->drift, -1);
    book->drift = node_use_drift(book->host->node, book->bucket);
    quota_add(&book->ledger.own, book->drift, 1);
}

void book_open(struct book *book)
{
    follow(book);
    list_move_last(&book->host->quotas->due, &book->link);
}

void quota_note_garbage(struct op_host *host, uint16_t bucket, uint16_t range, struct bytes chore)
{
    struct book *book = book_of(host, bucket);
    if (book == NULL || book->ledger.quota.most.of[QUOTA_BYTES] == 0 ||
        book->garbage_count == GARBAGE_MAX)
        return;
    struct garbage *garbage = &book->garbage[book->garbage_count++];
    ASSERT(chore.size == sizeof garbage->chore);
    *garbage = (struct garbage){.write = host->quotas->write, .range = range};
    memcpy(garbage->chore, chore.at, chore.size);
    book->stale = true; /* other leaders must hear of it before they evict */
}

/* An earlier write has left garbage, and this one might be refused for it. */
static bool waits_for_garbage(const struct book *book, struct quota_amount growth)
{
    if (book->garbage_count == 0 || book->garbage[0].write == book->host->quotas->write ||
        book->evictor != NULL)
        return false;
    int64_t used = ledger_total(&book->ledger).of[QUOTA_BYTES] - growth.of[QUOTA_BYTES];
    return book->ledger.quota.most.of[QUOTA_BYTES] - used < NODE_REQUEST_SHORT;
}

bool book_admits(const struct book *book, struct quota_amount growth)
{
    uint64_t rank;
    if (!ledger_is_open(&book->ledger, growth) || waits_for_garbage(book, growth)) return false;
    if (book->evictor == NULL || ledger_keeps_up(&book->ledger, growth)) return true;
    return book->coldest == 0 &&
        ledger_coldest(&book->ledger, &rank) == 0; /* to wait is of no use */
}

/* Every range begins at once, for writes are seen only from then on. */
static void count(struct book *book)
{
    struct op_host *host = book->host;
    for (uint32_t id = book->ledger.first; id <= book->ledger.last; id++) {
        const struct ledger_range *range = ledger_range(&book->ledger, (uint16_t)id);
        struct quota_amount use;
        if (!range->own || range->counted || term_of(host->node, id) == 0) continue;
        if (range->use.of[QUOTA_KEYS] == 0)
            (void)node_use_count(host->node, (uint16_t)id, book->bucket, 1);
        while (!node_use(host->node, (uint16_t)id, book->bucket, &use) && op_in_time(host) &&
            node_use_count(host->node, (uint16_t)id, book->bucket, COUNT_KEYS)) {
        }
    }
    take_stock(book);
}

/* ---- evicting ---- */

enum { NEARLY_AS_COLD = 3, AS_COLD = 4, MUCH_COLDER = 32 }; /* in quarters */

static bool is_positive(struct quota_amount amount)
{
    return amount.of[QUOTA_KEYS] > 0 || amount.of[QUOTA_BYTES] > 0;
}

/* Writers wait meanwhile, and others have their turn. */
static bool has_time(struct book *book)
{
    if (book->steps_turn != book->host->turn) book->steps = 0;
    book->steps_turn = book->host->turn;
    if (book->steps++ < STEPS_LEAST || op_in_time(book->host)) return true;
    list_move_last(&book->host->quotas->later, &book->link);
    return false;
}

/* 0: it is done. */
static uint64_t chore_version(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    struct value chore;
    bool found = node_serves(node, range) &&
        node_get_in(node, NODE_PENDING, range, bucket, key, &chore) == OK;
    return found ? chore.version : 0;
}

/* Removes garbage ahead of its time. A chore that does not get on is left to its time, as any other. */
static void collect_garbage(struct book *book)
{
    struct node *node = book->host->node;
    uint16_t bucket = NODE_CHORE_BUCKETS + book->bucket;
    while (book->garbage_count > 0 && has_time(book)) {
        uint16_t range = book->garbage[0].range;
        struct bytes key = bytes_of(book->garbage[0].chore, sizeof book->garbage[0].chore);
        uint64_t before = chore_version(node, range, bucket, key);
        if (before != 0) chore_due(book->host, range, bucket, key);
        uint64_t after = chore_version(node, range, bucket, key);
        if (after != 0 && after != before) continue;
        book->garbage_count--;
        memmove(book->garbage, book->garbage + 1, book->garbage_count * sizeof *book->garbage);
    }
    follow(book);
}

/* Garbage is colder than any key, so other leaders evict nothing for it. */
static void rank(struct book *book)
{
    book->coldest = 0;
    if (book->evictor == NULL) return;
    book->coldest = book->garbage_count > 0 ? UINT64_MAX : evictor_search(book->evictor);
}

/* A step towards less, if this node has a key that is so many quarters as cold as `rival`. False: there was none. */
static bool shrink(struct book *book, uint64_t rival, uint32_t quarters)
{
    struct eviction eviction;
    rank(book);
    if (book->garbage_count > 0) {
        collect_garbage(book);
        return true;
    }
    if (book->coldest == 0 || !heat_is_as_cold(book->coldest, rival, quarters)) return false;
    if (search_has_garbage(book->host, book->bucket) || !evictor_evict(book->evictor, &eviction)) {
        list_move_last(&book->host->quotas->later, &book->link);
        return false;
    }
    book->evictions++;
    quota_host(book->host)->keys_evicted++;
    if (eviction.large && node_level(book->host->node) < LEVEL_USAGE) {
        quota_note_garbage(book->host, book->bucket, eviction.range,
            bytes_of(eviction.chore, sizeof eviction.chore));
    }
    follow(book);
    return true;
}

static bool is_far_over(const struct ledger *ledger)
{
    enum { PART = 20 };
    struct quota_amount excess = ledger_excess(ledger);
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        if (excess.of[i] > ledger->quota.most.of[i] / PART + ledger->leaders) return true;
    }
    return false;
}

/* Returns who is to go on, as it has colder keys; 0: nobody. */
static uint16_t evict(struct book *book)
{
    struct ledger *ledger = &book->ledger;
    bool hurried = book->hurried;
    uint64_t rival;
    book->hurried = false;
    if (!ledger->introduced || !is_positive(ledger_excess(ledger))) return 0;
    uint16_t other = ledger_coldest(ledger, &rival);
    /* who only hears of a small excess leaves it to the writers: all that it has may be hot */
    bool writes = op_turn_ns(book->host) - book->grown_ns < RANKS_MS * MILLISECOND;
    uint32_t quarters = writes || is_far_over(ledger) ? NEARLY_AS_COLD : MUCH_COLDER;
    if (op_turn_ns(book->host) - ledger->ended_ns >= RANKS_MS * MILLISECOND) book->stale = true;
    while (ledger_may_evict(ledger) && has_time(book)) {
        if (!shrink(book, hurried ? 0 : rival, quarters)) return other;
    }
    return 0;
}

/* More than other leaders can have added unheard is free: the one that asks has not heard of a deletion yet. */
static bool has_clear_room(const struct ledger *ledger)
{
    enum { PART = 20 };
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        int64_t most = ledger->quota.most.of[i];
        if (most != 0 && ledger_total(ledger).of[i] + ledger->leaders >= most - most / PART)
            return false;
    }
    return ledger->introduced;
}

static void evict_for_other(struct book *book, const struct ledger_note *note)
{
    struct quota_amount left = note->evict;
    while (is_positive(left) && !has_clear_room(&book->ledger) && has_time(book)) {
        quota_add(&left, book->ledger.own, -1);
        if (!shrink(book, note->coldest, AS_COLD)) return;
        quota_add(&left, book->ledger.own, 1);
    }
}

/* ---- rounds ---- */

static void put_head(const struct book *book, enum kind kind, struct buffer *message)
{
    codec_put_u8(message, QUOTA_WORD);
    codec_put_u16(message, book->bucket);
    codec_put_u32(message, book->generation);
    codec_put_u8(message, (uint8_t)kind);
}

static void tell(struct book *book, uint16_t to, struct ledger_note note)
{
    struct buffer message = {0};
    note.coldest = book->coldest;
    put_head(book, KIND_LEDGER, &message);
    ledger_write(&book->ledger, &note, &message);
    if (!message.failed) node_tell(book->host->node, to, buffer_view(&message), bytes_of("", 0));
    buffer_deinit(&message);
}

struct addressees {
    uint32_t count;
    uint16_t at[NODE_MEMBERS_MAX];
};

static void add_addressee(struct addressees *all, const struct node *node, uint16_t number)
{
    if (number == 0 || number == node_number(node) || all->count == NODE_MEMBERS_MAX) return;
    if (!array_has_u16(all->at, all->count, number)) all->at[all->count++] = number;
}

/* At first the leaders of all other ranges; `again` whoever may lead those that are still awaited. */
static void find_addressees(const struct book *book, bool again, struct addressees *out)
{
    const struct node *node = book->host->node;
    out->count = 0;
    for (uint32_t id = book->ledger.first; id <= book->ledger.last; id++) {
        const struct ledger_range *range = ledger_range(&book->ledger, (uint16_t)id);
        if (range->own || (again && !range->awaited)) continue;
        uint16_t leader = node_range_leader(node, (uint16_t)id);
        add_addressee(out, node, leader);
        if (!again && leader != 0) continue;
        add_addressee(out, node, range->speaker);
        add_addressee(out, node, node_preferred_leader(node, (uint16_t)id));
    }
}

/* To whoever may lead one of its ranges next, or does so while this node serves stale reads. */
static void tell_uses(struct book *book)
{
    struct node *node = book->host->node;
    struct buffer *news = evictor_news(book->evictor), head = {0};
    struct addressees all = {0};
    for (uint32_t id = book->ledger.first; id <= book->ledger.last; id++) {
        struct node_voters voters;
        if (!node_voters(node, (uint16_t)id, &voters)) continue;
        for (uint32_t i = 0; i < voters.count; i++)
            add_addressee(&all, node, voters.at[i]);
    }
    put_head(book, KIND_USES, &head);
    for (uint32_t i = 0; i < all.count && !head.failed && !news->failed; i++)
        node_tell(node, all.at[i], buffer_view(&head), buffer_view(news));
    buffer_deinit(&head);
    buffer_deinit(news);
}

static void ask(struct book *book, uint16_t evictor)
{
    struct ledger *ledger = &book->ledger;
    struct addressees all;
    take_stock(book);
    find_addressees(book, ledger->asking, &all);
    if (all.count > 0) rank(book);
    if (!ledger->asking) ledger_begin_round(ledger, all.count, op_turn_ns(book->host));
    book->asked_ns = op_turn_ns(book->host);
    book->stale = false;
    for (uint32_t i = 0; i < all.count; i++) {
        struct ledger_note note = {.asks = true, .round = ledger->round};
        if (all.at[i] == evictor) note.evict = ledger_portion(ledger);
        tell(book, all.at[i], note);
    }
    ledger_settle(ledger, op_turn_ns(book->host));
    /* if nobody had to be asked, what has waited for the round goes on */
    if (!ledger->asking) list_move_last(&book->host->quotas->later, &book->link);
}

static uint64_t awaits_of(const struct book *book, uint32_t place)
{
    return QUOTA_AWAITS | (uint64_t)book->bucket << 32 | place;
}

uint64_t book_line_up(struct book *book)
{
    book->line_turn = book->host->turn;
    return awaits_of(book, book->line_end++);
}

/* Thousands may wait for the few keys that a round allows: each that has run calls the next ones. A request stands in
 * its place only when its evaluation has returned, so the newest place may be empty and not be given up. */
static void wake(struct book *book, uint32_t most)
{
    struct op_host *host = book->host;
    while (book->line_first != book->line_end && most > 0) {
        uint64_t awaits = awaits_of(book, book->line_first);
        bool taken = node_awaited(host->node, awaits);
        if (!taken && book->line_first + 1 == book->line_end && book->line_turn == host->turn) {
            list_move_last(&host->quotas->later, &book->link);
            break;
        }
        book->line_first++;
        most -= taken;
        node_wake(host->node, awaits);
    }
    book->awaited = book->line_first != book->line_end;
    host->wake(host->ctx);
}

static void tend(struct book *book)
{
    struct op_host *host = book->host;
    struct ledger *ledger = &book->ledger;
    follow(book);
    if (book->counts) count(book);
    if (book->counts) list_move_last(&host->quotas->later, &book->link);
    if (book->garbage_count > 0) collect_garbage(book);
    ledger_settle(ledger, op_turn_ns(host));
    uint16_t evictor = book->evictor == NULL ? 0 : evict(book);
    if (!ledger->asking) {
        if (evictor != 0 || book->stale || ledger_wants_round(ledger)) ask(book, evictor);
    } else if (op_turn_ns(host) - book->asked_ns >= ASK_AGAIN_MS * MILLISECOND) {
        ask(book, 0);
    }
    if (!book->awaited || !book_admits(book, (struct quota_amount){0})) return;
    wake(book, WOKEN_AT_ONCE);
}

static void tend_all(struct list *list)
{
    for (size_t left = list->count; left > 0; left--) {
        struct book *book = LIST_HEAD_OF(list, struct book, link);
        list_remove(&book->link);
        tend(book);
    }
}

void quota_tend_due(struct op_host *host)
{
    host->quotas->write++;
    tend_all(&host->quotas->due);
}

/* ---- the books ---- */

static void book_free(struct book *book)
{
    if (book == NULL) return;
    list_remove(&book->link);
    evictor_free(book->evictor);
    ledger_deinit(&book->ledger);
    free(book);
}

static void quota_close(struct op_host *host)
{
    if (host->quotas == NULL) return;
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX; id++)
        book_free(host->quotas->books[id]);
    heat_deinit(&host->quotas->heat);
    free(host->quotas);
    host->quotas = NULL;
}

static struct book *book_new(struct op_host *host, uint16_t bucket, uint16_t first, uint16_t last)
{
    struct book *book = calloc(1, sizeof *book);
    if (book == NULL ||
        ledger_init(&book->ledger, first, last, node_starts(host->node) << 40) != OK) {
        free(book);
        return NULL;
    }
    book->host = host;
    book->bucket = bucket;
    book->generation = node_bucket_generation(host->node);
    take_stock(book);
    return book;
}

/* False: no memory. */
static bool set_quota(struct book *book, const struct bucket_quota *quota)
{
    struct op_host *host = book->host;
    struct heat *heat = &host->quotas->heat;
    if (quota->serial == book->ledger.quota.serial) return true;
    evictor_free(book->evictor);
    book->evictor = NULL;
    book->coldest = 0;
    if (quota_evicts(quota)) {
        if (heat->slots == NULL && heat_init(heat, HEAT_KEYS, host->seed) != OK) return false;
        book->evictor = evictor_new(host, heat, &book->ledger, book->bucket);
        if (book->evictor == NULL) return false;
    }
    ledger_set_quota(&book->ledger, quota);
    list_move_last(&host->quotas->due, &book->link);
    return true;
}

/* The bucket has a book if its quota limits. False: no memory. */
static bool follow_bucket(struct op_host *host, uint16_t bucket)
{
    struct node *node = host->node;
    const struct bucket_quota *quota = &node_bucket_settings(node, bucket)->quota;
    if (host->quotas == NULL && !quota_limits(quota)) return true;
    if (host->quotas == NULL) host->quotas = calloc(1, sizeof *host->quotas);
    if (host->quotas == NULL) return false;
    struct book **book = &host->quotas->books[bucket];
    uint16_t only = node_bucket_range(node, bucket), first = only != 0 ? only : 1;
    uint16_t last = only != 0 ? only : (uint16_t)node_ranges(node);
    if (*book != NULL &&
        (!quota_limits(quota) || (*book)->ledger.first != first || (*book)->ledger.last != last ||
            node_bucket_state(node, bucket, (*book)->generation) != NODE_BUCKET_THERE)) {
        wake(*book, UINT32_MAX);
        book_free(*book);
        *book = NULL;
    }
    if (!quota_limits(quota)) return true;
    if (*book == NULL) *book = book_new(host, bucket, first, last);
    return *book != NULL && set_quota(*book, quota);
}

/* Without memory it is tried again in the next turn. */
static void follow_table(struct op_host *host)
{
    uint64_t version = node_table_version(host->node);
    bool whole = true, any = false;
    if (version == quota_host(host)->table_seen) return;
    for (uint32_t id = 0; id < node_bucket_count(host->node); id++) {
        whole = follow_bucket(host, (uint16_t)id) && whole;
        any = any || book_of(host, (uint16_t)id) != NULL;
    }
    if (!any) quota_close(host);
    if (whole) quota_host(host)->table_seen = version;
}

static bool has_drifted(const struct book *book)
{
    struct quota_amount drift = node_use_drift(book->host->node, book->bucket);
    return memcmp(&drift, &book->drift, sizeof drift) != 0;
}

/* Finds the buckets that are to be tended although no command has written there: keys have expired, or were cleared;
 * rounds are due, or under way. */
static void quota_sweep(struct op_host *host)
{
    struct quotas *quotas = host->quotas;
    if (quotas == NULL) return;
    uint32_t buckets = node_bucket_count(host->node), first = quotas->sweep_at, begun = 0;
    quotas->sweep_ns = op_turn_ns(host) + SWEEP_MS * MILLISECOND;
    for (uint32_t i = 1; i <= buckets; i++) {
        struct book *book = quotas->books[(first + i) % buckets];
        if (book == NULL) continue;
        if (book->evictor != NULL && evictor_news(book->evictor)->size > 0) tell_uses(book);
        uint64_t pause_ms = (uint64_t)book->ledger.leaders * ROUND_MS_EACH;
        bool due = !book->ledger.asking && begun < ROUNDS_AT_ONCE &&
            op_turn_ns(host) - book->ledger.ended_ns >=
                (pause_ms > ROUND_MS ? pause_ms : ROUND_MS) * MILLISECOND;
        if (due) quotas->sweep_at = book->bucket;
        begun += due;
        book->stale = book->stale || due;
        if (due || book->ledger.asking || book->awaited || has_drifted(book))
            list_move_last(&quotas->due, &book->link);
    }
}

void quota_turn(struct op_host *host)
{
    follow_table(host);
    if (op_turn_ns(host) >= quota_host(host)->tidy_ns) {
        quota_host(host)->tidy_ns = op_turn_ns(host) + TIDY_MS * MILLISECOND;
        node_use_tidy(host->node);
    }
    if (host->quotas == NULL) return;
    if (op_turn_ns(host) >= host->quotas->sweep_ns) quota_sweep(host);
    tend_all(&host->quotas->later);
    quota_tend(host);
}

static void quota_told(struct op_host *host, uint16_t from, struct bytes message)
{
    struct codec_reader reader = {.rest = bytes_skip(message, 1)};
    uint16_t bucket = codec_get_u16(&reader);
    uint32_t generation = codec_get_u32(&reader);
    uint8_t kind = codec_get_u8(&reader);
    struct ledger_note note;
    follow_table(host);
    struct book *book = book_of(host, bucket);
    if (book == NULL || node_bucket_state(host->node, bucket, generation) != NODE_BUCKET_THERE)
        return;
    if (kind == KIND_USES && book->evictor != NULL) evictor_learn(book->evictor, &reader);
    if (kind != KIND_LEDGER) return;
    take_stock(book);
    if (!ledger_read(&book->ledger, from, &reader, &note)) return;
    ledger_add_up(&book->ledger);
    if (note.asks) {
        if (book->counts) count(book);
        if (book->evictor != NULL) evict_for_other(book, &note);
        take_stock(book);
        rank(book);
        if (book->ledger.own_count > 0) tell(book, from, (struct ledger_note){.round = note.round});
    }
    list_move_last(&host->quotas->due, &book->link);
}

const char *quota_check(struct op_host *host, uint16_t bucket)
{
    struct book *book = book_of(host, bucket);
    struct quota_amount own = {0};
    if (book == NULL || !leads_the_same(book)) return NULL;
    for (uint32_t range = book->ledger.first; range <= book->ledger.last; range++) {
        struct quota_amount use;
        if (term_of(host->node, range) == 0) continue;
        if (!node_use(host->node, (uint16_t)range, bucket, &use)) return NULL;
        quota_add(&own, use, 1);
    }
    quota_add(&own, node_use_drift(host->node, bucket), -1);
    quota_add(&own, book->drift, 1);
    return memcmp(&own, &book->ledger.own, sizeof own) == 0
        ? NULL
        : "the ledger differs from the counts of the ranges that the node leads";
}

struct quota_figures quota_figures(struct op_host *host, uint16_t bucket)
{
    const struct bucket_settings *settings = node_bucket_settings(host->node, bucket);
    struct quota_figures figures = {0};
    if (settings != NULL) figures.quota = settings->quota;
    struct book *book = settings == NULL ? NULL : book_of(host, bucket);
    if (book == NULL) return figures;
    follow(book);
    figures.use = ledger_total(&book->ledger);
    figures.refusals = book->refusals;
    figures.evictions = book->evictions;
    return figures;
}

bool quota_has_room(struct op_host *host, uint16_t bucket, size_t bytes)
{
    struct quota_figures figures = quota_figures(host, bucket);
    int64_t most = figures.quota.most.of[QUOTA_BYTES];
    return most == 0 || figures.use.of[QUOTA_BYTES] + (int64_t)bytes <= most;
}

struct module quota_module = {.turn = quota_turn,
    .ending = quota_tend,
    .close = quota_close,
    .message = quota_told,
    .message_first = QUOTA_WORD,
    .message_last = QUOTA_WORD,
    .flushed = quota_sweep};
