#include "sim/shelf.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "resp/resp.h"
#include "sim/sim_command.h"

/* A key is an array that is searched from end to end: nothing here is like the trees that it judges. Members come in
 * runs of neighbours, so that a command touches few pages and fits the simulator's small log. */

enum {
    MEMBERS = 3000,
    FIRST_LONG =
        2500, /* these are parts of their own, and begin alike for longer than a page keeps of them */
    LONG_PREFIX = 80,
    TEXT_MAX = 500,
    COUNT_MAX = 1200,
    COPIED_MAX = 100,
    REMOVED_MAX = 30,
    RENEWED_MAX = 40,
    POPPED_MAX = 5, /* the answer has to fit what DURAMEN.ONCE remembers */
    LIVES_MS_MAX = 1000,
};

/* What is needed while a command is drawn. */
struct draw {
    struct shelf *shelf;
    struct shelf_key *key, *other;
    struct prng *prng;
    struct shelf_command *command;
};

void shelf_deinit(struct shelf *shelf)
{
    for (size_t i = 0; i < SHELF_KEYS; i++)
        free(shelf->keys[i].elements.at);
}

void shelf_command_deinit(struct shelf_command *command)
{
    buffer_deinit(&command->words);
    buffer_deinit(&command->answer);
}

/* ---- texts ---- */

static struct bytes text_of(uint32_t number, char at[TEXT_MAX])
{
    size_t prefix = number >= FIRST_LONG ? LONG_PREFIX : 0;
    size_t size = number >= FIRST_LONG ? 190 + number % 300 : 5 + number % 7 * 9;
    char digits[12];
    snprintf(digits, sizeof digits, "%04u", number);
    memset(at, 'z', size);
    memcpy(at + prefix, digits, 4);
    return bytes_of(at, size);
}

static void put_text(struct buffer *out, uint32_t number)
{
    char at[TEXT_MAX];
    resp_bulk(out, text_of(number, at));
}

static void put_number(struct buffer *out, int64_t number)
{
    char at[24];
    snprintf(at, sizeof at, "%lld", (long long)number);
    resp_bulk(out, bytes_of_text(at));
}

static void say(struct shelf_command *command, const char *word)
{
    resp_bulk(&command->words, bytes_of_text(word));
    command->word_count++;
}

static void say_text(struct shelf_command *command, uint32_t number)
{
    put_text(&command->words, number);
    command->word_count++;
}

static void say_number(struct shelf_command *command, int64_t number)
{
    put_number(&command->words, number);
    command->word_count++;
}

static void begin(
    struct shelf_command *command, const char *name, const struct shelf_key *key, bool writes)
{
    buffer_reset(&command->words, SIZE_MAX);
    buffer_reset(&command->answer, SIZE_MAX);
    command->word_count = 0;
    command->writes = writes;
    command->unsure = shelf_is_doomed(key);
    say(command, name);
    say(command, key->name);
}

/* As replies show it: in a list only the value, in a set only the member. */
static void put_element(struct buffer *out, uint8_t type, struct shelf_element element)
{
    if (type != TYPE_LIST) put_text(out, element.member);
    if (type == TYPE_ZSET) put_number(out, element.value);
    if (type == TYPE_LIST || type == TYPE_HASH) put_text(out, element.value);
}

static void put_elements(
    struct buffer *out, const struct shelf_key *key, size_t first, size_t count)
{
    resp_array(out, key->type == TYPE_ZSET ? 2 * count : count);
    for (size_t i = first; i < first + count; i++)
        put_element(out, key->type, key->elements.at[i]);
}

/* ---- elements ---- */

bool shelf_is_doomed(const struct shelf_key *key)
{
    bool doomed = key->doomed;
    for (size_t i = 0; i < key->elements.count && key->type == TYPE_HASH; i++)
        doomed = doomed || key->elements.at[i].doomed;
    return doomed;
}

static bool is_there_for_sure(const struct shelf_key *key)
{
    for (size_t i = 0; i < key->elements.count && !key->doomed; i++) {
        if (!key->elements.at[i].doomed) return true;
    }
    return false;
}

static void cut(struct shelf_key *key, size_t first, size_t count)
{
    struct shelf_element *at = key->elements.at;
    bool may_stay = false;
    for (size_t i = first; i < first + count; i++)
        may_stay = may_stay || at[i].doomed;
    key->elements.count -= count;
    if (count > 0)
        memmove(at + first, at + first + count, (key->elements.count - first) * sizeof *at);
    if (key->elements.count > 0) return;
    key->doomed = false;
    /* A hash whose fields have all expired stays stored until the leader removes them. HSET may reuse it till then. */
    if (!may_stay) memset(key->id, 0, sizeof key->id);
}

static void clear(struct shelf_key *key)
{
    key->elements.count = 0;
    key->doomed = false;
    memset(key->id, 0, sizeof key->id);
}

void shelf_clear(struct shelf *shelf)
{
    for (size_t i = 0; i < SHELF_KEYS; i++)
        clear(&shelf->keys[i]);
}

static void insert(struct shelf_key *key, size_t index, struct shelf_element element)
{
    bool room = ARRAY_ROOM(&key->elements, 1);
    ASSERT(room);
    struct shelf_element *at = key->elements.at + index;
    memmove(at + 1, at, (key->elements.count++ - index) * sizeof *at);
    *at = element;
}

/* The count if it is not there. */
static size_t find(const struct shelf_key *key, uint32_t member)
{
    size_t i = 0;
    while (i < key->elements.count && key->elements.at[i].member != member)
        i++;
    return i;
}

static uint32_t order_of(const struct shelf_key *key, struct shelf_element element)
{
    return (key->type == TYPE_ZSET ? (uint32_t)element.value * MEMBERS : 0) + element.member;
}

/* True: the member is new. */
static bool put(struct shelf_key *key, struct shelf_element element)
{
    size_t old = find(key, element.member), index = 0;
    bool fresh = old == key->elements.count;
    while (index < key->elements.count &&
        order_of(key, key->elements.at[index]) < order_of(key, element))
        index++;
    insert(key, index, element);
    if (!fresh) cut(key, old < index ? old : old + 1, 1);
    return fresh;
}

/* ---- commands about elements ---- */

static uint32_t below(const struct draw *draw, size_t bound)
{
    return (uint32_t)prng_below(draw->prng, bound);
}

/* A position of an element; *count_out: up to `most` of them from there on. */
static uint32_t draw_span(const struct draw *draw, size_t most, uint32_t *count_out)
{
    size_t all = draw->key->elements.count;
    uint32_t first = below(draw, all);
    *count_out = 1 + below(draw, all - first < most ? all - first : most);
    return first;
}

static void draw_push(const struct draw *draw)
{
    struct shelf_key *key = draw->key;
    bool front = below(draw, 2) == 0;
    begin(draw->command, front ? "LPUSH" : "RPUSH", key, true);
    for (uint32_t left = 1 + below(draw, draw->shelf->batch_max); left > 0; left--) {
        struct shelf_element element = {.value = (uint16_t)below(draw, MEMBERS)};
        say_text(draw->command, element.value);
        insert(key, front ? 0 : key->elements.count, element);
    }
    resp_integer(&draw->command->answer, (int64_t)key->elements.count);
}

static void draw_add(const struct draw *draw)
{
    struct shelf_key *key = draw->key;
    struct shelf_command *command = draw->command;
    if (key->type == TYPE_LIST) {
        draw_push(draw);
        return;
    }
    uint32_t count = 1 + below(draw, draw->shelf->batch_max), added = 0;
    uint32_t first = below(draw, MEMBERS - count + 1), score = below(draw, 1000);
    begin(command,
        key->type == TYPE_HASH      ? "HSET"
            : key->type == TYPE_SET ? "SADD"
                                    : "ZADD",
        key, true);
    for (uint32_t i = 0; i < count; i++) {
        uint32_t value = key->type == TYPE_ZSET ? score + i / 4 : below(draw, MEMBERS);
        if (key->type == TYPE_ZSET) say_number(command, value);
        say_text(command, first + i);
        if (key->type == TYPE_HASH) say_text(command, value);
        added += put(key, (struct shelf_element){(uint16_t)(first + i), (uint16_t)value, false});
    }
    resp_integer(&command->answer, added);
}

static void draw_remove(const struct draw *draw)
{
    struct shelf_key *key = draw->key;
    uint32_t count, first = draw_span(draw, REMOVED_MAX, &count);
    begin(draw->command,
        key->type == TYPE_HASH      ? "HDEL"
            : key->type == TYPE_SET ? "SREM"
                                    : "ZREM",
        key, true);
    for (uint32_t i = first; i < first + count; i++)
        say_text(draw->command, key->elements.at[i].member);
    resp_integer(&draw->command->answer, count);
    cut(key, first, count);
}

static void draw_pop(const struct draw *draw)
{
    struct shelf_key *key = draw->key;
    size_t count = 1 + below(draw, POPPED_MAX);
    begin(draw->command, key->type == TYPE_LIST ? "LPOP" : "ZPOPMIN", key, true);
    say_number(draw->command, (int64_t)count);
    if (count > key->elements.count) count = key->elements.count;
    put_elements(&draw->command->answer, key, 0, count);
    cut(key, 0, count);
}

/* Up to a third goes at each end: whole branches, in a long list. */
static void draw_trim(const struct draw *draw)
{
    struct shelf_key *key = draw->key;
    size_t all = key->elements.count;
    uint32_t front = below(draw, all / 3 + 1), back = below(draw, all / 3 + 1);
    begin(draw->command, "LTRIM", key, true);
    say_number(draw->command, front);
    say_number(draw->command, -1 - (int64_t)back);
    resp_simple(&draw->command->answer, "OK");
    cut(key, all - back, back);
    cut(key, 0, front);
}

static void draw_list_set(const struct draw *draw)
{
    uint32_t index = below(draw, draw->key->elements.count), value = below(draw, MEMBERS);
    begin(draw->command, "LSET", draw->key, true);
    say_number(draw->command, index);
    say_text(draw->command, value);
    resp_simple(&draw->command->answer, "OK");
    draw->key->elements.at[index].value = (uint16_t)value;
}

static void draw_list_insert(const struct draw *draw)
{
    struct shelf_key *key = draw->key;
    uint32_t pivot = key->elements.at[below(draw, key->elements.count)].value, index = 0;
    struct shelf_element element = {.value = (uint16_t)below(draw, MEMBERS)};
    begin(draw->command, "LINSERT", key, true);
    say(draw->command, "BEFORE");
    say_text(draw->command, pivot);
    say_text(draw->command, element.value);
    while (key->elements.at[index].value != pivot)
        index++;
    insert(key, index, element);
    resp_integer(&draw->command->answer, (int64_t)key->elements.count);
}

static void draw_list_move(const struct draw *draw)
{
    struct shelf_key *key = draw->key, *other = draw->other;
    if (other->doomed || (other->elements.count > 0 && other->type != TYPE_LIST)) other = key;
    struct shelf_element element = key->elements.at[key->elements.count - 1];
    begin(draw->command, "RPOPLPUSH", key, true);
    say(draw->command, other->name);
    put_text(&draw->command->answer, element.value);
    other->type = TYPE_LIST;
    insert(other, 0, element);
    cut(key, key->elements.count - 1, 1);
}

static void draw_rank_cut(const struct draw *draw)
{
    uint32_t count,
        first = draw_span(draw, draw->shelf->is_bulky ? COUNT_MAX : REMOVED_MAX, &count);
    begin(draw->command, "ZREMRANGEBYRANK", draw->key, true);
    say_number(draw->command, first);
    say_number(draw->command, first + count - 1);
    resp_integer(&draw->command->answer, count);
    cut(draw->key, first, count);
}

static void draw_field_expiry(const struct draw *draw)
{
    struct shelf_command *command = draw->command;
    uint32_t count, first = draw_span(draw, REMOVED_MAX, &count);
    begin(command, "HPEXPIRE", draw->key, true);
    say_number(command, 1 + below(draw, LIVES_MS_MAX));
    say(command, "FIELDS");
    say_number(command, count);
    resp_array(&command->answer, count);
    for (uint32_t i = first; i < first + count; i++) {
        say_text(command, draw->key->elements.at[i].member);
        resp_integer(&command->answer, 1);
        draw->key->elements.at[i].doomed = true;
    }
}

static void draw_count(const struct draw *draw)
{
    static const char *const names[] = {
        [TYPE_HASH] = "HLEN", [TYPE_LIST] = "LLEN", [TYPE_SET] = "SCARD", [TYPE_ZSET] = "ZCARD"};
    begin(draw->command, names[draw->key->type], draw->key, false);
    resp_integer(&draw->command->answer, (int64_t)draw->key->elements.count);
}

static void draw_find(const struct draw *draw)
{
    const struct shelf_key *key = draw->key;
    struct shelf_command *command = draw->command;
    uint32_t index = below(draw, key->elements.count);
    begin(command,
        key->type == TYPE_HASH      ? "HGET"
            : key->type == TYPE_SET ? "SISMEMBER"
                                    : "ZRANK",
        key, false);
    say_text(command, key->elements.at[index].member);
    if (key->type == TYPE_HASH) {
        put_text(&command->answer, key->elements.at[index].value);
    } else {
        resp_integer(&command->answer, key->type == TYPE_SET ? 1 : index);
    }
}

/* Asks for members from all over, so also for some that were removed. */
static void draw_scores(const struct draw *draw)
{
    const struct shelf_key *key = draw->key;
    uint32_t first = below(draw, MEMBERS / REMOVED_MAX);
    begin(draw->command, "ZMSCORE", key, false);
    resp_array(&draw->command->answer, REMOVED_MAX);
    for (uint32_t member = first; member < MEMBERS; member += MEMBERS / REMOVED_MAX) {
        size_t index = find(key, member);
        say_text(draw->command, member);
        if (index == key->elements.count) {
            resp_null(&draw->command->answer, 2);
        } else {
            put_number(&draw->command->answer, key->elements.at[index].value);
        }
    }
}

static void ask_range(
    const struct shelf_key *key, size_t first, int64_t last, struct shelf_command *command)
{
    begin(command, key->type == TYPE_LIST ? "LRANGE" : "ZRANGE", key, false);
    say_number(command, (int64_t)first);
    say_number(command, last);
    if (key->type == TYPE_ZSET) say(command, "WITHSCORES");
}

static void draw_range(const struct draw *draw)
{
    uint32_t count, first = draw_span(draw, REMOVED_MAX, &count);
    ask_range(draw->key, first, first + count - 1, draw->command);
    put_elements(&draw->command->answer, draw->key, first, count);
}

/* ---- commands about whole keys ---- */

static void draw_delete(const struct draw *draw)
{
    begin(draw->command, below(draw, 2) == 0 ? "DEL" : "UNLINK", draw->key, true);
    resp_integer(&draw->command->answer, 1);
    clear(draw->key);
}

static void draw_overwrite(const struct draw *draw)
{
    struct shelf_element element = {.value = (uint16_t)below(draw, MEMBERS)};
    begin(draw->command, "SET", draw->key, true);
    say_text(draw->command, element.value);
    resp_simple(&draw->command->answer, "OK");
    clear(draw->key);
    draw->key->type = TYPE_STRING;
    insert(draw->key, 0, element);
}

static void draw_expiry(const struct draw *draw)
{
    begin(draw->command, "PEXPIRE", draw->key, true);
    say_number(draw->command, 1 + below(draw, LIVES_MS_MAX));
    resp_integer(&draw->command->answer, 1);
    draw->key->doomed = true;
}

/* The key outlives the run. */
static void draw_renewal(const struct draw *draw)
{
    begin(draw->command, "PEXPIRE", draw->key, true);
    say_number(draw->command, INT64_C(1) << 40);
    resp_integer(&draw->command->answer, 1);
}

/* All keys but the last have one hash tag. COPY copies, and so does RENAME from one tag to another. */
static void draw_move(const struct draw *draw)
{
    struct shelf_key *key = draw->key, *other = draw->other;
    const struct shelf_key *last = &draw->shelf->keys[SHELF_KEYS - 1];
    bool few = key->elements.count <= COPIED_MAX || draw->shelf->is_bulky,
         copies = few && below(draw, 2) == 0;
    if (!is_there_for_sure(key) || (!few && (key == last || other == last))) {
        draw_delete(draw);
        return;
    }
    begin(draw->command, copies ? "COPY" : "RENAME", key, true);
    say(draw->command, other->name);
    clear(other);
    other->type = key->type;
    for (size_t i = 0; i < key->elements.count; i++)
        insert(other, i, key->elements.at[i]);
    if (copies) {
        say(draw->command, "REPLACE");
        resp_integer(&draw->command->answer, 1);
        return;
    }
    resp_simple(&draw->command->answer, "OK");
    memcpy(other->id, key->id, sizeof key->id);
    clear(key);
}

/* ---- parts of strings ---- */

enum { PLACES = 1500, PLACE_BYTES = 37, STRING_MAX = PLACES * PLACE_BYTES + TEXT_MAX };

/* The value MEMBERS stands for zeros. */
static struct bytes patch_of(struct shelf_element element, char at[TEXT_MAX])
{
    return element.value < MEMBERS ? text_of(element.value, at)
                                   : bytes_of(memset(at, 0, TEXT_MAX), TEXT_MAX);
}

static struct bytes string_of(const struct shelf_key *key, char at[STRING_MAX])
{
    size_t size = 0;
    memset(at, 0, STRING_MAX);
    for (size_t i = 0; i < key->elements.count; i++) {
        size_t offset = (size_t)key->elements.at[i].member * PLACE_BYTES;
        size_t end = offset + patch_of(key->elements.at[i], at + offset).size;
        if (end > size) size = end;
    }
    return bytes_of(at, size);
}

static void draw_set_range(const struct draw *draw)
{
    char at[STRING_MAX];
    struct shelf_element element = {
        .member = (uint16_t)below(draw, below(draw, 2) == 0 ? PLACES : 60)};
    element.value = (uint16_t)(below(draw, 4) == 0 ? MEMBERS : below(draw, MEMBERS));
    begin(draw->command, "SETRANGE", draw->key, true);
    say_number(draw->command, (int64_t)element.member * PLACE_BYTES);
    resp_bulk(&draw->command->words, patch_of(element, at));
    draw->command->word_count++;
    draw->key->type = TYPE_STRING;
    insert(draw->key, draw->key->elements.count, element);
    resp_integer(&draw->command->answer, (int64_t)string_of(draw->key, at).size);
}

static void draw_get_range(const struct draw *draw)
{
    char at[STRING_MAX];
    struct bytes string = string_of(draw->key, at);
    uint32_t first = below(draw, string.size), size = 1 + below(draw, string.size - first);
    begin(draw->command, "GETRANGE", draw->key, false);
    say_number(draw->command, first);
    say_number(draw->command, first + size - 1);
    resp_bulk(&draw->command->answer, bytes_of(at + first, size));
}

/* ---- commands that a build may run ---- */

static void draw_list_remove(const struct draw *draw)
{
    struct shelf_key *key = draw->key;
    uint32_t value = key->elements.at[below(draw, key->elements.count)].value;
    int64_t amount = (int64_t)below(draw, 5) - 2, removed = 0;
    begin(draw->command, "LREM", key, true);
    say_number(draw->command, amount);
    say_text(draw->command, value);
    for (size_t kept = 0; kept < key->elements.count && (amount == 0 || removed < llabs(amount));) {
        size_t index = amount < 0 ? key->elements.count - 1 - kept : kept;
        bool matches = key->elements.at[index].value == value;
        if (matches) cut(key, index, 1);
        removed += matches;
        kept += !matches;
    }
    resp_integer(&draw->command->answer, removed);
}

/* Replies with the count of the result, and gives it to `target`. */
static void store_result(
    const struct draw *draw, struct shelf_key *target, struct shelf_key *result)
{
    resp_integer(&draw->command->answer, (int64_t)result->elements.count);
    clear(target);
    free(target->elements.at);
    target->type = result->type;
    target->elements = result->elements;
}

static void draw_range_store(const struct draw *draw)
{
    struct shelf_key result = {.type = TYPE_ZSET};
    uint32_t count, first = draw_span(draw, COUNT_MAX, &count);
    begin(draw->command, "ZRANGESTORE", draw->other, true);
    say(draw->command, draw->key->name);
    say_number(draw->command, first);
    say_number(draw->command, first + count - 1);
    for (uint32_t i = 0; i < count; i++)
        insert(&result, i, draw->key->elements.at[first + i]);
    store_result(draw, draw->other, &result);
}

static int descending_values(const void *left, const void *right)
{
    return ((const struct shelf_element *)right)->value -
        ((const struct shelf_element *)left)->value;
}

static void draw_sort_store(const struct draw *draw)
{
    struct shelf_key result = {.type = TYPE_LIST};
    begin(draw->command, "SORT", draw->key, true);
    say(draw->command, "ALPHA");
    say(draw->command, "DESC");
    say(draw->command, "STORE");
    say(draw->command, draw->other->name);
    for (size_t i = 0; i < draw->key->elements.count; i++)
        insert(&result, i, draw->key->elements.at[i]);
    if (result.elements.at != NULL) {
        qsort(result.elements.at, result.elements.count, sizeof *result.elements.at,
            descending_values);
    }
    store_result(draw, draw->other, &result);
}

/* Combines the key with the other, or with itself, and stores the result in either. Scores aggregate by MAX. */
static void draw_combine(const struct draw *draw)
{
    enum { UNION, INTER, DIFF };
    static const char *const names[][3] = {
        {"SUNIONSTORE", "SINTERSTORE", "SDIFFSTORE"}, {"ZUNIONSTORE", "ZINTERSTORE", "ZDIFFSTORE"}};
    struct shelf_key *key = draw->key, *other = draw->other, result = {.type = key->type};
    struct shelf_key *target = below(draw, 2) == 0 ? key : other;
    bool scored = key->type == TYPE_ZSET;
    uint32_t operation = below(draw, 3);
    if (other->doomed || other->type != key->type) other = key;
    begin(draw->command, names[scored][operation], target, true);
    if (scored) say_number(draw->command, 2);
    say(draw->command, key->name);
    say(draw->command, other->name);
    if (scored && operation != DIFF) {
        say(draw->command, "AGGREGATE");
        say(draw->command, "MAX");
    }
    for (size_t i = 0; operation == UNION && i < other->elements.count; i++)
        insert(&result, i, other->elements.at[i]);
    for (size_t i = 0; i < key->elements.count; i++) {
        struct shelf_element element = key->elements.at[i];
        size_t index = find(other, element.member);
        bool shared = index < other->elements.count;
        if (shared && other->elements.at[index].value > element.value)
            element = other->elements.at[index];
        if (operation == UNION || shared == (operation == INTER)) (void)put(&result, element);
    }
    store_result(draw, target, &result);
}

typedef void draw_fn(const struct draw *draw);

static draw_fn *choose(const struct draw *draw)
{
    enum { KINDS = 8, WHOLE = 12 }; /* one command in WHOLE is about a whole key */
    static const uint8_t types[] = {TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_ZSET};
    static draw_fn *const whole[] = {
        draw_delete, draw_overwrite, draw_expiry, draw_move, draw_move};
    static draw_fn *const by_type[][KINDS] = {
        [TYPE_HASH] = {draw_remove, draw_remove, draw_field_expiry, draw_field_expiry, draw_count,
            draw_count, draw_find, draw_find},
        [TYPE_LIST] = {draw_pop, draw_trim, draw_trim, draw_list_set, draw_list_insert,
            draw_list_move, draw_count, draw_range},
        [TYPE_SET] = {draw_remove, draw_remove, draw_remove, draw_remove, draw_count, draw_count,
            draw_find, draw_find},
        [TYPE_ZSET] = {draw_remove, draw_pop, draw_rank_cut, draw_rank_cut, draw_count, draw_find,
            draw_scores, draw_range},
    };
    struct shelf_key *key = draw->key;
    if (key->elements.count == 0) {
        if (draw->shelf->edits_strings && below(draw, 3) == 0) return draw_set_range;
        key->type = types[below(draw, sizeof types)];
        return draw_add;
    }
    if (key->doomed) return below(draw, 2) == 0 ? draw_delete : draw_overwrite;
    /* only a value without pages is renewed, and all fields of a hash may have expired */
    if (key->elements.count <= RENEWED_MAX && key->type != TYPE_HASH && below(draw, 4) == 0)
        return draw_renewal;
    if (key->type == TYPE_STRING) {
        if (!draw->shelf->edits_strings || below(draw, (size_t)2 * WHOLE) == 0) return draw_delete;
        if (below(draw, WHOLE) == 0) return below(draw, 4) == 0 ? draw_overwrite : draw_move;
        return below(draw, 4) == 0 ? draw_get_range : draw_set_range;
    }
    if (below(draw, WHOLE) == 0) return whole[below(draw, sizeof whole / sizeof *whole)];
    if (draw->shelf->is_bulky && key->type != TYPE_HASH && below(draw, WHOLE) == 0) {
        if (key->type == TYPE_LIST) return below(draw, 2) == 0 ? draw_list_remove : draw_sort_store;
        return key->type == TYPE_ZSET && below(draw, 3) == 0 ? draw_range_store : draw_combine;
    }
    if (key->elements.count < COUNT_MAX && below(draw, 2) == 0) return draw_add;
    return by_type[key->type][below(draw, KINDS)];
}

void shelf_draw(struct shelf *shelf, struct prng *prng, struct shelf_command *command_out)
{
    struct draw draw = {.shelf = shelf, .prng = prng, .command = command_out};
    uint32_t index = below(&draw, SHELF_KEYS);
    /* mostly left alone, so that it does expire */
    for (int tries = 0; tries < SHELF_KEYS && shelf->keys[index].doomed; tries++)
        index = below(&draw, SHELF_KEYS);
    draw.key = &shelf->keys[index];
    draw.other = &shelf->keys[(index + 1 + below(&draw, SHELF_KEYS - 1)) % SHELF_KEYS];
    choose (&draw)(&draw);
    ASSERT(!command_out->words.failed && !command_out->answer.failed);
}

/* ---- reading all of a key ---- */

void shelf_read(const struct shelf_key *key, struct shelf_command *command_out)
{
    if (key->elements.count == 0 || key->type == TYPE_STRING) {
        begin(command_out, "GET", key, false);
        if (key->elements.count == 0) {
            resp_null(&command_out->answer, 2);
        } else {
            char at[STRING_MAX];
            resp_bulk(&command_out->answer, string_of(key, at));
        }
    } else if (key->type == TYPE_HASH && key->doomed) {
        begin(command_out, "EXISTS", key, false);
    } else if (key->type == TYPE_LIST || key->type == TYPE_ZSET) {
        ask_range(key, 0, -1, command_out);
    } else {
        begin(command_out, key->type == TYPE_HASH ? "HGETALL" : "SMEMBERS", key, false);
    }
}

/* Takes a string off the front. MEMBERS: it is none of the texts. */
static uint32_t take_text(struct bytes *answer)
{
    struct answer_piece piece;
    char at[TEXT_MAX];
    uint64_t number;
    if (!command_take(answer, ANSWER_BYTES, &piece)) return MEMBERS;
    size_t prefix = piece.text.size > LONG_PREFIX + 4 ? LONG_PREFIX : 0;
    bool sound = piece.text.size > 4 &&
        bytes_decimal(bytes_of(piece.text.at + prefix, 4), MEMBERS - 1, &number) &&
        bytes_equal(piece.text, text_of((uint32_t)number, at));
    return sound ? (uint32_t)number : MEMBERS;
}

static const char *judge_members(struct shelf_key *key, struct bytes answer)
{
    bool shown[MEMBERS] = {0};
    while (answer.size > 0) {
        size_t index = find(key, take_text(&answer));
        if (index == key->elements.count) return "a member that it does not have";
        struct shelf_element element = key->elements.at[index];
        if (shown[element.member]) return "a member twice";
        if (key->type == TYPE_HASH && take_text(&answer) != element.value) return "a wrong value";
        shown[element.member] = true;
    }
    for (size_t i = key->elements.count; i-- > 0;) {
        if (shown[key->elements.at[i].member]) continue;
        if (!key->elements.at[i].doomed) return "not all members";
        cut(key, i, 1);
    }
    return NULL;
}

const char *shelf_judge(struct shelf_key *key, struct bytes answer)
{
    struct bytes rest = answer;
    struct answer_piece piece;
    bool exists = key->type == TYPE_HASH && key->doomed; /* was asked */
    if (!command_take(&rest, exists ? ANSWER_INTEGER : ANSWER_ARRAY, &piece)) return "another type";
    if (piece.number == 0 && key->doomed) clear(key);
    if (exists || key->elements.count == 0) return NULL;
    if (key->type == TYPE_HASH || key->type == TYPE_SET) return judge_members(key, rest);
    struct buffer expected = {0};
    put_elements(&expected, key, 0, key->elements.count);
    bool same = bytes_equal(buffer_view(&expected), answer);
    buffer_deinit(&expected);
    return same ? NULL : "other elements";
}
