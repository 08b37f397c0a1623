#include "cluster/replica/records.h"

#include "base/check.h"

/* Of the log and of peers alike: what is taken from a peer must be readable in the log at the next start. */
static bool is_sound(uint64_t term, uint8_t kind, size_t data)
{
    bool known = kind >= ENTRY_NOOP && kind <= ENTRY_PARTIAL;
    bool time = data >= (kind == ENTRY_PARTIAL ? 16 : kind == ENTRY_EFFECTS ? 8 : 0);
    return known && time && term > 0;
}

void entry_record_encode(uint8_t *at, const struct entry_record *entry)
{
    ASSERT(entry->index > 0 && is_sound(entry->term, entry->kind, 16)); /* else no start reads it */
    store_u64(at, entry->index);
    store_u64(at + 8, entry->term);
    store_u64(at + 16, entry->commit);
    store_u64(at + 24, entry->term_before << 8 | entry->kind);
}

enum err entry_record_decode(struct bytes payload, struct entry_record *entry_out)
{
    if (payload.size < ENTRY_RECORD_HEADER) return ERR_CORRUPT;
    *entry_out = (struct entry_record){
        .index = load_u64(payload.at),
        .term = load_u64(payload.at + 8),
        .commit = load_u64(payload.at + 16),
        .term_before = load_u64(payload.at + 24) >> 8,
        .kind = payload.at[24],
        .data = bytes_of(payload.at + ENTRY_RECORD_HEADER, payload.size - ENTRY_RECORD_HEADER),
    };
    bool sound = is_sound(entry_out->term, entry_out->kind, entry_out->data.size);
    return sound && entry_out->index > 0 ? OK : ERR_CORRUPT;
}

size_t entry_part_size(size_t data)
{
    return 8 + round_up(entry_record_size(data), 8);
}

uint8_t *entry_part_encode(uint8_t *at, uint16_t group, const struct entry_record *entry)
{
    ASSERT(is_sound(entry->term, entry->kind, entry->data.size));
    size_t size = entry_record_size(entry->data.size);
    size_t padded = round_up(size, 8);
    if (padded > size) store_u64(at + 8 + padded - 8, 0);
    store_u32(at, group);
    store_u32(at + 4, (uint32_t)size);
    entry_record_encode(at + 8, entry);
    return at + 8 + ENTRY_RECORD_HEADER;
}

enum err entry_part_next(struct bytes *rest, uint16_t *group_out, struct entry_record *entry_out)
{
    if (rest->size == 0) return ERR_NOT_FOUND;
    if (rest->size < 8) return ERR_CORRUPT;
    uint32_t group = load_u32(rest->at), size = load_u32(rest->at + 4);
    size_t padded = round_up(size, 8);
    if (group > UINT16_MAX || padded > rest->size - 8) return ERR_CORRUPT;
    TRY(entry_record_decode(bytes_of(rest->at + 8, size), entry_out));
    *group_out = (uint16_t)group;
    *rest = bytes_of(rest->at + 8 + padded, rest->size - 8 - padded);
    return OK;
}

enum err entry_record_next(
    struct wal_record *rest, uint16_t *group_out, struct entry_record *entry_out)
{
    if (rest->type == WAL_RECORD_ENTRIES)
        return entry_part_next(&rest->payload, group_out, entry_out);
    if (rest->type != WAL_RECORD_ENTRY) return ERR_NOT_FOUND;
    if (rest->group > UINT16_MAX) return ERR_CORRUPT;
    TRY(entry_record_decode(rest->payload, entry_out));
    *group_out = (uint16_t)rest->group;
    *rest = (struct wal_record){.type = WAL_RECORD_ENTRIES}; /* with no parts left */
    return OK;
}

size_t entry_wire_size(size_t data)
{
    return ENTRY_WIRE_HEADER + round_up(data, 8);
}

uint8_t *entry_wire_encode(uint8_t *at, uint64_t term, uint8_t kind, size_t data)
{
    store_u64(at + entry_wire_size(data) - 8, 0);
    store_u64(at, term);
    store_u32(at + 8, (uint32_t)data);
    store_u32(at + 12, kind);
    return at + ENTRY_WIRE_HEADER;
}

enum err entry_run_decode(struct bytes bytes, uint32_t count, struct entry_run *run_out)
{
    struct bytes rest = bytes;
    struct entry_run *run = run_out;
    run->count = 0;
    run->config_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (i == ENTRY_RUN_MAX) return OK;
        if (rest.size < ENTRY_WIRE_HEADER) return ERR_CORRUPT;
        uint32_t size = load_u32(rest.at + 8);
        size_t span = entry_wire_size(size);
        if (span > rest.size) return ERR_CORRUPT;
        run->terms[i] = load_u64(rest.at);
        run->kinds[i] = rest.at[12];
        run->data[i] = bytes_of(rest.at + ENTRY_WIRE_HEADER, size);
        run->configs[i] = NULL;
        if (!is_sound(run->terms[i], run->kinds[i], size)) return ERR_CORRUPT;
        if (run->kinds[i] == ENTRY_CONFIG) {
            if (run->config_count == ENTRY_RUN_CONFIGS) return OK;
            struct raft_config *config = &run->decoded[run->config_count++];
            TRY(raft_config_decode(run->data[i], config));
            run->configs[i] = config;
        }
        run->count++;
        rest = bytes_of(rest.at + span, rest.size - span);
    }
    return OK; /* newer nodes may have more to say */
}

void hard_record_encode(uint8_t *at, uint64_t term, uint16_t vote)
{
    store_u64(at, term);
    store_u64(at + 8, vote);
}

enum err hard_record_decode(struct bytes payload, uint64_t *term_out, uint16_t *vote_out)
{
    if (payload.size != HARD_RECORD_SIZE || load_u64(payload.at + 8) > UINT16_MAX)
        return ERR_CORRUPT;
    *term_out = load_u64(payload.at);
    *vote_out = (uint16_t)load_u64(payload.at + 8);
    return OK;
}

void start_record_encode(uint8_t *at, const struct start_record *start)
{
    store_u64(at, start->member);
    store_u64(at + 8, start->number);
    store_u64(at + 16, start->boot);
}

enum err start_record_decode(struct bytes payload, struct start_record *start_out)
{
    if (payload.size != START_RECORD_SIZE || load_u64(payload.at) > UINT16_MAX) return ERR_CORRUPT;
    *start_out = (struct start_record){.member = (uint16_t)load_u64(payload.at),
        .number = load_u64(payload.at + 8),
        .boot = load_u64(payload.at + 16)};
    return OK;
}
