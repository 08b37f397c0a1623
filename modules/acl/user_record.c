#include "modules/acl/user_record.h"

#include "base/codec.h"

enum { FORMAT_PLAIN = 1, FORMAT_WITH_ID = 2, TAKES_NODE_PASSWORD = 1 };

void user_record_encode(const struct user_record *record, struct buffer *out)
{
    if (buffer_reserve(out, 2 + 2 * sizeof(uint64_t) + record->rules.size) == NULL) return;
    codec_put_u8(out, record->id != 0 ? FORMAT_WITH_ID : FORMAT_PLAIN);
    codec_put_u8(out, record->takes_node_password ? TAKES_NODE_PASSWORD : 0);
    codec_put_u64(out, record->born);
    if (record->id != 0) codec_put_u64(out, record->id);
    codec_put_bytes(out, record->rules);
}

bool user_record_decode(struct bytes bytes, struct user_record *record_out)
{
    struct codec_reader in = {.rest = bytes};
    uint8_t format = codec_get_u8(&in), flags = codec_get_u8(&in);
    uint64_t born = codec_get_u64(&in), id = format == FORMAT_WITH_ID ? codec_get_u64(&in) : 0;
    codec_expect(&in, format == FORMAT_PLAIN || format == FORMAT_WITH_ID);
    if (in.failed || (flags & ~TAKES_NODE_PASSWORD) != 0) return false;
    *record_out = (struct user_record){
        .born = born, .id = id, .takes_node_password = flags != 0, .rules = in.rest};
    return true;
}
