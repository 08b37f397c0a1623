#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "modules/directory/own/record.h"

/* What ranges keep of directories, and tell each other, comes back as it was, and nothing else is taken. */

typedef enum err (*read_fn)(struct bytes record);

/* ---- what is read, and thrown away ---- */

static void vertex_deinit(struct own_vertex *vertex)
{
    free(vertex->waiters.at);
    buffer_deinit(&vertex->names);
}

static enum err read_vertex(struct bytes record)
{
    struct own_vertex vertex = {0};
    enum err err = own_get_vertex(record, &vertex);
    vertex_deinit(&vertex);
    return err;
}

static enum err read_home(struct bytes record)
{
    struct own_home home = {0};
    enum err err = own_get_home(record, &home);
    free(home.core.members);
    return err;
}

static enum err read_message(struct bytes record)
{
    struct own_message message;
    return own_get_message(record, &message);
}

static enum err read_glance(struct bytes record)
{
    struct own_glance glance;
    return own_get_glance(record, &glance);
}

/* Reads a copy that has no byte more, so that AddressSanitizer sees whoever looks behind it. */
static enum err read_copy(read_fn read, const struct buffer *record, size_t size)
{
    uint8_t *copy = malloc(size);
    memcpy(copy, record->at, size);
    enum err err = read(bytes_of(copy, size));
    free(copy);
    return err;
}

static void expect_only_whole(read_fn read, struct buffer *record)
{
    cr_assert_not(record->failed);
    cr_assert_eq(read_copy(read, record, record->size), OK);
    for (size_t size = 0; size < record->size; size++)
        cr_assert_eq(read_copy(read, record, size), ERR_CORRUPT, "cut at %zu", size);
    cr_assert_eq(buffer_append(record, "", 1), OK);
    cr_assert_eq(read_copy(read, record, record->size), ERR_CORRUPT, "a byte more");
    record->size--;
}

static void expect_only_this_version(read_fn read, struct buffer *record)
{
    uint8_t version = record->at[0];
    for (uint32_t other = 0; other <= UINT8_MAX; other++) {
        record->at[0] = (uint8_t)other;
        cr_assert_eq(read_copy(read, record, record->size), other == version ? OK : ERR_CORRUPT);
    }
    record->at[0] = version;
}

/* ---- vertices ---- */

/* As full as can be: no two numbers are the same, and some need all of their bits. */
static struct own_vertex full_vertex(void)
{
    struct own_vertex vertex = {.core = {.self = 1,
                                    .home = 2,
                                    .epoch = UINT32_MAX,
                                    .parent = 3,
                                    .sent_to = 4,
                                    .sent_fence = UINT64_MAX - 1,
                                    .fence = UINT64_MAX,
                                    .late = 5,
                                    .phase = DIRECTORY_LIVE,
                                    .turn_count = DIRECTORY_TURNS_MAX,
                                    .owns = true,
                                    .held = true},
        .cluster = 6,
        .holder = 7,
        .until_ms = INT64_MAX,
        .grants = 8,
        .moves = 9,
        .look_ms = -1,
        .name_count = 2};
    for (uint32_t i = 0; i < DIRECTORY_TURNS_MAX; i++)
        vertex.core.turns[i] = (struct directory_turn){.clients = 100 + i, .next = 200 + i};
    for (uint32_t i = 0; i < 3; i++) {
        struct own_waiter *waiter = ARRAY_ADD(&vertex.waiters);
        cr_assert_not_null(waiter);
        *waiter = (struct own_waiter){.id = 300 + i, .until_ms = 400 + i, .ttl_ms = 500 + i};
    }
    codec_put_text(&vertex.names, bytes_of_text("{7}cart"));
    codec_put_text(&vertex.names, bytes_of_text(""));
    return vertex;
}

static void expect_same_core(const struct directory_vertex *a, const struct directory_vertex *b)
{
    cr_assert_eq(a->self, b->self);
    cr_assert_eq(a->home, b->home);
    cr_assert_eq(a->epoch, b->epoch);
    cr_assert_eq(a->parent, b->parent);
    cr_assert_eq(a->sent_to, b->sent_to);
    cr_assert_eq(a->sent_fence, b->sent_fence);
    cr_assert_eq(a->fence, b->fence);
    cr_assert_eq(a->late, b->late);
    cr_assert_eq(a->phase, b->phase);
    cr_assert_eq(a->owns, b->owns);
    cr_assert_eq(a->held, b->held);
    cr_assert_eq(a->closed, b->closed);
    cr_assert_eq(a->turn_count, b->turn_count);
    cr_assert_arr_eq(a->turns, b->turns, a->turn_count * sizeof a->turns[0]);
}

static void expect_same_vertex(const struct own_vertex *a, const struct own_vertex *b)
{
    expect_same_core(&a->core, &b->core);
    cr_assert_eq(a->cluster, b->cluster);
    cr_assert_eq(a->holder, b->holder);
    cr_assert_eq(a->until_ms, b->until_ms);
    cr_assert_eq(a->grants, b->grants);
    cr_assert_eq(a->moves, b->moves);
    cr_assert_eq(a->look_ms, b->look_ms);
    cr_assert_eq(a->waiters.count, b->waiters.count);
    for (size_t i = 0; i < a->waiters.count; i++) {
        cr_assert_eq(a->waiters.at[i].id, b->waiters.at[i].id);
        cr_assert_eq(a->waiters.at[i].until_ms, b->waiters.at[i].until_ms);
        cr_assert_eq(a->waiters.at[i].ttl_ms, b->waiters.at[i].ttl_ms);
    }
    cr_assert_eq(a->name_count, b->name_count);
    cr_assert(bytes_equal(buffer_view(&a->names), buffer_view(&b->names)));
}

Test(own_record, a_vertex_comes_back)
{
    struct own_vertex full = full_vertex(), none = {0}, back = {0};
    const struct own_vertex *vertices[] = {&full, &none, &full};
    for (size_t i = 0; i < sizeof vertices / sizeof *vertices; i++) {
        struct buffer record = {0};
        own_put_vertex(&record, vertices[i]);
        /* nothing stays of the one before */
        cr_assert_eq(own_get_vertex(buffer_view(&record), &back), OK);
        expect_same_vertex(vertices[i], &back);
        expect_only_whole(read_vertex, &record);
        expect_only_this_version(read_vertex, &record);
        expect_only_this_version(read_glance, &record);
        buffer_deinit(&record);
    }
    vertex_deinit(&full);
    vertex_deinit(&back);
}

Test(own_record, more_turns_than_there_can_be_are_refused)
{
    struct own_vertex vertex = {.core.turn_count = DIRECTORY_TURNS_MAX};
    struct buffer record = {0};
    own_put_vertex(&record, &vertex);
    uint8_t *count = memchr(record.at, DIRECTORY_TURNS_MAX, record.size);
    cr_assert_not_null(count);
    for (uint32_t more = DIRECTORY_TURNS_MAX + 1; more <= UINT8_MAX; more++) {
        *count = (uint8_t)more;
        cr_assert_eq(read_copy(read_vertex, &record, record.size), ERR_CORRUPT);
    }
    buffer_deinit(&record);
}

static struct own_glance glance_at(const struct own_vertex *vertex)
{
    struct buffer record = {0};
    struct own_glance glance;
    own_put_vertex(&record, vertex);
    cr_assert_eq(own_get_glance(buffer_view(&record), &glance), OK);
    buffer_deinit(&record);
    return glance;
}

Test(own_record, a_glance_tells_who_has_the_lease_and_whether_others_wait)
{
    struct own_vertex vertex = {.core = {.owns = true, .held = true, .fence = 5, .turn_count = 1},
        .cluster = 6,
        .holder = 7,
        .until_ms = 8};
    struct own_glance glance = glance_at(&vertex);
    cr_assert(glance.owns && glance.held && !glance.closed && !glance.wanted);
    cr_assert_eq(glance.fence, 5);
    cr_assert_eq(glance.cluster, 6);
    cr_assert_eq(glance.holder, 7);
    cr_assert_eq(glance.until_ms, 8);
    vertex.core.turns[0].next = 2; /* elsewhere */
    cr_assert(glance_at(&vertex).wanted);
    vertex.core.turns[0].next = 0;
    *ARRAY_ADD(&vertex.waiters) = (struct own_waiter){.id = 1}; /* here */
    cr_assert(glance_at(&vertex).wanted);
    vertex_deinit(&vertex);
    struct own_vertex closed = {.core = {.owns = true, .closed = true}};
    glance = glance_at(&closed);
    cr_assert(glance.owns && glance.closed && !glance.held);
}

/* ---- homes ---- */

Test(own_record, a_home_comes_back)
{
    struct own_home home = {0}, back = {0};
    for (uint32_t count = 0; count <= 5; count++) {
        struct buffer record = {0};
        own_put_home(&record, &home);
        cr_assert_eq(own_get_home(buffer_view(&record), &back), OK);
        cr_assert_eq(back.core.self, home.core.self);
        cr_assert_eq(back.core.epoch, home.core.epoch);
        cr_assert_eq(back.core.end, home.core.end);
        cr_assert_eq(back.core.phase, home.core.phase);
        cr_assert_eq(back.core.hurries, home.core.hurries);
        cr_assert_eq(back.core.retires, home.core.retires);
        cr_assert_eq(back.repaired_ms, home.repaired_ms);
        cr_assert_eq(back.repairs, home.repairs);
        cr_assert_eq(back.core.count, count);
        for (uint32_t i = 0; i < count; i++) {
            const struct directory_member *a = &home.core.members[i], *b = &back.core.members[i];
            cr_assert_eq(a->vertex, b->vertex);
            cr_assert_eq(a->role, b->role);
            cr_assert_eq(a->next, b->next);
            cr_assert_eq(a->sent_to, b->sent_to);
            cr_assert_eq(a->sent_fence, b->sent_fence);
            cr_assert_eq(a->answered, b->answered);
            cr_assert_eq(a->asked, b->asked);
            cr_assert_eq(a->done, b->done);
            cr_assert_eq(a->queued, b->queued);
            cr_assert_eq(a->retires, b->retires);
        }
        expect_only_whole(read_home, &record);
        expect_only_this_version(read_home, &record);
        buffer_deinit(&record);

        /* each further member has another one of the flags */
        cr_assert(own_home_reserve(&home));
        home.core.members[home.core.count++] = (struct directory_member){.vertex = 10 + count,
            .role = DIRECTORY_OWNS,
            .next = 20 + count,
            .sent_to = 30 + count,
            .sent_fence = UINT64_MAX - count,
            .answered = count == 0,
            .asked = count == 1,
            .done = count == 2,
            .queued = count == 3,
            .retires = count == 4};
        home.core.self = 1;
        home.core.epoch = 2;
        home.core.end = 3;
        home.core.phase = DIRECTORY_INSTALLING;
        home.core.hurries = count % 2 == 0;
        home.core.retires = count % 2 == 1;
        home.repaired_ms = INT64_MAX;
        home.repairs = 4;
    }
    free(home.core.members);
    free(back.core.members);
}

/* ---- messages ---- */

static void expect_same_message(const struct own_message *a, const struct own_message *b)
{
    cr_assert_eq(a->kind, b->kind);
    cr_assert_eq(a->bucket, b->bucket);
    cr_assert(bytes_equal(a->tag, b->tag));
    cr_assert(bytes_equal(a->name, b->name));
    cr_assert(bytes_equal(a->value, b->value));
    cr_assert_eq(a->expires_ms, b->expires_ms);
    cr_assert_eq(a->type, b->type);
    cr_assert_eq(a->core.type, b->core.type);
    cr_assert_eq(a->core.role, b->core.role);
    cr_assert_eq(a->core.retires, b->core.retires);
    cr_assert_eq(a->core.from, b->core.from);
    cr_assert_eq(a->core.to, b->core.to);
    cr_assert_eq(a->core.epoch, b->core.epoch);
    cr_assert_eq(a->core.parent, b->core.parent);
    cr_assert_eq(a->core.next, b->core.next);
    cr_assert_eq(a->core.sent_to, b->core.sent_to);
    cr_assert_eq(a->core.sent_fence, b->core.sent_fence);
    cr_assert_eq(a->core.fence, b->core.fence);
    cr_assert_eq(a->core.count, b->core.count);
    cr_assert_arr_eq(a->core.path, b->core.path, sizeof a->core.path);
}

Test(own_record, a_message_comes_back)
{
    struct own_message messages[] = {
        {.kind = OWN_MESSAGE_CORE,
            .core = {.type = DIRECTORY_STATE,
                .role = DIRECTORY_OWNS,
                .retires = true,
                .count = DIRECTORY_PATH_MAX,
                .from = 1,
                .to = 2,
                .epoch = 3,
                .parent = 4,
                .next = 5,
                .sent_to = 6,
                .sent_fence = UINT64_MAX,
                .fence = UINT64_MAX - 1}},
        {.kind = OWN_MESSAGE_VALUE,
            .name = bytes_of_text("{7}cart"),
            .value = bytes_of_text("milk"),
            .expires_ms = INT64_MAX},
        {.kind = OWN_MESSAGE_SUSPECT},
        {.kind = OWN_MESSAGE_RETIRE},
    };
    for (uint32_t i = 0; i < DIRECTORY_PATH_MAX; i++)
        messages[0].core.path[i] = 100 + i;
    for (size_t i = 0; i < sizeof messages / sizeof *messages; i++) {
        struct own_message back;
        struct buffer record = {0};
        messages[i].bucket = NODE_BUCKETS_MAX - 1;
        messages[i].tag = bytes_of_text("7");
        own_put_message(&record, &messages[i]);
        cr_assert_eq(own_get_message(buffer_view(&record), &back), OK);
        expect_same_message(&messages[i], &back);
        expect_only_whole(read_message, &record);
        buffer_deinit(&record);
    }
}

static enum err send_and_read(struct own_message message)
{
    struct buffer record = {0};
    own_put_message(&record, &message);
    enum err err = read_copy(read_message, &record, record.size);
    buffer_deinit(&record);
    return err;
}

Test(own_record, a_value_travels_with_its_type_and_is_never_large)
{
    for (uint32_t generation = 0; generation < 2; generation++) {
        struct own_message back;
        struct own_message message = {
            .kind = OWN_MESSAGE_VALUE, .generation = generation, .type = TYPE_ZSET};
        struct buffer record = {0};
        own_put_message(&record, &message);
        cr_assert_eq(own_get_message(buffer_view(&record), &back), OK);
        cr_assert(back.type == TYPE_ZSET && back.generation == generation);
        buffer_deinit(&record);
        message.type |= VALUE_LARGE;
        cr_assert_eq(send_and_read(message), ERR_CORRUPT);
    }
}

Test(own_record, a_message_has_limits)
{
    char *key = calloc(1, KEY_SIZE_SHORT + 1);
    struct bytes longest = bytes_of(key, KEY_SIZE_SHORT),
                 longer = bytes_of(key, KEY_SIZE_SHORT + 1);
    struct own_message message = {.kind = OWN_MESSAGE_VALUE, .tag = longest, .name = longest};
    cr_assert_eq(send_and_read(message), OK);
    message.name = longer;
    cr_assert_eq(send_and_read(message), ERR_CORRUPT);
    cr_assert_eq(send_and_read((struct own_message){.kind = OWN_MESSAGE_RETIRE, .tag = longer}),
        ERR_CORRUPT);
    cr_assert_eq(
        send_and_read((struct own_message){.kind = OWN_MESSAGE_RETIRE, .bucket = NODE_BUCKETS_MAX}),
        ERR_CORRUPT);
    cr_assert_eq(send_and_read((struct own_message){.kind = OWN_MESSAGE_RETIRE + 1}), ERR_CORRUPT);
    cr_assert_eq(send_and_read((struct own_message){0}), ERR_CORRUPT);
    free(key);
}

static enum err send_core(uint8_t type, uint8_t path_count)
{
    return send_and_read((struct own_message){
        .kind = OWN_MESSAGE_CORE, .core = {.type = type, .count = path_count}});
}

/* Whoever is passed by a request looks at who asked. */
Test(own_record, a_request_of_nobody_is_refused)
{
    cr_assert_eq(send_core(DIRECTORY_FIND, 1), OK);
    cr_assert_eq(send_core(DIRECTORY_FIND, 0), ERR_CORRUPT);
    cr_assert_eq(send_core(DIRECTORY_DROP, 0), OK);
    cr_assert_eq(send_core(DIRECTORY_DROP + 1, 0), ERR_CORRUPT);
    cr_assert_eq(send_core(0, 0), ERR_CORRUPT);
}

/* ---- keys ---- */

Test(own_record, keys_of_lanes_stand_in_the_order_of_their_messages)
{
    uint8_t at[OWN_LANE_KEY_SIZE], later_at[OWN_LANE_KEY_SIZE];
    uint16_t other;
    uint64_t number;
    struct bytes key = own_lane_key(at, OWN_LANE_MESSAGE, 0x0102, 255);
    cr_assert_eq(own_lane_key_kind(key, &other, &number), OWN_LANE_MESSAGE);
    cr_assert_eq(other, 0x0102);
    cr_assert_eq(number, 255);
    struct bytes later = own_lane_key(later_at, OWN_LANE_MESSAGE, 0x0102, 256);
    cr_assert_lt(memcmp(key.at, later.at, key.size), 0);
    key = own_lane_key(at, OWN_LANE_TAKEN, 7, 0);
    cr_assert_eq(own_lane_key_kind(key, &other, &number), OWN_LANE_TAKEN);
    cr_assert_eq(other, 7);
    cr_assert_eq((int)own_lane_key_kind(bytes_of_text("o"), &other, &number), 0);
}
