#include "storage/archive/backup.h"

#include "base/check.h"

/* Writing a backup's file from its begin to its end; who has the blocks decides their order. */

static void count_block(struct backup_writer *writer, size_t size)
{
    writer->footer.blocks++;
    writer->footer.bytes += size;
}

enum err backup_writer_begin(struct backup_writer *writer, const struct backup_header *header,
    const struct backup_range *ranges, struct buffer *out)
{
    uint8_t head[BACKUP_HEADER_SIZE];
    backup_header_encode(head, header);
    *writer = (struct backup_writer){.codec = backup_codec_of(head)};
    struct buffer raw = {0};
    enum err err = OK;
    for (uint32_t i = 0; err == OK && i <= header->ranges; i++) {
        err = backup_range_append(&raw, &ranges[i]);
        if (err == OK && header->format == BACKUP_FORMAT_LEAST)
            raw.size -= BACKUP_RANGE_SIZE - BACKUP_RANGE_SIZE_LEAST;
    }
    size_t before = out->size;
    if (err == OK) err = buffer_append(out, head, sizeof head);
    if (err == OK) err = backup_pack(&writer->codec, BACKUP_RANGES, buffer_view(&raw), out);
    buffer_deinit(&raw);
    if (err != OK) return err;
    count_block(writer, out->size - before);
    return OK;
}

void backup_writer_add(struct backup_writer *writer, uint8_t *block, size_t size)
{
    ASSERT(size > BACKUP_BLOCK_HEAD_SIZE);
    writer->footer.entries += load_u32(block + 20);
    backup_place(&writer->codec, block);
    count_block(writer, size);
}

enum err backup_writer_end(struct backup_writer *writer, struct buffer *out)
{
    uint8_t raw[BACKUP_FOOTER_SIZE];
    backup_footer_encode(raw, &writer->footer);
    return backup_pack(&writer->codec, BACKUP_FOOTER, bytes_of(raw, sizeof raw), out);
}

enum err backup_writer_give_up(struct backup_writer *writer, const char *why, struct buffer *out)
{
    return backup_pack(&writer->codec, BACKUP_FAILURE, bytes_of_text(why), out);
}
