#include "cluster/map/bucket_record.h"

#include "cluster/map/map.h"

enum { ID_SIZE = 2, MODE_SIZE = 5 };

size_t bucket_record_encode(const struct bucket_record *record, uint8_t at[BUCKET_RECORD_MAX])
{
    const struct bucket_settings *settings = &record->settings;
    store_u16(at, record->id);
    at[2] = settings->mode;
    at[3] = settings->policy;
    at[4] = settings->tree;
    at[5] = settings->together;
    store_u16(at + 6, settings->slot);
    store_u32(at + 8, record->closing);
    if (settings->together || record->closing != 0) return BUCKET_RECORD_MAX;
    return settings->mode == BUCKET_LEADER ? ID_SIZE : MODE_SIZE;
}

bool bucket_record_decode(struct bytes value, struct bucket_record *record_out)
{
    uint8_t at[BUCKET_RECORD_MAX] = {0};
    if (value.size != ID_SIZE && value.size != MODE_SIZE && value.size != BUCKET_RECORD_MAX)
        return false;
    memcpy(at, value.at, value.size);
    if (load_u16(at + 6) >= MAP_SLOTS) return false;
    *record_out = (struct bucket_record){.id = load_u16(at),
        .settings = {at[2], at[3], at[4], at[5] != 0, load_u16(at + 6)},
        .closing = load_u32(at + 8)};
    return true;
}
