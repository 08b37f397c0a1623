#include "server/http/changes.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/json_writer.h"

/* Numbers change all the time where there is load, and nobody misses one that is a few seconds old. A leader, a copy,
 * a fault are told at once. So a range's text is compared twice, with and without its numbers. */

void changes_deinit(struct changes *changes)
{
    free(changes->parts.at);
    *changes = (struct changes){0};
}

/* One past the string that begins at `at`. */
static size_t string_end(struct bytes text, size_t at)
{
    for (at++; at < text.size && text.at[at] != '"'; at++) {
        if (text.at[at] == '\\') at++;
    }
    return at < text.size ? at + 1 : text.size;
}

/* One past the value that begins at `at`: where a comma or a closing bracket follows on the same level. */
static size_t value_end(struct bytes text, size_t at)
{
    uint32_t depth = 0;
    while (at < text.size) {
        uint8_t byte = text.at[at];
        if (byte == '"') {
            at = string_end(text, at);
            continue;
        }
        if (depth == 0 && (byte == ',' || byte == '}' || byte == ']')) break;
        if (byte == '{' || byte == '[') depth++;
        if (byte == '}' || byte == ']') depth--;
        at++;
    }
    return at;
}

/* FNV-1a over everything but numbers. */
static uint64_t hash_words(struct bytes text)
{
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    for (size_t at = 0; at < text.size;) {
        size_t end = text.at[at] == '"' ? string_end(text, at) : at + 1;
        bool number = end == at + 1 && strchr("0123456789.-+", text.at[at]) != NULL;
        for (; at < end; at++) {
            if (!number) hash = (hash ^ text.at[at]) * UINT64_C(0x100000001b3);
        }
    }
    return hash;
}

/* ---- the parts of a report ---- */

struct walk {
    struct changes *changes;
    size_t count;
    bool same; /* the parts of before, in their order */
    bool failed;
};

/* `name`: of a field; empty for an element of `ranges`, whose place is its name. */
static void take_part(struct walk *walk, struct bytes name, struct bytes text)
{
    struct changes *changes = walk->changes;
    bool range = name.size == 0;
    uint64_t hash = hash64(hash64(0, name), text);
    if (walk->count == changes->parts.count) {
        struct changes_part *fresh = ARRAY_ADD(&changes->parts);
        if (fresh == NULL) {
            walk->failed = true;
            return;
        }
        *fresh = (struct changes_part){0};
        walk->same = false;
    }
    struct changes_part *part = &changes->parts.at[walk->count++];
    /* the hash of a field's name stands in for its words: other fields are another report */
    uint64_t words = part->words;
    if (hash != part->hash || !range) words = range ? hash_words(text) : hash64(1, name);
    if (!range && words != part->words) walk->same = false;
    if (hash != part->hash) part->owed = true;
    if (range && words != part->words) part->urgent = true;
    part->hash = hash;
    part->words = words;
    part->name = name;
    part->text = text;
}

static void take_ranges(struct walk *walk, struct bytes report, size_t at, size_t end)
{
    for (at++; at < end && report.at[at] != ']' && !walk->failed; at++) {
        size_t next = value_end(report, at);
        take_part(walk, bytes_of(NULL, 0), bytes_of(report.at + at, next - at));
        at = next;
        if (at < end && report.at[at] == ']') break;
    }
}

static void take_fields(struct walk *walk, struct bytes report)
{
    static const char ranges[] = "\"ranges\"";
    for (size_t at = 1; at < report.size && report.at[at] == '"' && !walk->failed; at++) {
        struct bytes name = bytes_of(report.at + at, string_end(report, at) - at);
        size_t value = at + name.size + 1, end = value_end(report, value);
        if (value >= report.size) return; /* cut off */
        if (bytes_equal(name, bytes_of_text(ranges)) && value < end && report.at[value] == '[') {
            take_ranges(walk, report, value, end);
        } else {
            take_part(walk, name, bytes_of(report.at + value, end - value));
        }
        at = end;
    }
}

/* ---- telling ---- */

static void tell(struct changes_part *part, struct json_writer *json)
{
    json_put_raw(json, NULL, part->text);
    part->owed = part->urgent = false;
}

static void tell_ranges(struct changes *changes, struct json_writer *json)
{
    uint32_t counters = 0;
    bool any = false;
    size_t count = changes->parts.count, start = changes->next;
    for (size_t i = 0; i < count; i++) {
        size_t at = (start + i) % count;
        struct changes_part *part = &changes->parts.at[at];
        if (part->name.size > 0 || !part->owed) continue;
        if (!part->urgent && counters == CHANGES_COUNTERS_MAX) continue;
        if (!part->urgent && ++counters == CHANGES_COUNTERS_MAX) changes->next = at + 1;
        if (!any) json_begin_array(json, "ranges");
        any = true;
        tell(part, json);
    }
    if (any) json_end(json);
}

static enum err tell_all(struct changes *changes, struct buffer *out)
{
    struct json_writer json = json_begin_document(out);
    for (size_t i = 0; i < changes->parts.count; i++) {
        struct changes_part *part = &changes->parts.at[i];
        if (part->name.size == 0 || !part->owed) continue;
        json_put_name(&json, bytes_of(part->name.at + 1, part->name.size - 2));
        tell(part, &json);
    }
    tell_ranges(changes, &json);
    json_end(&json);
    return out->failed ? ERR_NOMEM : OK;
}

enum err changes_take(
    struct changes *changes, struct bytes report, struct buffer *out, bool *whole_out)
{
    struct walk walk = {.changes = changes, .same = true};
    take_fields(&walk, report);
    bool whole = !walk.same || walk.count != changes->parts.count;
    enum err err = walk.failed ? ERR_NOMEM : whole ? OK : tell_all(changes, out);
    if (err != OK) {
        changes_deinit(changes);
        return err;
    }
    changes->parts.count = walk.count;
    for (size_t i = 0; i < walk.count && whole; i++)
        changes->parts.at[i].owed = changes->parts.at[i].urgent = false;
    *whole_out = whole;
    return OK;
}
