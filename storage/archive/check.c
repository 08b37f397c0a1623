#include <inttypes.h>
#include <stdlib.h>

#include "base/crc32c.h"
#include "base/text.h"
#include "storage/archive/backup.h"

/* The one parser of a backup's file. Every byte is treated as hostile: memory for a block grows only as its bytes
 * arrive, and never beyond what the format allows. Content whose checksum fits is what was packed, so entries are
 * unpacked only for take(). */

void backup_check_deinit(struct backup_check *check)
{
    buffer_deinit(&check->kept);
    buffer_deinit(&check->raw);
    free(check->ranges);
}

static enum err damaged(struct backup_check *check, const char *what)
{
    return err_explain(ERR_CORRUPT, check->detail, sizeof check->detail,
        "block %" PRIu64 " at byte %" PRIu64 " %s", check->blocks, check->block_at, what);
}

static enum err begin_file(struct backup_check *check)
{
    enum err err = backup_header_decode(check->head, &check->header, &check->header.format);
    check->codec = backup_codec_of(check->head);
    if (err == OK) return OK;
    return err_explain(err, check->detail, sizeof check->detail,
        err == ERR_MISMATCH ? "it is of a format that this version does not know"
                            : "it does not begin as a backup does");
}

static enum err begin_block(struct backup_check *check)
{
    check->block_at = check->bytes - BACKUP_BLOCK_HEAD_SIZE;
    /* the ranges come first, and only then */
    if (backup_block_head(&check->codec, check->head, &check->block) != OK ||
        (check->block.kind == BACKUP_RANGES) != (check->blocks == 0))
        return damaged(check, "has no valid header");
    check->left = check->block.stored_size;
    check->checksum = check->block.expected;
    buffer_reset(&check->kept, 2 * (size_t)BACKUP_RAW_TARGET);
    return OK;
}

static enum err look_at_ranges(struct backup_check *check, struct bytes rest)
{
    check->ranges = calloc((size_t)check->header.ranges + 1, sizeof *check->ranges);
    if (check->ranges == NULL) return ERR_NOMEM;
    for (uint32_t id = 0; id <= check->header.ranges; id++) {
        if (backup_range_next(&rest, check->header.format, &check->ranges[id]) != OK)
            return ERR_CORRUPT;
        check->expected += check->ranges[id].entries;
    }
    return rest.size == 0 ? OK : ERR_CORRUPT;
}

/* In format 2 a block does not say how many entries it has, so take() sets block.entries. */
static enum err look_at_footer(struct backup_check *check, struct bytes raw)
{
    struct backup_footer footer;
    bool has_counted = check->header.format > 2 || check->take != NULL;
    if (backup_footer_decode(raw, &footer) != OK || footer.blocks != check->blocks ||
        footer.bytes != check->block_at || (has_counted && footer.entries != check->entries))
        return damaged(check, "has totals that do not match the blocks before it");
    check->entries = footer.entries;
    check->complete = true;
    return OK;
}

static enum err look_into(struct backup_check *check)
{
    enum err err =
        backup_unpack(&check->codec, &check->block, buffer_view(&check->kept), &check->raw);
    if (err != OK) return err == ERR_CORRUPT ? damaged(check, "fails its checksum") : err;
    struct bytes raw = buffer_view(&check->raw);
    if (check->block.kind == BACKUP_FOOTER) return look_at_footer(check, raw);
    if (check->block.kind == BACKUP_FAILURE)
        return err_explain(ERR_CLOSED, check->detail, sizeof check->detail, "%.*s", (int)raw.size,
            (const char *)raw.at);
    err = check->block.kind == BACKUP_RANGES ? look_at_ranges(check, raw) : check->take(check, raw);
    return err == ERR_CORRUPT ? damaged(check, "has malformed content") : err;
}

static bool keeps_block(const struct backup_check *check)
{
    return check->block.kind != BACKUP_ENTRIES || check->take != NULL;
}

static enum err end_block(struct backup_check *check)
{
    if (keeps_block(check)) {
        TRY(look_into(check));
        buffer_reset(&check->kept, 2 * (size_t)BACKUP_RAW_TARGET);
        buffer_reset(&check->raw, 2 * (size_t)BACKUP_RAW_TARGET);
    } else if (check->checksum != check->block.checksum) {
        return damaged(check, "fails its checksum");
    } else {
        check->codec.chain = check->checksum;
        check->codec.sequence++;
    }
    if (check->block.kind == BACKUP_ENTRIES) check->entries += check->block.entries;
    if (!check->complete) check->blocks++;
    return OK;
}

/* Takes what belongs to a head, of the file or of a block. */
static enum err take_head(struct backup_check *check, struct bytes *bytes)
{
    bool has_begun = check->bytes >= BACKUP_HEADER_SIZE;
    size_t wanted = has_begun ? BACKUP_BLOCK_HEAD_SIZE : BACKUP_HEADER_SIZE;
    size_t size = wanted - check->head_size;
    if (size > bytes->size) size = bytes->size;
    memcpy(check->head + check->head_size, bytes_take(bytes, size).at, size);
    check->head_size += size;
    check->bytes += size;
    if (check->head_size < wanted) return OK;
    check->head_size = 0;
    return has_begun ? begin_block(check) : begin_file(check);
}

static enum err take_content(struct backup_check *check, struct bytes *bytes)
{
    size_t size = bytes->size < check->left ? bytes->size : (size_t)check->left;
    const uint8_t *at = bytes_take(bytes, size).at;
    if (keeps_block(check))
        TRY(buffer_append(&check->kept, at, size));
    else
        check->checksum = crc32c(check->checksum, at, size);
    check->left -= size;
    check->bytes += size;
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

static struct backup_loss ranges_with(
    const struct backup_check *check, uint8_t with, uint8_t without)
{
    enum { ROOM_FOR_REST = 40 };
    struct backup_loss loss = {0};
    char ids[sizeof loss.text - ROOM_FOR_REST] = "";
    uint32_t named = 0;
    for (uint32_t id = 0; id <= check->header.ranges; id++) {
        if ((check->ranges[id].flags & (with | without)) != with) continue;
        loss.count++;
        loss.used += (check->ranges[id].flags & BACKUP_RANGE_UNUSED) == 0;
        if (strlen(ids) + sizeof ", 65535" <= sizeof ids)
            text_append(ids, sizeof ids, "%s%u", named++ > 0 ? ", " : "", id);
    }
    snprintf(loss.text, sizeof loss.text, "range%s %s", loss.count == 1 ? "" : "s", ids);
    if (named < loss.count)
        text_append(loss.text, sizeof loss.text, " and %u more", loss.count - named);
    return loss;
}

static bool is_missing(const struct backup_range *range)
{
    return (range->flags & (BACKUP_RANGE_GONE | BACKUP_RANGE_IN_DOUBT)) == BACKUP_RANGE_GONE;
}

struct backup_losses backup_check_losses(const struct backup_check *check)
{
    if (!check->header.is_salvaged) return (struct backup_losses){0};
    return (struct backup_losses){.is_salvaged = true,
        .in_doubt = ranges_with(check, BACKUP_RANGE_IN_DOUBT, BACKUP_RANGE_GONE),
        .gone = ranges_with(check, BACKUP_RANGE_GONE, 0),
        .former = ranges_with(check, BACKUP_RANGE_GONE | BACKUP_RANGE_IN_DOUBT, 0),
        .has_old_meta = (check->ranges[0].flags & BACKUP_RANGE_IN_DOUBT) != 0,
        .lacks_meta = is_missing(&check->ranges[0]),
        .lacks_functions = is_missing(&check->ranges[1])};
}
