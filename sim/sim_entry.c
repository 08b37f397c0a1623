#include <stdio.h>
#include <string.h>

#include "sim/sim_caller.h"

/* Simulated clients that speak of versions and pages, as those of HTTP do: server/http/data.c is the same for real
 * ones. */

/* ---- one key ---- */

static void look_at_ticket(struct asked_entry *entry)
{
    struct node *node = entry->client.host->node;
    enum ticket_state state = entry->ticket == 0 ? TICKET_DONE : node_ticket(node, entry->ticket);
    if (state == TICKET_WAITING) return;
    if (state != TICKET_DONE)
        entry->error = state == TICKET_UNKNOWN ? ANSWER_UNKNOWN : ANSWER_UNAVAILABLE;
    entry->state = ASKED_TOLD;
    entry->caller->workload->cluster->machines[entry->caller->machine].has_answers = true;
}

static void on_answered(struct op_client *client, size_t before, ticket_t ticket)
{
    struct asked_entry *entry = (struct asked_entry *)client;
    struct versioned_answer answer = versioned_get_answer(buffer_view(&entry->out));
    ASSERT(before == 0 && entry->state == ASKED_ELSEWHERE);
    entry->error = answer.error;
    entry->result = answer.result;
    entry->version = answer.version;
    entry->value = HISTORY_NONE;
    if (answer.error == ANSWER_SOUND && answer.result == VERSIONED_FOUND)
        entry->value = history_intern(&entry->caller->workload->history, answer.text);
    buffer_deinit(&entry->out);
    entry->ticket = ticket;
    entry->state = ASKED_HELD;
    look_at_ticket(entry);
}

static void on_resume(struct op_client *client)
{
    (void)client; /* it has one command */
}

static void close_entry(struct asked_entry *entry)
{
    if (entry->state != ASKED_NOTHING) op_client_close(&entry->client);
    buffer_deinit(&entry->out);
    entry->state = ASKED_NOTHING;
}

static struct versioned_request request_of(
    const struct history *history, const struct operation *operation, struct bytes version)
{
    bool compares = operation->kind == HISTORY_CAS;
    struct versioned_request request = {.method = VERSIONED_PUT,
        .key = bytes_of_text(operation->keys[0]),
        .if_match = versioned_condition(compares, version),
        .if_none_match = versioned_condition(operation->kind == HISTORY_SETNX, bytes_of_text("*")),
        .sequence = operation->sequence};
    if (operation->sequence > 0) request.client = bytes_of_text(operation->client);
    if (operation->kind == HISTORY_GET) request.method = VERSIONED_GET;
    if (operation->kind == HISTORY_DEL || (compares && operation->arguments[0] == HISTORY_NONE))
        request.method = VERSIONED_DELETE;
    if (request.method == VERSIONED_PUT)
        request.value = history_bytes(history, operation->arguments[0]);
    return request;
}

static void start(struct machine *machine, struct asked_entry *entry)
{
    static const struct op_door door = {.answered = on_answered, .resume = on_resume};
    char version[32];
    const struct operation *operation = entry->operation;
    snprintf(version, sizeof version, "\"%llu\"", (unsigned long long)operation->version);
    struct versioned_request request =
        request_of(&entry->caller->workload->history, operation, bytes_of_text(version));
    struct versioned_arguments arguments;
    versioned_put_request(&request, &arguments);
    if (entry->state != ASKED_LACKS_ROOM) {
        entry->client = (struct op_client){.host = &machine->op,
            .door = &door,
            .out = &entry->out,
            .dialect = RESP_VERSIONED,
            .address = "simulated",
            .name = "simulated",
            .known = true};
    }
    entry->state = ASKED_ELSEWHERE;
    if (op_submit(&entry->client, arguments.argc, arguments.argv,
            arguments_size(arguments.argc, arguments.argv)))
        return;
    entry->state = ASKED_LACKS_ROOM;
    machine->lacks_room = true;
}

/* What an answer says about the key. */
static enum history_outcome outcome_of(struct asked_entry *entry, struct operation_result *result)
{
    struct caller *caller = entry->caller;
    struct sim_cluster *cluster = caller->workload->cluster;
    uint8_t kind = entry->operation->kind;
    result->results[0] = entry->value;
    switch (entry->error) {
    case ANSWER_UNKNOWN:
        return HISTORY_UNKNOWN;
    case ANSWER_NO_ROOM:
        cluster->result->seen[SIM_SEEN_NO_ROOM]++;
        return HISTORY_FAILED;
    case ANSWER_AGAIN:
    case ANSWER_DAMAGED:
    case ANSWER_FAILED:
    case ANSWER_UNAVAILABLE:
        return HISTORY_FAILED;
    default:
        break;
    }
    enum versioned_result what = entry->error == ANSWER_SOUND ? entry->result : VERSIONED_UNCHANGED;
    switch (what) {
    case VERSIONED_FOUND:
        if (kind == HISTORY_GET) return HISTORY_OK;
        break;
    case VERSIONED_CREATED:
    case VERSIONED_DONE:
        result->answer = 1;
        if (kind != HISTORY_GET && !(what == VERSIONED_DONE && kind == HISTORY_SETNX))
            return HISTORY_OK;
        break;
    case VERSIONED_ABSENT:
        if (kind == HISTORY_GET || kind == HISTORY_DEL) return HISTORY_OK;
        if (kind == HISTORY_CAS) return HISTORY_FAILED;
        break;
    case VERSIONED_OTHER_VERSION:
    case VERSIONED_EXISTS:
    case VERSIONED_UNMET:
        if (kind == HISTORY_SETNX) return HISTORY_OK;
        if (kind == HISTORY_CAS) return HISTORY_FAILED;
        break;
    case VERSIONED_UNCHANGED: /* none of them asks for that */
        break;
    }
    sim_cluster_violation(cluster, "m%u answers a request for %s with %s, result %u",
        caller->machine, entry->operation->keys[0], answer_own_word(entry->error), entry->result);
    return HISTORY_FAILED;
}

/* A key's versions only grow, also when a regrouping takes it to a range with lower indexes. */
static void check_version(const struct asked_entry *entry)
{
    struct workload *workload = entry->caller->workload;
    const char *name = entry->operation->keys[0];
    uint32_t key = history_key(&workload->history, bytes_of_text(name));
    while (workload->versions.count <= key) {
        struct seen_version *none = ARRAY_ADD(&workload->versions);
        ASSERT(none != NULL);
        *none = (struct seen_version){0};
    }
    struct seen_version *seen = &workload->versions.at[key];
    if (entry->version < seen->version && seen->ns < entry->caller->asked_ns)
        sim_cluster_violation(workload->cluster, "the version of %s went from %llu to %llu", name,
            (unsigned long long)seen->version, (unsigned long long)entry->version);
    if (entry->version > seen->version)
        *seen = (struct seen_version){entry->version, workload->cluster->now_ns};
}

static void take(struct asked_entry *entry)
{
    struct caller *caller = entry->caller;
    struct operation_result result = {0};
    enum history_outcome outcome = outcome_of(entry, &result);
    const struct operation *operation = entry->operation;
    bool writes = operation_writes(operation);
    uint64_t *seen = caller->workload->cluster->result->seen;
    if (operation->kind == HISTORY_CAS && outcome != HISTORY_UNKNOWN)
        seen[outcome == HISTORY_OK ? SIM_SEEN_COMPARED : SIM_SEEN_NOT_COMPARED]++;
    if (operation->sequence > 0)
        caller_note_once(caller, outcome, &result);
    else
        caller_note(caller, operation, outcome, &result);
    close_entry(entry);
    /* only these may have any value */
    bool general = operation->keys[0][0] == 'g';
    if (!general || outcome != HISTORY_OK || entry->version == 0 ||
        entry->result > VERSIONED_ABSENT)
        return;
    check_version(entry);
    caller->seen = *operation;
    caller->seen.version = entry->version;
    caller->seen.expected = writes ? operation->arguments[0] : entry->value;
}

/* ---- pages ---- */

static void note_read(struct caller *caller, const char *key, history_value value)
{
    struct operation operation = {.kind = HISTORY_GET, .key_count = 1};
    struct operation_result result = {.results = {value}};
    memcpy(operation.keys[0], key, KEY_BYTES);
    caller_note(caller, &operation, HISTORY_OK, &result);
}

static bool on_entry(void *ctx, struct bytes key, const struct value *value)
{
    struct caller *caller = ctx;
    struct workload *workload = caller->workload;
    struct asked_page *page = &caller->page;
    const char *before = page->shown == 0 ? page->after : page->keys[page->shown - 1];
    if (!bytes_have_prefix(key, bytes_of_text(page->prefix)) || key.size >= KEY_BYTES ||
        bytes_compare(key, bytes_of_text(before)) <= 0 || page->shown == PAGE_KEYS) {
        sim_cluster_violation(workload->cluster, "a page of '%s' has %.*s behind '%s'",
            page->prefix, (int)key.size, (const char *)key.at, before);
        return false;
    }
    char *name = page->keys[page->shown++];
    memset(name, 0, KEY_BYTES);
    memcpy(name, key.at, key.size);
    note_read(caller, name, history_intern(&workload->history, value->bytes));
    return true;
}

/* Keys that would be on the page, if they were there. */
static void note_absent(struct caller *caller, bool more)
{
    const struct asked_page *page = &caller->page;
    const struct history *history = &caller->workload->history;
    const char *last = page->shown == 0 ? page->after : page->keys[page->shown - 1];
    for (uint32_t i = 1, count = history->keys.count; i < count; i++) {
        struct bytes key = history_key_name(history, i);
        char name[KEY_BYTES] = "";
        bool shown = false;
        if (!bytes_have_prefix(key, bytes_of_text(page->prefix)) ||
            bytes_compare(key, bytes_of_text(page->after)) <= 0 ||
            (more && bytes_compare(key, bytes_of_text(last)) > 0))
            continue;
        memcpy(name, key.at, key.size);
        for (uint32_t k = 0; k < page->shown; k++)
            shown = shown || strcmp(page->keys[k], name) == 0;
        if (!shown) note_read(caller, name, HISTORY_NONE);
    }
}

static void on_page(void *ctx, const struct answer_failure *failure)
{
    struct caller *caller = ctx;
    caller->page.told = true;
    caller->page.failed = failure != NULL;
    caller->workload->cluster->machines[caller->machine].has_answers = true;
}

static void ask_page(struct machine *machine, struct caller *caller)
{
    struct asked_page *page = &caller->page;
    struct prng *prng = &caller->workload->prng;
    bool asked;
    struct page_request request = {.host = &machine->op,
        .prefix = bytes_of_text(page->prefix),
        .after = bytes_of_text(page->after),
        .limit = 1 + (uint32_t)prng_below(prng, PAGE_KEYS),
        .bytes = prng_chance(prng, 1, 2) ? 40 : 1 << 20,
        .done = on_page,
        .ctx = caller};
    page->told = page->failed = false;
    page->page = page_new(&request, &asked);
    ASSERT(page->page != NULL);
    if (!asked) on_page(caller, NULL);
}

static void take_page(struct caller *caller)
{
    struct asked_page *page = &caller->page;
    bool more = false;
    page->shown = 0;
    enum err err = page->failed ? ERR_IO : page_read(page->page, on_entry, caller, &more);
    page_free(page->page);
    page->page = NULL;
    page->left = err == OK && more ? page->left - 1 : 0;
    if (err != OK) return;
    caller->workload->cluster->result->seen[SIM_SEEN_PAGES]++;
    note_absent(caller, more);
    if (page->shown > 0)
        memcpy(page->after, page->keys[page->shown - 1], KEY_BYTES);
    else if (more)
        sim_cluster_violation(caller->workload->cluster,
            "a page of '%s' has nothing, though there is more", page->prefix);
}

/* ---- for all of them ---- */

static bool concerned(const struct caller *caller)
{
    return !caller->arrives && caller->part_count > 0 &&
        (caller->parts[0].kind == PART_ENTRY || caller->parts[0].kind == PART_PAGE);
}

bool entries_begin(struct machine *machine, struct caller *caller)
{
    if (!concerned(caller)) return false;
    if (caller->parts[0].kind == PART_PAGE) {
        ask_page(machine, caller);
        return true;
    }
    for (uint32_t i = 0; i < caller->part_count; i++) {
        caller->entries[i] = (struct asked_entry){
            .caller = caller, .operation = &caller->operations[caller->parts[i].first]};
        start(machine, &caller->entries[i]);
    }
    return true;
}

void entries_release(struct caller *caller)
{
    if (!concerned(caller)) return;
    for (uint32_t i = 0; i < caller->part_count; i++) {
        if (caller->entries[i].state == ASKED_HELD) look_at_ticket(&caller->entries[i]);
    }
}

void entries_retry(struct machine *machine, struct caller *caller)
{
    if (!concerned(caller)) return;
    for (uint32_t i = 0; i < caller->part_count; i++) {
        if (caller->entries[i].state == ASKED_LACKS_ROOM) start(machine, &caller->entries[i]);
    }
}

void entries_take(struct caller *caller)
{
    if (!concerned(caller)) return;
    while (caller->answered < caller->part_count) {
        bool page = caller->parts[0].kind == PART_PAGE;
        if (page ? !caller->page.told : caller->entries[caller->answered].state != ASKED_TOLD)
            return;
        if (page)
            take_page(caller);
        else
            take(&caller->entries[caller->answered]);
        caller->answered++;
    }
}

void entries_cancel(struct caller *caller)
{
    if (!concerned(caller)) return;
    for (uint32_t i = 0; i < caller->part_count; i++)
        close_entry(&caller->entries[i]);
    page_free(caller->page.page);
    caller->page = (struct asked_page){0};
}
