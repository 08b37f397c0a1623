#include "cli/backup/backup_structure.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/stored.h"
#include "base/text.h"
#include "cli/common/cli.h"
#include "modules/restore/fill.h"
#include "modules/restore/structure.h"
#include "storage/archive/backup_format.h"

#define PARTIAL_TEXT "this state was saved during an unfinished restore%s, so it may lack keys"

enum { RANGE_IDS = UINT16_MAX + 1, LINES_MAX = 1000 };

struct backup_structure_range {
    struct range_check check;
    struct backup_structure *structure;
    uint16_t id;
};

static void on_found(void *ctx, const struct range_finding *finding)
{
    const struct backup_structure_range *range = ctx;
    struct backup_structure *structure = range->structure;
    char text[RANGE_FINDING_TEXT_SIZE];
    structure->orphans += finding->orphans;
    structure->broken += finding->orphans == 0;
    if (finding->orphans == 0)
        bucket_set_add(&structure->broken_in, stored_decode(finding->bucket).owner);
    if (structure->broken <= LINES_MAX)
        fprintf(stderr, "%s\n", range_finding_text(finding, range->id, text));
}

/* NULL: no memory. */
static struct range_check *check_of(struct backup_structure *structure, uint16_t id)
{
    if (structure->ranges == NULL) {
        structure->ranges = calloc(RANGE_IDS, sizeof(struct backup_structure_range *));
        structure->memory = RANGE_CHECK_MEMORY;
    }
    if (structure->ranges == NULL) return NULL;
    struct backup_structure_range *range = structure->ranges[id];
    if (range != NULL) return &range->check;
    range = structure->ranges[id] = malloc(sizeof *range);
    if (range == NULL) return NULL;
    *range = (struct backup_structure_range){
        .check = {.memory = &structure->memory, .ctx = range, .found = on_found},
        .structure = structure,
        .id = id};
    return &range->check;
}

static void note_generation(struct backup_structure *self, const struct backup_entry *entry)
{
    struct stored_meta meta = stored_decode_meta(entry->key);
    uint64_t id;
    if (meta.kind == IS_META_BUCKET_PREFIX && entry->value.bytes.size == sizeof(uint32_t) &&
        bytes_decimal(meta.name, NODE_BUCKETS_MAX - 1, &id))
        self->generations[id].bucket = load_u32(entry->value.bytes.at);
}

static void note_lock(struct backup_structure *self, const struct backup_entry *entry)
{
    uint16_t scope;
    uint32_t generation;
    if (!fill_entry_locks(
            entry->key, &entry->value, self->point.header.cluster_id, &scope, &generation))
        return;
    if (scope == NODE_ALL_BUCKETS) {
        self->is_partial = true;
    } else if (generation >= self->generations[scope].lock) {
        bucket_set_add(&self->locked, scope);
        self->generations[scope].lock = generation;
    }
}

enum err backup_structure_add(void *structure, struct bytes entries)
{
    struct backup_structure *self = structure;
    struct backup_entry entry;
    enum err err;
    while ((err = backup_entry_next(&entries, UINT16_MAX, &entry)) == OK) {
        if (entry.range == META_RANGE) {
            note_generation(self, &entry);
            continue;
        }
        note_lock(self, &entry);
        struct range_check *check = check_of(structure, entry.range);
        if (check == NULL) return ERR_NOMEM;
        structure_checker.add(check, entry.key, &entry.value);
    }
    return err == ERR_NOT_FOUND ? OK : err;
}

enum err backup_structure_accept(void *structure, char *detail, size_t detail_size)
{
    const struct backup_structure *self = structure;
    char what[300] = "";
    for (uint16_t id = 0; self->buckets != NULL && id < NODE_BUCKETS_MAX; id++) {
        const char *name = self->buckets[id].name;
        if (bucket_set_has(&self->locked, id) && name[0] != '\0' &&
            self->generations[id].lock >= self->generations[id].bucket &&
            (self->only == NULL || strcmp(name, self->only) == 0))
            text_append(what, sizeof what, "%s bucket %s", what[0] != '\0' ? "," : " of", name);
    }
    if (what[0] == '\0' && !self->is_partial) return OK;
    if (!self->refuses_partial) {
        fprintf(stderr, "warning: " PARTIAL_TEXT "\n", what);
        return OK;
    }
    return err_explain(ERR_INVALID, detail, detail_size,
        PARTIAL_TEXT
        "; nothing was restored: choose another state, or accept this one with --allow-partial",
        what);
}

bool backup_structure_end(struct backup_structure *structure, enum err err, const char *detail,
    const struct encryption_key *key, const struct backup_info *info)
{
    bool whole = err == OK, checked = true;
    for (size_t id = 0; structure->ranges != NULL && id < RANGE_IDS; id++) {
        struct backup_structure_range *range = structure->ranges[id];
        if (range != NULL && !structure_checker.end(&range->check, whole)) checked = false;
        free(range);
    }
    free(structure->point.ranges);
    free(structure->ranges);
    structure->ranges = NULL;
    if (!whole) return cli_complain("%s", detail[0] != '\0' ? detail : err_text(err));
    if (!checked) fputs(RANGE_CHECK_INCOMPLETE "\n", stderr);
    /* the key does not vouch for such a backup */
    if (key != NULL && !info->encrypted)
        fputs("this backup is not encrypted, so the key was not used\n", stderr);
    return true;
}

int backup_structure_complain(const struct backup_structure *structure, bool restored)
{
    if (structure->broken == 0) {
        cli_complain("the backup has %llu orphaned pages, but all its keys can be restored; see "
                     "docs/operations/trouble.md",
            (unsigned long long)structure->orphans);
    } else {
        cli_complain("%llu collections were already broken when the backup was made, and all "
                     "other keys %s restored; write the keys named above anew, or use an older "
                     "backup",
            (unsigned long long)structure->broken, restored ? "are" : "can be");
    }
    return CLI_DAMAGED;
}
