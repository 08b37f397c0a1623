#include "cluster/map/user_record.h"

enum { RECORD_FORMAT = 1, RECORD_HEAD = 10, TAKES_NODE_PASSWORD = 1 };

void user_record_encode(const struct user_record *record, struct buffer *out)
{
    uint8_t *at = buffer_reserve(out, RECORD_HEAD + record->rules.size);
    if (at == NULL) return;
    at[0] = RECORD_FORMAT;
    at[1] = record->takes_node_password ? TAKES_NODE_PASSWORD : 0;
    store_u64(at + 2, record->born);
    if (record->rules.size > 0) memcpy(at + RECORD_HEAD, record->rules.at, record->rules.size);
    buffer_wrote(out, RECORD_HEAD + record->rules.size);
}

bool user_record_decode(struct bytes bytes, struct user_record *record_out)
{
    if (bytes.size < RECORD_HEAD || bytes.at[0] != RECORD_FORMAT ||
        (bytes.at[1] & ~TAKES_NODE_PASSWORD) != 0)
        return false;
    *record_out = (struct user_record){.born = load_u64(bytes.at + 2),
        .takes_node_password = bytes.at[1] != 0,
        .rules = bytes_skip(bytes, RECORD_HEAD)};
    return true;
}
