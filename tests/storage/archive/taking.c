#include "tests/storage/archive/taking.h"

#include <criterion/criterion.h>

void taking_begin(struct taking *taking, struct engine *engine)
{
    *taking = (struct taking){.engine = engine};
    cr_assert_eq(image_open(engine, &taking->image), OK);
}

bool taking_is_ready(const struct taking *taking)
{
    enum err err = image_state(taking->image);
    cr_assert(err == OK || err == ERR_AGAIN, "%s", err_name(err));
    return err == OK;
}

void taking_wait(struct taking *taking)
{
    while (!taking_is_ready(taking)) {
        engine_checkpoint_step(taking->engine);
        cr_assert_eq(engine_poll(taking->engine), OK);
    }
}

enum err taking_fix(
    struct taking *taking, const struct range_meta *metas, uint32_t ranges, lsn_t lsn)
{
    uint16_t ids[64];
    struct backup_range records[64];
    cr_assert_lt(ranges, 64);
    image_fix(taking->image);
    for (uint16_t id = 0; id <= ranges; id++) {
        if (!image_has(taking->image, id)) return ERR_CLOSED;
        ids[id] = id;
        records[id] = (struct backup_range){.index = metas[id].index,
            .term = metas[id].term,
            .hash = metas[id].hash,
            .wall_ms = 1000000 + id,
            .entries = image_estimate(taking->image, id),
            .node = "alpha"};
    }
    struct backup_header header = {.name = "alpha", .ranges = ranges, .lsn = lsn, .wall_ms = 1};
    for (int i = 0; i < 16; i++)
        header.cluster_id[i] = (uint8_t)(i * 0x11);
    TRY(backup_writer_begin(&taking->writer, &header, records, &taking->out));
    struct backup_part_config config = {.image = taking->image,
        .ranges = ids,
        .count = ranges + 1,
        .background = taking->background};
    return backup_part_open(&config, &taking->part);
}

enum err taking_next(struct taking *taking)
{
    struct buffer block = {0};
    enum err err = backup_part_next(taking->part, &block);
    if (err == OK) {
        backup_writer_add(&taking->writer, block.at, block.size);
        err = buffer_append(&taking->out, block.at, block.size);
    } else if (err == ERR_NOT_FOUND) {
        enum err end = backup_writer_end(&taking->writer, &taking->out);
        if (end != OK) err = end;
    }
    buffer_deinit(&block);
    return err;
}

void taking_end(struct taking *taking)
{
    if (taking->part != NULL) cr_assert(backup_part_close(taking->part, true));
    image_close(taking->image);
    buffer_deinit(&taking->out);
}
