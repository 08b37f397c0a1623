#include "sim/stream_model.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "resp/resp.h"

/* The n-th entry ever added has the id "n-0", so arrays by n hold all state, and every count is a loop. */

enum {
    ENTRIES_MAX = 1500, /* ever added; then the key is deleted */
    GROUPS = 2,
    CONSUMERS = 3,
    BATCH = 100, /* of trimming with ~, at most */
    WORD_MAX = 400,
};

struct group {
    bool exists;
    bool
        exact; /* the documentation leaves no reason for its lag to be unknown, but for deletions */
    uint32_t last; /* delivered */
    uint32_t read; /* `last` as of its latest delivery; 0: none since it was positioned */
    bool consumers[CONSUMERS + 1]; /* from 1 */
    uint8_t owner[ENTRIES_MAX + 1]; /* 0: the entry is not pending */
    uint32_t deliveries[ENTRIES_MAX + 1];
};

struct stream_model {
    const char *key;
    bool exists;
    bool has_holes; /* an entry was removed from the middle */
    bool unsettled; /* trimming with ~ may have left entries that the model has dropped */
    uint32_t added;
    bool alive[ENTRIES_MAX + 1];
    struct group groups[GROUPS];
};

/* What is needed while a command is drawn. */
struct draw {
    struct stream_model *model;
    struct prng *prng;
    struct shelf_command *command;
    struct buffer *reply;
    struct group *group;
    unsigned group_number, consumer;
};

struct stream_model *stream_model_new(const char *key)
{
    struct stream_model *model = calloc(1, sizeof *model);
    ASSERT(model != NULL);
    model->key = key;
    return model;
}

void stream_model_clear(struct stream_model *model)
{
    *model = (struct stream_model){.key = model->key};
}

/* ---- the state ---- */

static uint32_t count_after(const struct stream_model *model, uint32_t entry)
{
    uint32_t count = 0;
    while (++entry <= model->added)
        count += model->alive[entry];
    return count;
}

/* 0: there is none. */
static uint32_t next_alive(const struct stream_model *model, uint32_t entry)
{
    while (++entry <= model->added) {
        if (model->alive[entry]) return entry;
    }
    return 0;
}

static uint32_t count_pending(const struct group *group, unsigned consumer)
{
    uint32_t count = 0;
    for (uint32_t i = 1; i <= ENTRIES_MAX; i++)
        count += group->owner[i] != 0 && (consumer == 0 || group->owner[i] == consumer);
    return count;
}

/* Every group has read the entry, and none has it pending. */
static bool is_acknowledged(const struct stream_model *model, uint32_t entry)
{
    for (const struct group *group = model->groups; group < model->groups + GROUPS; group++) {
        if (group->exists && (group->last < entry || group->owner[entry] != 0)) return false;
    }
    return true;
}

/* ---- commands and replies ---- */

static uint32_t below(const struct draw *draw, uint32_t bound)
{
    return (uint32_t)prng_below(draw->prng, bound);
}

/* Any entry ever added; mostly one that the group has read lately. */
static uint32_t some_entry(const struct draw *draw)
{
    uint32_t back = below(draw, 30), last = draw->group->last;
    if (below(draw, 3) > 0 && back < last) return last - back;
    return below(draw, 4) == 0 ? draw->model->added : 1 + below(draw, draw->model->added);
}

static void add_word(struct shelf_command *command, struct bytes word)
{
    resp_bulk(&command->words, word);
    command->word_count++;
}

/* Adds words to the command: those of the text, between blanks. */
__attribute__((format(printf, 2, 3))) static void say(
    const struct draw *draw, const char *format, ...)
{
    char text[WORD_MAX];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    for (const char *at = text; *at != '\0'; at += strspn(at, " ")) {
        size_t size = strcspn(at, " ");
        add_word(draw->command, bytes_of(at, size));
        at += size;
    }
}

static void put_id(struct buffer *out, uint32_t entry)
{
    char text[16];
    snprintf(text, sizeof text, "%u-0", entry);
    resp_bulk(out, bytes_of_text(text));
}

/* Groups and consumers have their numbers as names. */
static void put_number(struct buffer *out, uint32_t number)
{
    char text[16];
    snprintf(text, sizeof text, "%u", number);
    resp_bulk(out, bytes_of_text(text));
}

static void put_range(struct buffer *out, uint32_t low, uint32_t high, bool or_null)
{
    char text[40];
    int size = snprintf(text, sizeof text, "?%u %u%s\r\n", low, high, or_null ? " null" : "");
    (void)!buffer_append(out, text, (size_t)size); /* out->failed */
}

#define ADD_SCRIPT                                                                                 \
    "for n = tonumber(ARGV[1]), tonumber(ARGV[2]) do\n"                                            \
    "  redis.call('xadd', KEYS[1], n, 'f', n .. string.rep('z', n % 7 * ARGV[3]))\n"               \
    "end\n"                                                                                        \
    "return redis.call('xlen', KEYS[1])"

/* The value of an entry is its number, and then up to six times so many letters. */
enum { PADDING = 20 };

static struct bytes value_of(uint32_t entry, char text[WORD_MAX])
{
    size_t size = (size_t)snprintf(text, WORD_MAX, "%u", entry),
           more = (size_t)(entry % 7) * PADDING;
    memset(text + size, 'z', more);
    return bytes_of(text, size + more);
}

static void put_entry(struct buffer *out, uint32_t entry)
{
    char text[WORD_MAX];
    resp_array(out, 2);
    put_id(out, entry);
    resp_array(out, 2);
    resp_bulk(out, bytes_of_text("f"));
    resp_bulk(out, value_of(entry, text));
}

/* The head of a reply of XREAD or XREADGROUP with so many entries. */
static void put_source(const struct draw *draw, uint32_t count)
{
    resp_array(draw->reply, 1);
    resp_array(draw->reply, 2);
    resp_bulk(draw->reply, bytes_of_text(draw->model->key));
    resp_array(draw->reply, count);
}

/* ---- entries ---- */

static void draw_add(const struct draw *draw)
{
    struct stream_model *model = draw->model;
    char text[WORD_MAX];
    model->exists = model->alive[++model->added] = true;
    say(draw, "XADD %s %u f", model->key, model->added);
    add_word(draw->command, value_of(model->added, text));
    put_id(draw->reply, model->added);
}

static void draw_add_many(const struct draw *draw)
{
    struct stream_model *model = draw->model;
    uint32_t count = 1 + below(draw, 40);
    say(draw, "EVAL");
    add_word(draw->command, bytes_of_text(ADD_SCRIPT));
    say(draw, "1 %s %u %u %d", model->key, model->added + 1, model->added + count, PADDING);
    while (count-- > 0)
        model->exists = model->alive[++model->added] = true;
    resp_integer(draw->reply, count_after(model, 0));
}

static void draw_delete(const struct draw *draw)
{
    uint32_t deleted = 0;
    say(draw, "XDEL %s", draw->model->key);
    for (uint32_t i = below(draw, 3); i < 3; i++) {
        uint32_t entry = some_entry(draw);
        say(draw, "%u", entry);
        deleted += draw->model->alive[entry];
        draw->model->alive[entry] = false;
    }
    draw->model->has_holes = draw->model->has_holes || deleted > 0;
    resp_integer(draw->reply, deleted);
}

/* Says a threshold. Returns the number of entries that are over it; with MINID all are below *end_out. */
static uint32_t say_trim(
    const struct draw *draw, const char *sign, uint32_t most, uint32_t *end_out)
{
    const struct stream_model *model = draw->model;
    uint32_t length = count_after(model, 0), first = next_alive(model, 0);
    uint32_t surplus = below(draw, (length < most ? length : most) + 1);
    if (below(draw, 2) == 0) {
        *end_out = 0;
        say(draw, "XTRIM %s MAXLEN %s %u", model->key, sign, length - surplus);
        return surplus;
    }
    *end_out = (first > 0 ? first : model->added) + surplus;
    say(draw, "XTRIM %s MINID %s %u", model->key, sign, *end_out);
    return length - count_after(model, *end_out - 1);
}

static void drop_first(struct stream_model *model, uint32_t count)
{
    for (uint32_t entry = 0; count > 0; count--) {
        entry = next_alive(model, entry);
        model->alive[entry] = false;
    }
}

static void draw_trim(const struct draw *draw)
{
    struct stream_model *model = draw->model;
    uint32_t end, surplus = say_trim(draw, "=", 60, &end);
    if (below(draw, 2) != 0) {
        say(draw, "DELREF");
        for (uint32_t entry = 0, left = surplus; left > 0; left--) {
            entry = next_alive(model, entry);
            for (int i = 0; i < GROUPS; i++)
                model->groups[i].owner[entry] = 0;
        }
    }
    drop_first(model, surplus);
    resp_integer(draw->reply, surplus);
}

static void draw_trim_acknowledged(const struct draw *draw)
{
    struct stream_model *model = draw->model;
    uint32_t end, surplus = say_trim(draw, "=", 30, &end), removed = 0;
    say(draw, "ACKED");
    for (uint32_t entry = 1; entry <= model->added && removed < surplus && entry != end; entry++) {
        if (!model->alive[entry] || !is_acknowledged(model, entry)) continue;
        model->has_holes = model->has_holes || next_alive(model, 0) != entry;
        model->alive[entry] = false;
        removed++;
    }
    resp_integer(draw->reply, removed);
}

/* It may remove any number of entries up to the surplus and the limit, but has to remove some if there are many. */
static void draw_trim_about(const struct draw *draw)
{
    struct stream_model *model = draw->model;
    uint32_t end, length = count_after(model, 0),
                  surplus = say_trim(draw, "~", 3 * BATCH / 2, &end);
    uint32_t limit = 1 + below(draw, below(draw, 2) == 0 ? 20 : 2 * BATCH);
    say(draw, "LIMIT %u", limit);
    put_range(draw->reply, surplus >= BATCH && length >= 2 * BATCH,
        surplus < limit ? surplus : limit, false);
    drop_first(model, surplus);
    model->unsettled = true;
}

static void settle(const struct draw *draw)
{
    say(draw, "XTRIM %s MAXLEN %u", draw->model->key, count_after(draw->model, 0));
    put_range(draw->reply, 0, ENTRIES_MAX, false);
    draw->model->unsettled = false;
}

static void draw_newest(const struct draw *draw)
{
    uint32_t entry = draw->model->added;
    while (entry > 0 && !draw->model->alive[entry])
        entry--;
    draw->command->writes = false;
    say(draw, "XREAD STREAMS %s +", draw->model->key);
    if (entry == 0) {
        resp_null_array(draw->reply, 2);
        return;
    }
    put_source(draw, 1);
    put_entry(draw->reply, entry);
}

static void read_entries(const struct draw *draw)
{
    const struct stream_model *model = draw->model;
    uint32_t length = count_after(model, 0);
    draw->command->writes = false;
    say(draw, "XRANGE %s %u +", model->key,
        !model->unsettled ? 0
            : length > 0  ? next_alive(model, 0)
                          : model->added + 1);
    resp_array(draw->reply, length);
    for (uint32_t entry = next_alive(model, 0); entry != 0; entry = next_alive(model, entry))
        put_entry(draw->reply, entry);
}

/* ---- groups ---- */

/* XGROUP CREATE, or SETID if the group exists. */
static void draw_position(const struct draw *draw)
{
    struct group *group = draw->group;
    uint32_t choice = below(draw, 3);
    group->last = choice == 0 ? 0 : choice == 1 ? draw->model->added : some_entry(draw);
    group->exact = group->last == 0;
    group->read = 0;
    say(draw, "XGROUP %s %s %u %u", group->exists ? "SETID" : "CREATE", draw->model->key,
        draw->group_number, group->last);
    group->exists = true;
    resp_simple(draw->reply, "OK");
}

static void draw_removal(const struct draw *draw)
{
    struct group *group = draw->group;
    if (below(draw, 4) == 0) {
        say(draw, "XGROUP DESTROY %s %u", draw->model->key, draw->group_number);
        resp_integer(draw->reply, 1);
        *group = (struct group){0};
        return;
    }
    say(draw, "XGROUP DELCONSUMER %s %u %u", draw->model->key, draw->group_number, draw->consumer);
    resp_integer(draw->reply, count_pending(group, draw->consumer));
    group->consumers[draw->consumer] = false;
    for (uint32_t i = 1; i <= ENTRIES_MAX; i++)
        group->owner[i] = group->owner[i] == draw->consumer ? 0 : group->owner[i];
}

static void draw_read_new(const struct draw *draw)
{
    struct group *group = draw->group;
    uint32_t most = 1 + below(draw, 25), count = count_after(draw->model, group->last);
    bool no_ack = below(draw, 4) == 0;
    say(draw, "XREADGROUP GROUP %u %u COUNT %u %s STREAMS %s >", draw->group_number, draw->consumer,
        most, no_ack ? "NOACK" : "", draw->model->key);
    group->consumers[draw->consumer] = true;
    if (count == 0) resp_null_array(draw->reply, 2);
    if (count > most) count = most;
    if (count > 0) put_source(draw, count);
    while (count-- > 0) {
        group->read = group->last = next_alive(draw->model, group->last);
        put_entry(draw->reply, group->last);
        if (no_ack) continue;
        group->owner[group->last] = (uint8_t)draw->consumer;
        group->deliveries[group->last] = 1;
    }
}

static void draw_read_history(const struct draw *draw)
{
    struct group *group = draw->group;
    uint32_t most = 1 + below(draw, 10), count = count_pending(group, draw->consumer);
    say(draw, "XREADGROUP GROUP %u %u COUNT %u STREAMS %s 0", draw->group_number, draw->consumer,
        most, draw->model->key);
    group->consumers[draw->consumer] = true;
    if (count > most) count = most;
    put_source(draw, count);
    for (uint32_t entry = 1; count > 0; entry++) {
        if (group->owner[entry] != draw->consumer) continue;
        count--;
        if (draw->model->alive[entry]) {
            group->deliveries[entry]++;
            put_entry(draw->reply, entry);
        } else {
            resp_array(draw->reply, 2);
            put_id(draw->reply, entry);
            resp_null_array(draw->reply, 2);
        }
    }
}

static void draw_acknowledge(const struct draw *draw)
{
    uint32_t entry = some_entry(draw), acknowledged = 0;
    say(draw, "XACK %s %u", draw->model->key, draw->group_number);
    for (uint32_t left = 1 + below(draw, 30); left > 0 && entry > 0; left--, entry--) {
        say(draw, "%u", entry);
        acknowledged += draw->group->owner[entry] != 0;
        draw->group->owner[entry] = 0;
    }
    resp_integer(draw->reply, acknowledged);
}

/* Of a pending entry. False: it was deleted or trimmed, and is no longer pending. */
static bool claim(const struct draw *draw, uint32_t entry)
{
    bool alive = draw->model->alive[entry];
    draw->group->owner[entry] = alive ? (uint8_t)draw->consumer : 0;
    draw->group->deliveries[entry]++;
    return alive;
}

static void draw_claim(const struct draw *draw)
{
    uint32_t entry = some_entry(draw);
    bool claimed = draw->group->owner[entry] != 0 && claim(draw, entry);
    say(draw, "XCLAIM %s %u %u 0 %u", draw->model->key, draw->group_number, draw->consumer, entry);
    draw->group->consumers[draw->consumer] = true;
    resp_array(draw->reply, claimed);
    if (claimed) put_entry(draw->reply, entry);
}

static void draw_autoclaim(const struct draw *draw)
{
    enum { COUNT_MAX = 12 };
    uint32_t most = 1 + below(draw, COUNT_MAX), entry = below(draw, 2) * some_entry(draw);
    uint32_t found[2][COUNT_MAX], counts[2] = {0}; /* deleted entries; claimed ones */
    say(draw, "XAUTOCLAIM %s %u %u 0 %u COUNT %u", draw->model->key, draw->group_number,
        draw->consumer, entry, most);
    draw->group->consumers[draw->consumer] = true;
    for (; entry <= ENTRIES_MAX; entry++) {
        if (draw->group->owner[entry] == 0) continue;
        if (counts[0] + counts[1] == most) break;
        bool claimed = claim(draw, entry);
        found[claimed][counts[claimed]++] = entry;
    }
    resp_array(draw->reply, 3);
    put_id(draw->reply, entry <= ENTRIES_MAX ? entry : 0);
    for (int claimed = 1; claimed >= 0; claimed--) {
        resp_array(draw->reply, counts[claimed]);
        for (uint32_t i = 0; i < counts[claimed]; i++)
            (claimed ? put_entry : put_id)(draw->reply, found[claimed][i]);
    }
}

static void read_pending(const struct draw *draw)
{
    const struct group *group = draw->group;
    draw->command->writes = false;
    say(draw, "XPENDING %s %u - + %d", draw->model->key, draw->group_number, ENTRIES_MAX);
    resp_array(draw->reply, count_pending(group, 0));
    for (uint32_t entry = 1; entry <= ENTRIES_MAX; entry++) {
        if (group->owner[entry] == 0) continue;
        resp_array(draw->reply, 4);
        put_id(draw->reply, entry);
        put_number(draw->reply, group->owner[entry]);
        put_range(draw->reply, 0, UINT32_MAX, false);
        resp_integer(draw->reply, group->deliveries[entry]);
    }
}

static void put_group(const struct draw *draw, unsigned number)
{
    const struct stream_model *model = draw->model;
    const struct group *group = &model->groups[number];
    struct buffer *out = draw->reply;
    uint32_t consumers = 0, lag = count_after(model, group->last);
    bool known = group->last == model->added || (group->exact && !model->has_holes);
    for (int i = 1; i <= CONSUMERS; i++)
        consumers += group->consumers[i];
    resp_array(out, 12);
    resp_bulk(out, bytes_of_text("name"));
    put_number(out, number);
    resp_bulk(out, bytes_of_text("consumers"));
    resp_integer(out, consumers);
    resp_bulk(out, bytes_of_text("pending"));
    resp_integer(out, count_pending(group, 0));
    resp_bulk(out, bytes_of_text("last-delivered-id"));
    put_id(out, group->last);
    resp_bulk(out, bytes_of_text("entries-read"));
    /* a group that goes back counts the holes that trimming with ACKED has left as read */
    put_range(out, group->read, model->has_holes ? model->added : group->read,
        !known || group->read == 0);
    resp_bulk(out, bytes_of_text("lag"));
    put_range(out, lag, lag, !known);
}

static void read_groups(const struct draw *draw)
{
    const struct group *groups = draw->model->groups;
    draw->command->writes = false;
    say(draw, "XINFO GROUPS %s", draw->model->key);
    resp_array(draw->reply, (uint64_t)groups[0].exists + groups[1].exists);
    for (unsigned i = 0; i < GROUPS; i++) {
        if (groups[i].exists) put_group(draw, i);
    }
}

/* ---- drawing ---- */

static void delete_key(const struct draw *draw)
{
    say(draw, "DEL %s", draw->model->key);
    resp_integer(draw->reply, 1);
    stream_model_clear(draw->model);
}

static struct draw begin(struct stream_model *model, unsigned group, struct shelf_command *command)
{
    buffer_reset(&command->words, SIZE_MAX);
    buffer_reset(&command->answer, SIZE_MAX);
    command->word_count = 0;
    command->writes = true;
    command->unsure = false;
    return (struct draw){.model = model,
        .command = command,
        .reply = &command->answer,
        .group = &model->groups[group],
        .group_number = group};
}

typedef void draw_fn(const struct draw *draw);

static draw_fn *choose(const struct draw *draw)
{
    static draw_fn *const often[] = {draw_add, draw_add_many, draw_add_many, draw_read_new,
        draw_read_new, draw_read_new, draw_read_history, draw_acknowledge, draw_acknowledge,
        draw_claim, draw_autoclaim, draw_trim, draw_newest, read_groups, read_groups};
    static draw_fn *const seldom[] = {
        draw_trim_about, draw_trim_about, draw_trim_acknowledged, draw_position, draw_removal};
    const struct stream_model *model = draw->model;
    if (model->unsettled) return settle;
    if (!model->exists) return draw_add;
    if (model->added + BATCH > ENTRIES_MAX || below(draw, 300) == 0) return delete_key;
    if (!draw->group->exists) return draw_position;
    /* the first deletion comes late: until then lag must be known */
    if (below(draw, model->has_holes ? 10 : 100) == 0) return draw_delete;
    if (below(draw, 10) == 0) return seldom[below(draw, sizeof seldom / sizeof *seldom)];
    return often[below(draw, sizeof often / sizeof *often)];
}

void stream_model_draw(
    struct stream_model *model, struct prng *prng, struct shelf_command *command_out)
{
    struct draw draw = begin(model, (unsigned)prng_below(prng, GROUPS), command_out);
    draw.prng = prng;
    draw.consumer = 1 + below(&draw, CONSUMERS);
    draw_fn *chosen = choose(&draw);
    chosen(&draw);
    ASSERT(!command_out->words.failed && !command_out->answer.failed);
}

void stream_model_read(
    struct stream_model *model, uint32_t which, struct shelf_command *command_out)
{
    struct draw draw = begin(model, which % GROUPS, command_out);
    if (which < GROUPS && draw.group->exists) {
        read_pending(&draw);
    } else if (which == GROUPS && model->exists && !model->unsettled) {
        read_groups(&draw);
    } else {
        read_entries(&draw);
    }
}

/* ---- judging ---- */

/* Takes a line off the front, and returns it without its end. No value has a line break. */
static struct bytes take_line(struct bytes *rest)
{
    const uint8_t *end = memchr(rest->at, '\r', rest->size);
    struct bytes line = bytes_of(rest->at, end == NULL ? rest->size : (size_t)(end - rest->at));
    *rest = bytes_skip(*rest, end == NULL ? line.size : line.size + 2);
    return line;
}

static bool is_in_range(struct bytes range, struct bytes line)
{
    char *end; /* the range is followed by a line break */
    uint64_t low = strtoull((const char *)range.at + 1, &end, 10), high = strtoull(end, &end, 10);
    uint64_t number;
    if (bytes_equal(line, bytes_of_text("$-1"))) return *end == ' ';
    return bytes_have_prefix(line, bytes_of_text(":")) &&
        bytes_decimal(bytes_skip(line, 1), UINT64_MAX, &number) && low <= number && number <= high;
}

bool stream_model_matches(struct bytes expected, struct bytes reply)
{
    while (expected.size > 0 && reply.size > 0) {
        struct bytes wanted = take_line(&expected), line = take_line(&reply);
        if (wanted.at[0] == '?' ? !is_in_range(wanted, line) : !bytes_equal(wanted, line))
            return false;
    }
    return expected.size == 0 && reply.size == 0;
}
