#include <stdio.h>
#include <string.h>

#include "cluster/map/map.h"
#include "modules/directory/trees/directory.h"
#include "sim/sim_caller.h"

/* What simulated clients ask for. */

enum {
    NOISE_KEYS = 12,
    TOGETHER_MAX = 6, /* commands in flight together */
    LAST_READS = 4, /* keys that are read at once at the end */
};

/* ---- scripts ---- */

static void script_begin(struct caller *caller)
{
    caller->operation_count = caller->part_count = caller->answered = 0;
    caller->outcome = HISTORY_OK;
    caller->bucket = 0;
    buffer_reset(&caller->commands, SIZE_MAX);
}

static struct operation *new_operation(struct caller *caller, uint8_t kind)
{
    ASSERT(caller->operation_count < OPERATIONS_MAX);
    struct operation *operation = &caller->operations[caller->operation_count++];
    *operation = (struct operation){.kind = kind, .key_count = 1};
    return operation;
}

static void add_part(struct caller *caller, enum part_kind kind, uint32_t first)
{
    ASSERT(caller->part_count < PARTS_MAX);
    caller->parts[caller->part_count++] =
        (struct part){.kind = (uint8_t)kind, .first = (uint8_t)first};
}

/* The operations from `first` on, one behind the other. */
static void ask(struct caller *caller, uint32_t first)
{
    for (uint32_t i = first; i < caller->operation_count; i++) {
        command_write(&caller->commands, &caller->workload->history, &caller->operations[i]);
        add_part(caller, PART_OPERATION, i);
    }
}

/* The same as one transaction. */
static void ask_at_once(struct caller *caller, uint32_t first)
{
    command_write_words(&caller->commands, (const char *[]){"MULTI", NULL});
    add_part(caller, PART_STATUS, 0);
    for (uint32_t i = first; i < caller->operation_count; i++) {
        command_write(&caller->commands, &caller->workload->history, &caller->operations[i]);
        add_part(caller, PART_STATUS, 0);
    }
    command_write_words(&caller->commands, (const char *[]){"EXEC", NULL});
    add_part(caller, PART_EXEC, first);
}

/* ---- keys and values ---- */

static uint16_t draw_range(struct workload *workload)
{
    return (uint16_t)(1 + prng_below(&workload->prng, workload->cluster->ranges));
}

static void draw_value(struct workload *workload, history_value *out)
{
    struct prng *prng = &workload->prng;
    char at[VALUE_BYTES];
    int size = snprintf(at, sizeof at, "v%llu", (unsigned long long)++workload->tokens);
    int more = 0;
    if (prng_chance(prng, 1, 6)) more = (int)prng_below(prng, 300);
    if (prng_chance(prng, 1, 30)) more = (int)prng_below(prng, VALUE_BYTES - 40);
    memset(at + size, '.', (size_t)more);
    *out = history_intern(&workload->history, bytes_of(at, (size_t)(size + more)));
}

/* Short, so that what is appended to each other stays short. */
static void draw_piece(struct workload *workload, history_value *out)
{
    char at[24];
    int size = snprintf(at, sizeof at, "%llu,", (unsigned long long)++workload->tokens);
    *out = history_intern(&workload->history, bytes_of(at, (size_t)size));
}

static void name_key(
    const struct workload *workload, char type, int which, uint16_t range, char *at)
{
    uint64_t epoch = workload->cluster->now_ns / ((uint64_t)EPOCH_MS * MILLISECOND);
    int size = snprintf(at, KEY_BYTES, "%c%d.%llu%s", type, which, (unsigned long long)epoch,
        workload->tags[range]);
    ASSERT(size < KEY_BYTES);
}

static uint8_t draw_kind(struct prng *prng, char type)
{
    static const uint8_t general[] = {HISTORY_GET, HISTORY_GET, HISTORY_GET, HISTORY_SET,
        HISTORY_SET, HISTORY_SETNX, HISTORY_DEL, HISTORY_GETSET, PRESENT};
    static const uint8_t own[] = {
        HISTORY_GET, HISTORY_GET, HISTORY_SET, HISTORY_APPEND, HISTORY_DEL, HISTORY_GETSET};
    switch (type) {
    case 'r':
        return prng_chance(prng, 1, 2) ? HISTORY_GET : HISTORY_SET;
    case 'c':
        return prng_chance(prng, 1, 3) ? HISTORY_GET : HISTORY_INCR;
    case 'a':
        return prng_chance(prng, 1, 3) ? HISTORY_GET : HISTORY_APPEND;
    case 'p':
        return prng_chance(prng, 1, 2) ? HISTORY_GET : HISTORY_SET;
    case 'n':
        return NOISE;
    case 'o':
        return own[prng_below(prng, sizeof own / sizeof own[0])];
    default:
        return general[prng_below(prng, sizeof general / sizeof general[0])];
    }
}

/* Which of the commands for it, and what it writes. */
static void draw_arguments(struct workload *workload, struct operation *operation)
{
    struct prng *prng = &workload->prng;
    switch (operation->kind) {
    case HISTORY_SETNX:
    case HISTORY_DEL:
    case HISTORY_GETSET:
    case PRESENT:
    case REMOVE:
        operation->form = (uint8_t)prng_below(prng, 2);
        break;
    default:
        break;
    }
    operation->delta = 1 + (int64_t)prng_below(prng, 5);
    for (uint32_t i = 0; i < operation->key_count; i++) {
        if (operation->kind == HISTORY_APPEND)
            draw_piece(workload, &operation->arguments[i]);
        else if (operation_writes(operation) && operation->kind != HISTORY_INCR &&
            operation->kind != REMOVE)
            draw_value(workload, &operation->arguments[i]);
    }
    if (operation->together) operation->arguments[1] = operation->arguments[0];
}

/* ---- what a script may be ---- */

static void add_drawn(struct caller *caller, char type, uint16_t range)
{
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    struct operation *operation = new_operation(caller, draw_kind(prng, type));
    if (type == 'n') {
        caller->bucket = NOISE_BUCKET;
        snprintf(operation->keys[0], KEY_BYTES, "n%u%s", (unsigned)prng_below(prng, NOISE_KEYS),
            workload->tags[range]);
        if (prng_chance(prng, 1, 2)) operation->expires_ms = 1 + (int64_t)prng_below(prng, 2000);
    } else if (type == 'o') {
        operation->own = true;
        snprintf(operation->keys[0], KEY_BYTES, "o%llu%s", (unsigned long long)caller->number_own,
            workload->tags[range]);
    } else {
        int which = type == 'p' ? 0 : (int)prng_below(prng, 2);
        name_key(workload, type, which, range, operation->keys[0]);
    }
    if (type == 'p') {
        operation->together = true;
        operation->key_count = 2;
        name_key(workload, type, 1, range, operation->keys[1]);
    }
    draw_arguments(workload, operation);
}

static void draw_one(struct caller *caller)
{
    static const char types[] = "rrggggccaappn";
    char type = types[prng_below(&caller->workload->prng, sizeof types - 1)];
    add_drawn(caller, type, draw_range(caller->workload));
    const struct operation *operation = &caller->operations[0];
    if (operation->kind == HISTORY_GET && !operation->together &&
        prng_chance(&caller->workload->prng, 1, 2))
        add_part(caller, PART_ENTRY, 0); /* with its version */
    else
        ask(caller, 0);
}

/* Several commands in flight together. Some are for a key that nobody else uses: their order is judged too. */
static void draw_pipeline(struct caller *caller)
{
    static const char types[] = "oooorggcap";
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    uint64_t count = 2 + prng_below(prng, TOGETHER_MAX - 1);
    uint16_t range = draw_range(workload);
    caller->number_own = ++workload->tokens;
    for (uint64_t i = 0; i < count; i++) {
        char type = types[prng_below(prng, sizeof types - 1)];
        add_drawn(caller, type, type == 'o' ? range : draw_range(workload));
    }
    ask(caller, 0);
}

/* One command with keys in several ranges. */
static void draw_spread(struct caller *caller)
{
    static const uint8_t kinds[] = {
        HISTORY_GET, HISTORY_GET, HISTORY_SET, HISTORY_SET, HISTORY_DEL, PRESENT};
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    struct operation *operation =
        new_operation(caller, kinds[prng_below(prng, sizeof kinds / sizeof kinds[0])]);
    bool counts = operation->kind == HISTORY_DEL || operation->kind == PRESENT;
    /* of two keys a count often says which were there */
    operation->key_count = counts ? 2 : (uint8_t)(2 + prng_below(prng, OPERATION_KEYS - 1));
    for (uint32_t i = 0; i < operation->key_count; i++)
        name_key(workload, 'g', (int)prng_below(prng, 2), draw_range(workload), operation->keys[i]);
    draw_arguments(workload, operation);
    ask(caller, 0);
}

/* Two keys that are always written together, by two commands of one transaction; or any others. */
static void draw_transaction(struct caller *caller)
{
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    uint16_t range = draw_range(workload);
    if (prng_chance(prng, 1, 3)) {
        add_drawn(caller, 'g', range);
        add_drawn(caller, 'c', range);
    } else {
        uint8_t kind = prng_chance(prng, 1, 2) ? HISTORY_GET : HISTORY_SET;
        for (int i = 0; i < 2; i++) {
            struct operation *operation = new_operation(caller, kind);
            operation->together = true;
            name_key(workload, 'p', i, range, operation->keys[0]);
        }
        if (kind == HISTORY_SET) draw_value(workload, &caller->operations[0].arguments[0]);
        caller->operations[1].arguments[0] = caller->operations[0].arguments[0];
    }
    ask_at_once(caller, 0);
}

/* To write a key only if nobody else has written it, or another one, in between. */
static void draw_watch(struct caller *caller)
{
    struct workload *workload = caller->workload;
    uint16_t range = draw_range(workload);
    int which = (int)prng_below(&workload->prng, 2);
    bool both = prng_chance(&workload->prng, 1, 3);
    const char *words[] = {"WATCH", NULL, NULL, NULL};
    for (int i = 0; i < (both ? 2 : 1); i++) {
        struct operation *operation = new_operation(caller, HISTORY_GET);
        name_key(workload, 'g', i == 0 ? which : 1 - which, range, operation->keys[0]);
        words[1 + i] = operation->keys[0];
    }
    command_write_words(&caller->commands, words);
    add_part(caller, PART_STATUS, 0);
    ask(caller, 0);
    caller->watches = true;
}

void script_draw_exec(struct caller *caller)
{
    struct workload *workload = caller->workload;
    struct operation one = caller->operations[0], other = caller->operations[1];
    bool both = caller->operation_count == 2;
    script_begin(caller);
    if (both || prng_chance(&workload->prng, 1, 3)) {
        struct operation *read = new_operation(caller, HISTORY_GET);
        *read = both ? other : one;
        read->expected = caller->watched[both];
        read->unchanged = true;
    }
    struct operation *operation = new_operation(caller, HISTORY_CAS);
    memcpy(operation->keys[0], one.keys[0], KEY_BYTES);
    operation->expected = caller->watched[0];
    draw_arguments(workload, operation);
    ask_at_once(caller, 0);
}

/* ---- exactly once ---- */

/* What is remembered of a client expires after an hour: not where clocks jump by more. */
static bool once_is_kept(const struct sim_cluster *cluster)
{
    const uint32_t *rates = cluster->nemesis.scenario.rates;
    return rates[SIM_FAULT_JUMP] == 0 && rates[SIM_FAULT_AHEAD] == 0;
}

/* way 0: RESP, 1: entries; each has its own numbers. */
static void number_it(struct caller *caller, struct operation *operation, uint16_t range, int way)
{
    struct once *once = &caller->once[way][range];
    if (once->sequence == 0) *once = (struct once){.id = ++caller->workload->tokens};
    operation->sequence = ++once->sequence;
    once->answers[operation->sequence % 2][0] = '\0';
    snprintf(operation->client, sizeof operation->client, "c%llu", (unsigned long long)once->id);
    caller->may_be_done = false;
    caller->tries = 0;
}

static void draw_once(struct caller *caller)
{
    static const uint8_t kinds[] = {HISTORY_INCR, HISTORY_INCR, HISTORY_APPEND, HISTORY_SETNX};
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    uint16_t range = draw_range(workload);
    struct operation *operation =
        new_operation(caller, kinds[prng_below(prng, sizeof kinds / sizeof kinds[0])]);
    char type = operation->kind == HISTORY_INCR ? 'c'
        : operation->kind == HISTORY_APPEND     ? 'a'
                                                : 'g';
    name_key(workload, type, (int)prng_below(prng, 2), range, operation->keys[0]);
    draw_arguments(workload, operation);
    number_it(caller, operation, range, 0);
    command_write(&caller->commands, &workload->history, operation);
    add_part(caller, PART_ONCE, 0);
}

void script_draw_again(struct caller *caller)
{
    struct operation operation = caller->operations[0];
    enum part_kind kind = caller->parts[0].kind;
    if (kind == PART_JOB) {
        script_begin(caller);
        *new_operation(caller, operation.kind) = operation;
        command_write_words(
            &caller->commands, (const char *[]){"JOB", "WAIT", caller->job, "1000", NULL});
        add_part(caller, PART_JOB, 0);
        caller->tries++;
        return;
    }
    if (!caller->repeats) {
        uint16_t range =
            map_range(bytes_of_text(operation.keys[0]), caller->workload->cluster->ranges);
        const char *before = caller->once[0][range].answers[(operation.sequence - 1) % 2];
        kind = PART_ECHO;
        if (before[0] != '\0' && prng_chance(&caller->workload->prng, 1, 3)) operation.sequence--;
    }
    script_begin(caller);
    *new_operation(caller, operation.kind) = operation;
    if (kind != PART_ENTRY)
        command_write(&caller->commands, &caller->workload->history, &operation);
    add_part(caller, kind, 0);
    caller->tries++;
}

/* ---- versions and pages ---- */

/* Writes the key only as it was last seen; or tries to do so twice at once, which may not succeed. */
static void draw_compared(struct caller *caller)
{
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    uint64_t count = 1 + prng_below(prng, 2);
    for (uint64_t i = 0; i < count; i++) {
        struct operation *operation = new_operation(caller, HISTORY_CAS);
        memcpy(operation->keys[0], caller->seen.keys[0], KEY_BYTES);
        operation->version = caller->seen.version;
        operation->expected = caller->seen.expected;
        if (prng_chance(prng, 4, 5)) draw_value(workload, &operation->arguments[0]);
        add_part(caller, PART_ENTRY, (uint32_t)i);
    }
    caller->seen.version = 0;
}

static void draw_entry(struct caller *caller)
{
    static const uint8_t kinds[] = {
        HISTORY_GET, HISTORY_GET, HISTORY_SET, HISTORY_SET, HISTORY_SETNX, HISTORY_DEL};
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    if (caller->seen.version > 0) {
        draw_compared(caller);
        return;
    }
    uint16_t range = draw_range(workload);
    struct operation *operation =
        new_operation(caller, kinds[prng_below(prng, sizeof kinds / sizeof kinds[0])]);
    name_key(workload, 'g', (int)prng_below(prng, 2), range, operation->keys[0]);
    if (operation->kind == HISTORY_SET || operation->kind == HISTORY_SETNX)
        draw_value(workload, &operation->arguments[0]);
    if (operation_writes(operation) && once_is_kept(workload->cluster) && prng_chance(prng, 1, 3))
        number_it(caller, operation, range, 1);
    add_part(caller, PART_ENTRY, 0);
}

/* Keys of one name, from the newest on: a few at a time, then those behind them. */
static void draw_page(struct caller *caller)
{
    static const char types[] = "rgca";
    enum { PAGES = 4 };
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    struct asked_page *page = &caller->page;
    if (page->left == 0) {
        uint64_t epoch = workload->cluster->now_ns / ((uint64_t)EPOCH_MS * MILLISECOND);
        if (epoch > 0) epoch -= prng_below(prng, 2);
        *page = (struct asked_page){.left = PAGES};
        snprintf(page->prefix, sizeof page->prefix, "%c%d.",
            types[prng_below(prng, sizeof types - 1)], (int)prng_below(prng, 2));
        snprintf(
            page->after, sizeof page->after, "%.5s%llu", page->prefix, (unsigned long long)epoch);
    }
    add_part(caller, PART_PAGE, 0);
}

/* ---- keys that expire, and what fills disks ---- */

static void ask_expiring(struct caller *caller, uint32_t key, int64_t lives_ms)
{
    struct workload *workload = caller->workload;
    struct operation *operation = new_operation(caller, lives_ms > 0 ? EXPIRING_SET : EXPIRING_GET);
    operation->expiring = key;
    operation->expires_ms = lives_ms;
    if (workload->cluster->nemesis.scenario.quorum) caller->bucket = MADE_BUCKET;
    if (lives_ms > 0)
        operation->arguments[0] = history_intern(&workload->history, bytes_of_text("x"));
    snprintf(operation->keys[0], KEY_BYTES, "x%u%s", key,
        workload->tags[1 + key % workload->cluster->ranges]);
    ask(caller, 0);
}

static void draw_expiring(struct caller *caller)
{
    struct expiry *expiry = caller->workload->cluster->expiry;
    struct prng *prng = &caller->workload->prng;
    int64_t lives_ms = 0;
    uint32_t key;
    if (expiry_keys(expiry) == 0 || prng_chance(prng, 1, 4))
        key = expiry_draw_new(expiry, prng, &lives_ms);
    else
        key = expiry_draw_old(expiry, prng);
    ask_expiring(caller, key, lives_ms);
}

/* Where room on the disks is the question, somebody has to use it up. */
static void draw_filler(struct caller *caller)
{
    static const char value[VALUE_BYTES] = "";
    struct workload *workload = caller->workload;
    struct operation *operation = new_operation(caller, NOISE);
    caller->bucket = NOISE_BUCKET;
    snprintf(operation->keys[0], KEY_BYTES, "f%llu%s", (unsigned long long)++workload->tokens,
        workload->tags[draw_range(workload)]);
    operation->arguments[0] = history_intern(&workload->history, bytes_of(value, sizeof value));
    ask(caller, 0);
}

/* ---- a directory bucket ---- */

/* The caller's machine knows of the bucket. */
static bool has_bucket(const struct caller *caller, enum bucket_mode mode)
{
    const struct node *node = caller->workload->cluster->machines[caller->machine].node;
    const struct bucket_settings *settings = node_bucket_settings(node, MADE_BUCKET);
    return settings != NULL && settings->mode == mode;
}

/* Keys that share a right have a hash tag; `half` 0: a key by itself. */
static void name_owned(struct workload *workload, char type, int which, char half, char *at)
{
    uint64_t epoch = workload->cluster->now_ns / ((uint64_t)EPOCH_MS * MILLISECOND);
    snprintf(at, KEY_BYTES, half == 0 ? "D%c%d.%llu" : "{D%c%d.%llu}%c", type, which,
        (unsigned long long)epoch, half);
}

static bool is_owned(const char *key)
{
    return key[0] == 'D' || (key[0] == '{' && key[1] == 'D');
}

static void draw_bucket(struct caller *caller)
{
    struct prng *prng = &caller->workload->prng;
    static const char *const trees[] = {"zonestar", "star", "attach3", "mst"};
    const char *policy =
        directory_policy_name((uint32_t)prng_below(prng, DIRECTORY_DYNAMIC_STAR + 1));
    command_write_words(&caller->commands,
        (const char *[]){"BUCKET", "CREATE", "owned", "MODE", "directory", "POLICY", policy, "TREE",
            trees[prng_below(prng, 4)], NULL});
    add_part(caller, PART_ANY, 0);
}

/* Two keys with one right, always written together. */
static void draw_owned_pair(struct caller *caller)
{
    struct workload *workload = caller->workload;
    uint8_t kind = prng_chance(&workload->prng, 1, 2) ? HISTORY_GET : HISTORY_SET;
    int which = (int)prng_below(&workload->prng, 2);
    for (int i = 0; i < 2; i++) {
        struct operation *operation = new_operation(caller, kind);
        operation->together = true;
        name_owned(workload, 'p', which, (char)('a' + i), operation->keys[0]);
    }
    if (kind == HISTORY_SET) draw_value(workload, &caller->operations[0].arguments[0]);
    caller->operations[1].arguments[0] = caller->operations[0].arguments[0];
    ask_at_once(caller, 0);
}

/* Takes the right to a key and reads it; the write comes a moment later. */
static void draw_right(struct caller *caller)
{
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    struct operation *operation = new_operation(caller, HISTORY_GET);
    name_owned(workload, 'g', (int)prng_below(prng, 2), 0, operation->keys[0]);
    char ttl[24], wait[24];
    snprintf(ttl, sizeof ttl, "%u",
        10 + (unsigned)prng_below(prng, prng_chance(prng, 1, 4) ? 50 : 1500));
    snprintf(wait, sizeof wait, "%u", (unsigned)prng_below(prng, 3000));
    command_write_words(&caller->commands,
        (const char *[]){"OWN", operation->keys[0], "TTL", ttl, "WAIT", wait, NULL});
    add_part(caller, PART_RIGHT, 0);
    ask(caller, 0);
    caller->holds = true;
}

void script_draw_held(struct caller *caller)
{
    struct operation read = caller->operations[0];
    script_begin(caller);
    caller->bucket = MADE_BUCKET;
    struct operation *operation = new_operation(caller, HISTORY_CAS);
    memcpy(operation->keys[0], read.keys[0], KEY_BYTES);
    operation->expected = caller->watched[0];
    draw_arguments(caller->workload, operation);
    ask(caller, 0);
    if (prng_chance(&caller->workload->prng, 1, 4)) return; /* its lease ends by itself */
    command_write_words(
        &caller->commands, (const char *[]){"OWN.RELEASE", operation->keys[0], NULL});
    add_part(caller, PART_ANY, 0);
}

static void draw_owned(struct caller *caller)
{
    static const char types[] = "rggggcca";
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    if (!has_bucket(caller, BUCKET_DIRECTORY)) {
        draw_bucket(caller);
        return;
    }
    caller->bucket = MADE_BUCKET;
    uint64_t what = prng_below(prng, 10);
    if (what < 3) {
        draw_right(caller);
    } else if (what < 5) {
        draw_owned_pair(caller);
    } else {
        char type = types[prng_below(prng, sizeof types - 1)];
        struct operation *operation = new_operation(caller, draw_kind(prng, type));
        name_owned(workload, type, (int)prng_below(prng, 2), 0, operation->keys[0]);
        draw_arguments(workload, operation);
        ask(caller, 0);
    }
}

/* ---- a bucket of mode quorum ---- */

static void draw_register(struct caller *caller, bool own)
{
    static const uint8_t kinds[] = {HISTORY_GET, HISTORY_GET, HISTORY_GET, HISTORY_GET, HISTORY_SET,
        HISTORY_SET, HISTORY_SET, PRESENT, REMOVE};
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    struct operation *operation =
        new_operation(caller, kinds[prng_below(prng, sizeof kinds / sizeof kinds[0])]);
    uint64_t epoch = workload->cluster->now_ns / ((uint64_t)EPOCH_MS * MILLISECOND);
    if (own) {
        operation->own = true;
        snprintf(operation->keys[0], KEY_BYTES, "Qo%llu", (unsigned long long)caller->number_own);
    } else {
        uint64_t first = prng_below(prng, OPERATION_KEYS);
        if (prng_chance(prng, 1, 3))
            operation->key_count = (uint8_t)(2 + prng_below(prng, OPERATION_KEYS - 1));
        for (uint64_t i = 0; i < operation->key_count; i++)
            snprintf(operation->keys[i], KEY_BYTES, "Q%u.%llu",
                (unsigned)((first + i) % OPERATION_KEYS), (unsigned long long)epoch);
    }
    draw_arguments(workload, operation);
}

static void draw_registers(struct caller *caller)
{
    struct prng *prng = &caller->workload->prng;
    uint64_t count = prng_chance(prng, 1, 4) ? 2 + prng_below(prng, TOGETHER_MAX - 1) : 1;
    if (!has_bucket(caller, BUCKET_QUORUM)) {
        command_write_words(&caller->commands,
            (const char *[]){"BUCKET", "CREATE", "registers", "MODE", "quorum", NULL});
        add_part(caller, PART_ANY, 0);
        return;
    }
    if (prng_chance(prng, 1, 5)) {
        draw_expiring(caller);
        return;
    }
    caller->bucket = MADE_BUCKET;
    caller->number_own = ++caller->workload->tokens;
    for (uint64_t i = 0; i < count; i++)
        draw_register(caller, count > 1 && prng_chance(prng, 1, 2));
    ask(caller, 0);
}

/* ---- a bucket of mode gossip ---- */

static void draw_merge(struct caller *caller)
{
    if (has_bucket(caller, BUCKET_GOSSIP)) {
        caller->bucket = MADE_BUCKET;
        merges_draw(caller);
        return;
    }
    command_write_words(
        &caller->commands, (const char *[]){"BUCKET", "CREATE", "merged", "MODE", "gossip", NULL});
    add_part(caller, PART_ANY, 0);
}

/* ---- programs ---- */

static void draw_job(struct caller *caller)
{
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    if (!workload->has_program) {
        command_write_words(
            &caller->commands, (const char *[]){"JOB", "DEFINE", "add", INCR_PROGRAM, NULL});
        add_part(caller, PART_DEFINED, 0);
        return;
    }
    uint16_t range = draw_range(workload);
    uint64_t what = prng_below(prng, 10);
    struct operation *operation = new_operation(caller, HISTORY_INCR);
    name_key(workload, 'c', (int)prng_below(prng, 2), range, operation->keys[0]);
    draw_arguments(workload, operation);
    operation->form = what < 4 ? INCR_SUBMIT : INCR_RUN;
    if (what < 4) {
        caller->job[0] = '\0';
        caller->tries = 0;
        command_write(&caller->commands, &workload->history, operation);
        add_part(caller, PART_JOB, 0);
    } else if (what < 6) {
        number_it(caller, operation, range, 0);
        command_write(&caller->commands, &workload->history, operation);
        add_part(caller, PART_ONCE, 0);
    } else {
        if (what < 8) add_drawn(caller, 'c', range);
        if (what < 7)
            ask_at_once(caller, 0);
        else
            ask(caller, 0);
    }
}

static void draw_lua(struct caller *caller)
{
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    uint16_t range = draw_range(workload);
    uint64_t what = prng_below(prng, 40);
    struct operation *operation = new_operation(caller, HISTORY_INCR);
    name_key(workload, 'c', (int)prng_below(prng, 2), range, operation->keys[0]);
    draw_arguments(workload, operation);
    operation->form = (uint8_t)(INCR_EVAL + prng_below(prng, 3));
    if (what < 8) {
        operation->form = INCR_EVAL;
        number_it(caller, operation, range, 0);
        command_write(&caller->commands, &workload->history, operation);
        add_part(caller, PART_ONCE, 0);
        return;
    }
    if (what < 24) {
        command_write_words(&caller->commands,
            what == 8 ? (const char *[]){"SCRIPT", "FLUSH", NULL}
                      : (const char *[]){"EVAL", HALF_LUA, "1", operation->keys[0], NULL});
        add_part(caller, PART_ANY, 0);
    }
    if (what < 32) {
        ask(caller, 0);
        return;
    }
    operation->form = INCR_EVAL; /* all of a transaction succeed, or none */
    add_drawn(caller, 'c', range);
    ask_at_once(caller, 0);
}

void script_draw(struct caller *caller)
{
    const struct sim_cluster *cluster = caller->workload->cluster;
    struct prng *prng = &caller->workload->prng;
    bool echoes = caller->echoes && prng_chance(prng, 1, 2);
    caller->echoes = false;
    if (echoes) {
        script_draw_again(caller);
        return;
    }
    script_begin(caller);
    if (cluster->nemesis.scenario.owned && prng_chance(prng, 4, 5)) {
        draw_owned(caller);
        return;
    }
    const struct scenario *scenario = &cluster->nemesis.scenario;
    if (scenario->jobs && (caller->series.key[0] != '\0' || prng_chance(prng, 1, 4))) {
        series_draw(caller);
        return;
    }
    bool ordered = scenario->jobs || scenario->walks;
    if (ordered && prng_chance(prng, 1, 4) && order_draw(caller, scenario->jobs)) return;
    if (scenario->jobs && prng_chance(prng, 2, 3)) {
        draw_job(caller);
        return;
    }
    if (scenario->lua && prng_chance(prng, 2, 3)) {
        draw_lua(caller);
        return;
    }
    bool all_vote = cluster->monitor.made || !scenario->voters_stay;
    if (scenario->quorum && all_vote && prng_chance(prng, 4, 5)) {
        draw_registers(caller);
        return;
    }
    if (scenario->gossip && all_vote && (!cluster->chaos || prng_chance(prng, 4, 5))) {
        draw_merge(caller);
        return;
    }
    if (cluster->expiry != NULL && !scenario->quorum && prng_chance(prng, 1, 3)) {
        draw_expiring(caller);
        return;
    }
    if (cluster->kv.reserve != NULL && prng_chance(prng, 1, 3)) {
        draw_filler(caller);
        return;
    }
    if (cluster->nemesis.scenario.walks && prng_chance(prng, 1, 5)) {
        walk_draw(caller);
        return;
    }
    uint64_t what = prng_below(prng, 100);
    if (caller->page.left > 0)
        draw_page(caller);
    else if (what < 45)
        draw_one(caller);
    else if (what < 57)
        draw_pipeline(caller);
    else if (what < 65)
        draw_spread(caller);
    else if (what < 72)
        draw_transaction(caller);
    else if (what < 81)
        draw_watch(caller);
    else if (what < 92)
        draw_entry(caller);
    else if (what < 95)
        draw_page(caller);
    else if (once_is_kept(cluster))
        draw_once(caller);
    else
        draw_one(caller);
}

void script_draw_scan(struct caller *caller)
{
    script_begin(caller);
    walk_draw_next(caller);
}

/* ---- probes and last reads ---- */

void script_draw_probe(struct caller *caller)
{
    struct workload *workload = caller->workload;
    script_begin(caller);
    struct operation *operation = new_operation(caller, HISTORY_SET);
    bool quorum = workload->cluster->nemesis.scenario.quorum && has_bucket(caller, BUCKET_QUORUM) &&
        prng_chance(&workload->prng, 1, 2);
    if (quorum) caller->bucket = MADE_BUCKET;
    snprintf(operation->keys[0], KEY_BYTES, quorum ? "Qprobe%s" : "probe%s",
        workload->tags[caller->range]);
    draw_value(workload, &operation->arguments[0]);
    ask(caller, 0);
}

static void add_last_reads(struct caller *caller)
{
    struct workload *workload = caller->workload;
    struct history *history = &workload->history;
    struct operation *operation = new_operation(caller, HISTORY_GET);
    uint32_t count = 0;
    for (; count < LAST_READS && workload->read_key + 1 < history->keys.count; count++) {
        struct bytes name = history_key_name(history, workload->read_key + 1);
        ASSERT(name.size < KEY_BYTES);
        memcpy(operation->keys[count], name.at, name.size);
        bool owned = is_owned(operation->keys[count]);
        uint16_t bucket = owned || name.at[0] == 'Q' ? MADE_BUCKET : 0;
        if (count > 0 && (owned || bucket != caller->bucket)) {
            memset(operation->keys[count], 0, KEY_BYTES);
            break;
        }
        workload->read_key++;
        caller->bucket = bucket;
        if (!owned) continue;
        count++;
        break;
    }
    operation->key_count = (uint8_t)count;
}

void script_draw_last_read(struct caller *caller)
{
    struct workload *workload = caller->workload;
    if (caller->reading_all) {
        /* once more */
        struct operation again = caller->operations[0];
        uint16_t bucket = caller->bucket;
        script_begin(caller);
        caller->bucket = bucket;
        *new_operation(caller, again.kind) = again;
        ask(caller, 0);
        return;
    }
    caller->reading_all = true;
    script_begin(caller);
    if (workload->read_key + 1 < workload->history.keys.count) {
        add_last_reads(caller);
        ask(caller, 0);
    } else {
        ask_expiring(caller, workload->read_expiring++, 0);
    }
}
