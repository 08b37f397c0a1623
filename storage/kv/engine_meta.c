#include "storage/kv/engine_meta.h"

#include <stdio.h>

enum { NAME_SIZE = 32 };

enum err meta_get_number(const struct kv_ops *ops, struct kv_read *read, const char *name,
    size_t size, uint64_t *number_out)
{
    struct bytes value;
    *number_out = 0;
    enum err err = ops->meta_get(read, name, &value);
    if (err == OK && value.size != size) err = ERR_CORRUPT;
    if (err == OK) memcpy(number_out, value.at, size);
    return err == ERR_NOT_FOUND ? OK : err;
}

enum err meta_put_number(const struct kv_ops *ops, struct kv_write *write, const char *name,
    size_t size, uint64_t number)
{
    return ops->meta_put(write, name, bytes_of(&number, size));
}

enum err meta_get_range(
    const struct kv_ops *ops, struct kv_read *read, uint32_t range, struct range_meta *meta_out)
{
    char name[NAME_SIZE];
    struct bytes value;
    snprintf(name, sizeof name, META_RANGE_FORMAT, range);
    TRY(ops->meta_get(read, name, &value));
    return range_meta_decode(value, meta_out);
}

enum err meta_put_range(
    const struct kv_ops *ops, struct kv_write *write, uint32_t range, const struct range_meta *meta)
{
    char name[NAME_SIZE];
    uint8_t encoded[RANGE_META_BYTES_MAX];
    snprintf(name, sizeof name, META_RANGE_FORMAT, range);
    return ops->meta_put(write, name, bytes_of(encoded, range_meta_encode(encoded, meta)));
}
