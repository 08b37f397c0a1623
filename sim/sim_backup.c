#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "cluster/node/backup/backup.h"
#include "sim/sim_door.h"
#include "sim/sim_log_backup.h"
#include "storage/archive/backup.h"

/* Backups under faults. Clients write n to one key after the other, mostly of different ranges and through different
 * machines, each when the one before is acknowledged, for n = 1, 2, ... So at any one moment the numbers descend from
 * key to key by one at most, and no other mixture of states does. When a write's outcome is not known, the client goes
 * on with other keys: nobody may know when it is applied. */

enum { CHAINS = 4, LINKS = 5, PAUSE_MS = 400 };

struct chain {
    uint32_t age; /* which keys */
    uint64_t number;
    uint32_t link;
    uint64_t acknowledged; /* writes to these keys */
    struct connection *connection; /* a write is under way */
    unsigned machine; /* where the next one goes, or this one is */
};

struct backups {
    struct sim_cluster *cluster;
    struct prng prng;
    struct chain chains[CHAINS];
    uint64_t connections;
    struct node_backup *backup; /* NULL: none is being made */
    unsigned machine;
    struct buffer bytes;
    struct chain before_backup[CHAINS], before_cut[CHAINS]; /* when these were asked for */
    struct log_backup *log; /* NULL: there is no continuous one */
    uint64_t next_ns;
    uint64_t done;
    bool paused;
};

static void on_cutting(void *ctx);
static void on_restored(void *ctx, struct bytes entries);

struct backups *backups_new(struct sim_cluster *cluster)
{
    struct backups *backups = calloc(1, sizeof *backups);
    ASSERT(backups != NULL);
    backups->cluster = cluster;
    prng_init(&backups->prng, cluster->options->seed + 1);
    for (int i = 0; i < CHAINS; i++)
        backups->chains[i].number = 1;
    if (cluster->nemesis.scenario.ships_log)
        backups->log =
            log_backup_new(cluster, (struct log_backup_checker){backups, on_cutting, on_restored});
    return backups;
}

void backups_free(struct backups *backups)
{
    if (backups == NULL) return;
    ASSERT(backups->backup == NULL);
    buffer_deinit(&backups->bytes);
    log_backup_free(backups->log);
    free(backups);
}

/* ---- clients ---- */

static void draw_next(struct backups *backups, struct chain *chain)
{
    connection_leave(chain->connection);
    chain->connection = NULL;
    chain->machine = (unsigned)prng_below(&backups->prng, backups->cluster->machine_count);
}

static void begin_chain(struct backups *backups, struct chain *chain)
{
    *chain = (struct chain){.age = chain->age + 1, .number = 1, .connection = chain->connection};
    draw_next(backups, chain);
}

static void write_next(struct machine *machine, struct chain *chain, unsigned which)
{
    struct backups *backups = machine->cluster->backups;
    char key[40], value[24], command[160];
    int key_size =
        snprintf(key, sizeof key, "chain:%u:%" PRIu32 ":%" PRIu32, which, chain->age, chain->link);
    int value_size = snprintf(value, sizeof value, "%" PRIu64, chain->number);
    int size = snprintf(command, sizeof command, "*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n",
        key_size, key, value_size, value);
    chain->connection = connection_new(machine, (UINT64_C(1) << 40) + ++backups->connections);
    connection_send(chain->connection, bytes_of(command, (size_t)size));
}

static void take_answer(struct backups *backups, struct chain *chain)
{
    struct bytes answer;
    connection_release(chain->connection);
    if (!connection_take(chain->connection, &answer)) return;
    if (!bytes_have_prefix(answer, bytes_of_text("+OK"))) {
        begin_chain(backups, chain);
        return;
    }
    chain->acknowledged++;
    chain->link = (chain->link + 1) % LINKS;
    if (chain->link == 0) chain->number++;
    draw_next(backups, chain);
}

/* ---- what a backup has ---- */

struct found {
    unsigned which;
    uint32_t age;
    bool flipped; /* these keys have the staged number of their bucket */
    uint64_t numbers[LINKS];
};

struct content {
    ARRAY(struct found) found;
    bool flipped; /* as the record of bucket 0 has it */
    uint64_t entries;
};

static struct found *found_of(struct content *content, unsigned which, uint32_t age, bool flipped)
{
    for (size_t i = 0; i < content->found.count; i++) {
        struct found *found = &content->found.at[i];
        if (found->which == which && found->age == age && found->flipped == flipped) return found;
    }
    struct found *found = ARRAY_ADD(&content->found);
    ASSERT(found != NULL);
    *found = (struct found){.which = which, .age = age, .flipped = flipped};
    return found;
}

static enum err take_entries(struct content *content, struct bytes rest)
{
    struct backup_entry entry;
    enum err err;
    while ((err = backup_entry_next(&rest, UINT16_MAX, &entry)) == OK) {
        char key[64], value[24];
        unsigned which;
        uint32_t age, link;
        uint16_t stored = load_u16_be(entry.key.at);
        struct bucket_record record;
        content->entries++;
        snprintf(key, sizeof key, "%.*s", (int)entry.key.size - 2, (const char *)entry.key.at + 2);
        bool is_named = entry.range == 0 && stored == META_BUCKET &&
            bytes_have_prefix(bytes_of_text(key), bytes_of_text(META_BUCKET_PREFIX));
        if (is_named && strcmp(key + strlen(META_BUCKET_PREFIX), "0") == 0 &&
            bucket_record_decode(entry.value.bytes, &record))
            content->flipped = record.settings.layout.flipped;
        if (sscanf(key, "chain:%u:%" SCNu32 ":%" SCNu32, &which, &age, &link) != 3) continue;
        snprintf(value, sizeof value, "%.*s", (int)entry.value.bytes.size,
            (const char *)entry.value.bytes.at);
        if (which >= CHAINS || link >= LINKS) return ERR_CORRUPT;
        found_of(content, which, age, stored_decode(stored).staged)->numbers[link] =
            strtoull(value, NULL, 10);
    }
    return err == ERR_NOT_FOUND ? OK : err;
}

enum err backups_read(struct bytes file, struct backup_header *header_out,
    enum err (*each)(void *ctx, enum backup_kind kind, struct bytes raw), void *ctx)
{
    uint32_t format;
    struct backup_block block = {0};
    struct buffer raw = {0};
    if (file.size < BACKUP_HEADER_SIZE) return ERR_CORRUPT;
    TRY(backup_header_decode(file.at, header_out, &format));
    struct backup_codec codec = backup_codec_of(file.at);
    enum err err = OK;
    size_t at = BACKUP_HEADER_SIZE;
    while (err == OK && block.kind != BACKUP_FOOTER) {
        err = file.size - at < BACKUP_BLOCK_HEAD_SIZE
            ? ERR_TRUNCATED
            : backup_block_head(&codec, file.at + at, &block);
        at += BACKUP_BLOCK_HEAD_SIZE;
        if (err == OK && block.stored_size > file.size - at) err = ERR_TRUNCATED;
        if (err != OK) break;
        err = backup_unpack(&codec, &block, bytes_of(file.at + at, block.stored_size), &raw);
        at += block.stored_size;
        if (err == OK) err = each(ctx, block.kind, buffer_view(&raw));
    }
    buffer_deinit(&raw);
    return err == OK && at != file.size ? ERR_CORRUPT : err;
}

static void check_found(
    const struct backups *backups, const struct chain *before, const struct found *found)
{
    const uint64_t *numbers = found->numbers;
    uint64_t sum = 0;
    bool one_moment = numbers[0] <= numbers[LINKS - 1] + 1;
    for (int i = 0; i < LINKS; i++) {
        sum += numbers[i];
        if (i > 0 && numbers[i] > numbers[i - 1]) one_moment = false;
    }
    if (!one_moment)
        sim_cluster_violation(backups->cluster,
            "a backup is of no moment: client %u had written %" PRIu64 " %" PRIu64 " %" PRIu64
            " %" PRIu64 " %" PRIu64,
            found->which, numbers[0], numbers[1], numbers[2], numbers[3], numbers[4]);
    if (found->age == before[found->which].age && sum < before[found->which].acknowledged)
        sim_cluster_violation(backups->cluster,
            "a backup has %" PRIu64 " writes of client %u, of which %" PRIu64
            " were acknowledged before it began",
            sum, found->which, before[found->which].acknowledged);
}

static void check_entries(struct backups *backups, const struct chain *before, struct bytes entries)
{
    struct content content = {0};
    enum err err = take_entries(&content, entries);
    if (err != OK)
        sim_cluster_violation(backups->cluster, "a backup cannot be read: %s", err_name(err));
    for (unsigned i = 0; err == OK && i < CHAINS; i++)
        (void)found_of(&content, i, before[i].age, content.flipped); /* also if it has no key */
    for (size_t i = 0; err == OK && i < content.found.count; i++) {
        if (content.found.at[i].flipped == content.flipped)
            check_found(backups, before, &content.found.at[i]);
    }
    sim_cluster_note(backups->cluster, "a backup through m%u has %" PRIu64 " keys",
        backups->machine, content.entries);
    free(content.found.at);
}

static enum err collect(void *ctx, enum backup_kind kind, struct bytes raw)
{
    return kind == BACKUP_ENTRIES ? buffer_append(ctx, raw.at, raw.size) : OK;
}

static void check_backup(struct backups *backups)
{
    struct buffer entries = {0};
    struct backup_header header;
    enum err err = backups_read(buffer_view(&backups->bytes), &header, collect, &entries);
    if (err == OK) {
        check_entries(backups, backups->before_backup, buffer_view(&entries));
        log_backup_take_full(backups->log, buffer_view(&backups->bytes), buffer_view(&entries));
    } else {
        sim_cluster_violation(backups->cluster, "a backup cannot be read: %s", err_name(err));
    }
    buffer_deinit(&entries);
}

static void on_cutting(void *ctx)
{
    struct backups *backups = ctx;
    memcpy(backups->before_cut, backups->chains, sizeof backups->chains);
}

static void on_restored(void *ctx, struct bytes entries)
{
    check_entries(ctx, ((struct backups *)ctx)->before_cut, entries);
}

/* ---- backups ---- */

static void close_backup(struct backups *backups)
{
    node_backup_close(backups->backup);
    backups->backup = NULL;
    backups->next_ns = backups->cluster->now_ns + PAUSE_MS * (uint64_t)MILLISECOND;
}

static void open_backup(struct machine *machine)
{
    struct backups *backups = machine->cluster->backups;
    if (node_backup_open(machine->node, BACKUP_WHOLE, &backups->backup) != OK) return;
    backups->machine = machine->index;
    buffer_reset(&backups->bytes, SIZE_MAX);
    memcpy(backups->before_backup, backups->chains, sizeof backups->chains);
}

static void read_backup(struct backups *backups)
{
    struct sim_cluster_result *result = backups->cluster->result;
    enum err err = node_backup_read_all(backups->backup, &backups->bytes);
    if (err == ERR_AGAIN) return;
    if (err == OK) {
        check_backup(backups);
        backups->done++;
        result->seen[SIM_SEEN_BACKUPS]++;
    } else {
        sim_cluster_note(backups->cluster, "no backup through m%u: %s", backups->machine,
            node_backup_reason(backups->backup));
        result->seen[SIM_SEEN_NO_BACKUPS]++;
    }
    close_backup(backups);
}

void backups_turn(struct machine *machine)
{
    struct backups *backups = machine->cluster->backups;
    if (backups == NULL || !machine->open) return;
    for (unsigned i = 0; i < CHAINS; i++) {
        struct chain *chain = &backups->chains[i];
        if (chain->machine != machine->index) continue;
        if (chain->connection != NULL)
            connection_retry(chain->connection);
        else if (!backups->paused)
            write_next(machine, chain, i);
    }
    log_backup_turn(backups->log, machine, !backups->paused);
    bool due = !backups->paused && backups->cluster->now_ns >= backups->next_ns;
    if (backups->backup == NULL && due && prng_chance(&backups->prng, 1, 50)) open_backup(machine);
}

void backups_turn_end(struct machine *machine)
{
    struct backups *backups = machine->cluster->backups;
    if (backups == NULL) return;
    for (unsigned i = 0; i < CHAINS; i++) {
        struct chain *chain = &backups->chains[i];
        if (chain->machine == machine->index && chain->connection != NULL)
            take_answer(backups, chain);
    }
    if (backups->backup != NULL && backups->machine == machine->index) read_backup(backups);
}

void backups_tend(struct sim_cluster *cluster)
{
    struct backups *backups = cluster->backups;
    if (backups == NULL) return;
    for (unsigned i = 0; i < CHAINS; i++) {
        struct chain *chain = &backups->chains[i];
        if (chain->connection == NULL && !machine_serves(&cluster->machines[chain->machine]))
            draw_next(backups, chain);
    }
}

void backups_process_ends(struct machine *machine)
{
    struct backups *backups = machine->cluster->backups;
    if (backups == NULL) return;
    if (backups->backup != NULL && backups->machine == machine->index) close_backup(backups);
    log_backup_process_ends(backups->log, machine);
    for (unsigned i = 0; i < CHAINS; i++) {
        struct chain *chain = &backups->chains[i];
        if (chain->machine == machine->index && chain->connection != NULL)
            begin_chain(backups, chain);
    }
}

uint64_t backups_done(const struct backups *backups)
{
    return backups->done;
}

void backups_pause(struct backups *backups)
{
    backups->paused = true;
}
