#include "cluster/map/user_record.h"

enum { FORMAT_PLAIN = 1, FORMAT_WITH_ID = 2, RECORD_HEAD = 10, TAKES_NODE_PASSWORD = 1 };

static size_t head_size(uint8_t format)
{
    return RECORD_HEAD + (format == FORMAT_WITH_ID ? sizeof(uint64_t) : 0);
}

void user_record_encode(const struct user_record *record, struct buffer *out)
{
    uint8_t format = record->id != 0 ? FORMAT_WITH_ID : FORMAT_PLAIN;
    size_t head = head_size(format);
    uint8_t *at = buffer_reserve(out, head + record->rules.size);
    if (at == NULL) return;
    at[0] = format;
    at[1] = record->takes_node_password ? TAKES_NODE_PASSWORD : 0;
    store_u64(at + 2, record->born);
    if (format == FORMAT_WITH_ID) store_u64(at + RECORD_HEAD, record->id);
    if (record->rules.size > 0) memcpy(at + head, record->rules.at, record->rules.size);
    buffer_wrote(out, head + record->rules.size);
}

bool user_record_decode(struct bytes bytes, struct user_record *record_out)
{
    uint8_t format = bytes.size > 0 ? bytes.at[0] : 0;
    if ((format != FORMAT_PLAIN && format != FORMAT_WITH_ID) || bytes.size < head_size(format) ||
        (bytes.at[1] & ~TAKES_NODE_PASSWORD) != 0)
        return false;
    *record_out = (struct user_record){.born = load_u64(bytes.at + 2),
        .id = format == FORMAT_WITH_ID ? load_u64(bytes.at + RECORD_HEAD) : 0,
        .takes_node_password = bytes.at[1] != 0,
        .rules = bytes_skip(bytes, head_size(format))};
    return true;
}
