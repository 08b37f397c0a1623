#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "storage/archive/backup.h"

/* A backup's bytes on their way to where they are kept. Content whose checksum fits is what was packed; so nothing but
 * the ranges, the footer and a reason for giving up is decompressed here. */

void backup_check_deinit(struct backup_check *check)
{
    if (check->codec.zstd != NULL) backup_unpacker_deinit(&check->codec);
    buffer_deinit(&check->kept);
}

static enum err damaged(struct backup_check *check, const char *what)
{
    snprintf(check->detail, sizeof check->detail, "block %" PRIu64 " at byte %" PRIu64 " %s",
        check->blocks, check->block_at, what);
    return ERR_CORRUPT;
}

static enum err begin_file(struct backup_check *check)
{
    enum err err = backup_header_decode(check->head, &check->header, &check->format);
    if (err != OK)
        return err_explain(ERR_CORRUPT, check->detail, sizeof check->detail,
            err == ERR_MISMATCH ? "it is of a format that this version does not know"
                                : "it does not begin as a backup does");
    check->begun = true;
    return backup_unpacker_init(&check->codec, check->head);
}

static enum err begin_block(struct backup_check *check)
{
    check->block_at = check->bytes - BACKUP_BLOCK_HEAD_SIZE;
    if (backup_block_head(&check->codec, check->head, &check->block) != OK)
        return damaged(check, "has no valid header");
    check->left = check->block.stored_size;
    check->checksum = check->block.expected;
    buffer_reset(&check->kept, 0);
    return OK;
}

static enum err look_at_ranges(struct backup_check *check, struct bytes rest)
{
    struct backup_range range;
    enum err err;
    while ((err = backup_range_next(&rest, check->format, &range)) == OK)
        check->expected += range.entries;
    return err == ERR_NOT_FOUND ? OK : damaged(check, "has malformed content");
}

static enum err look_at_footer(struct backup_check *check, struct bytes raw)
{
    struct backup_footer footer;
    if (backup_footer_decode(raw, &footer) != OK || footer.blocks != check->blocks ||
        footer.bytes != check->block_at || (check->format > 2 && footer.entries != check->entries))
        return damaged(check, "has totals that do not match the blocks before it");
    check->entries = footer.entries;
    check->complete = true;
    return OK;
}

static enum err look_into(struct backup_check *check)
{
    struct buffer raw = {0};
    enum err err = backup_unpack(&check->codec, &check->block, buffer_view(&check->kept), &raw);
    if (err == ERR_CORRUPT) {
        err = damaged(check, "fails its checksum");
    } else if (err == OK && check->block.kind == BACKUP_RANGES) {
        err = look_at_ranges(check, buffer_view(&raw));
    } else if (err == OK && check->block.kind == BACKUP_FOOTER) {
        err = look_at_footer(check, buffer_view(&raw));
    } else if (err == OK) {
        snprintf(check->detail, sizeof check->detail, "%.*s", (int)raw.size, (const char *)raw.at);
        err = ERR_CLOSED;
    }
    buffer_deinit(&raw);
    return err;
}

static enum err end_block(struct backup_check *check)
{
    if (check->block.kind != BACKUP_ENTRIES) {
        TRY(look_into(check));
    } else if (check->checksum != check->block.checksum) {
        return damaged(check, "fails its checksum");
    } else {
        check->codec.chain = check->checksum;
        check->codec.sequence++;
        check->entries += check->block.entries;
    }
    if (!check->complete) check->blocks++;
    return OK;
}

/* Takes what belongs to a head, of the file or of a block. */
static enum err take_head(struct backup_check *check, struct bytes *bytes)
{
    size_t wanted = check->begun ? BACKUP_BLOCK_HEAD_SIZE : BACKUP_HEADER_SIZE;
    size_t size = wanted - check->head_size;
    if (size > bytes->size) size = bytes->size;
    memcpy(check->head + check->head_size, bytes->at, size);
    check->head_size += size;
    check->bytes += size;
    *bytes = bytes_of(bytes->at + size, bytes->size - size);
    if (check->head_size < wanted) return OK;
    check->head_size = 0;
    return check->begun ? begin_block(check) : begin_file(check);
}

static enum err take_content(struct backup_check *check, struct bytes *bytes)
{
    size_t size = bytes->size < check->left ? bytes->size : (size_t)check->left;
    if (check->block.kind == BACKUP_ENTRIES)
        check->checksum = crc32c(check->checksum, bytes->at, size);
    else
        TRY(buffer_append(&check->kept, bytes->at, size));
    check->left -= size;
    check->bytes += size;
    *bytes = bytes_of(bytes->at + size, bytes->size - size);
    return check->left == 0 ? end_block(check) : OK;
}

enum err backup_check_take(struct backup_check *check, struct bytes bytes)
{
    while (bytes.size > 0) {
        if (check->complete) return damaged(check, "is followed by extra bytes");
        TRY(check->left > 0 ? take_content(check, &bytes) : take_head(check, &bytes));
    }
    return OK;
}
