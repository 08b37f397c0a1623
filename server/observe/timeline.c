#include "server/observe/timeline.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/json_writer.h"
#include "base/text.h"

/* Times are kept by the monotonic clock, so that all of the past moves with a wall clock that is set. */

enum {
    STEP_MS = 1000 * TIMELINE_STEP_S,
    SET_CLOCK_MS = 2000, /* a difference between the clocks that is more than their rounding */
    MOVES_REST_MS = 3000, /* one move follows another within this time */
    EVENT_TEXT_SIZE = 256,
};

struct figures {
    char name[sizeof((struct node_member *)0)->name];
    uint32_t looks; /* in which the member was heard */
    uint64_t commands; /* the sum of its rates in these */
    struct node_load load; /* the last one, but with the highest latencies */
};

struct sample {
    int64_t at_ms;
    enum timeline_level level; /* the worst */
    const char *state;
    uint32_t looks, p99_us, member_count;
    uint64_t commands, moved; /* sums of rates */
    struct figures *members;
};

struct event {
    int64_t at_ms;
    enum timeline_level level;
    char text[EVENT_TEXT_SIZE];
};

struct timeline {
    int64_t to_wall_ms; /* added to a monotonic time */
    struct sample samples[TIMELINE_SAMPLES], open;
    struct event events[TIMELINE_EVENTS];
    uint64_t sample_count, event_count; /* ever */
    /* of the look before; `state` is NULL before the first */
    const char *state;
    struct node_member *members;
    uint32_t member_count;
    int64_t now_ms, last_backup_ms;
    bool moving;
    int64_t moving_since_ms, moved_ms;
};

enum err timeline_open(struct timeline **timeline_out)
{
    *timeline_out = calloc(1, sizeof **timeline_out);
    return *timeline_out == NULL ? ERR_NOMEM : OK;
}

void timeline_close(struct timeline *timeline)
{
    if (timeline == NULL) return;
    for (size_t i = 0; i < TIMELINE_SAMPLES; i++)
        free(timeline->samples[i].members);
    free(timeline->open.members);
    free(timeline->members);
    free(timeline);
}

/* ---- events ---- */

void timeline_tell(struct timeline *timeline, enum timeline_level level, const char *format, ...)
{
    struct event *event = &timeline->events[timeline->event_count++ % TIMELINE_EVENTS];
    event->at_ms = timeline->now_ms;
    event->level = level;
    TEXT_FORMAT(event->text, sizeof event->text, format);
}

static bool is_heard(const struct node_member *member)
{
    return member->state == NODE_STATE_ALIVE && member->load.disk_total != 0;
}

static bool is_full(const struct node_member *member)
{
    return is_heard(member) && member->load.disk_free == 0;
}

static void tell_state(struct timeline *timeline, const struct node_member *member)
{
    static const struct {
        enum timeline_level level;
        const char *text;
    } events[] = {[NODE_STATE_ALIVE] = {TIMELINE_INFO, "is up"},
        [NODE_STATE_SUSPECT] = {TIMELINE_WARNING, "does not answer"},
        [NODE_STATE_DEAD] = {TIMELINE_ERROR, "is dead"},
        [NODE_STATE_LEFT] = {TIMELINE_INFO, "has left the cluster"}};
    timeline_tell(
        timeline, events[member->state].level, "%s %s", member->name, events[member->state].text);
}

static void tell_changes(
    struct timeline *timeline, const struct node_member *before, const struct node_member *now)
{
    const char *version = now->program.version;
    if (now->state != before->state) tell_state(timeline, now);
    if (before->starts != 0 && now->starts > before->starts)
        timeline_tell(timeline, TIMELINE_INFO, "%s was restarted", now->name);
    if (version[0] != '\0' && before->program.version[0] != '\0' &&
        strcmp(version, before->program.version) != 0)
        timeline_tell(timeline, TIMELINE_INFO, "%s now runs version %s", now->name, version);
    if (is_full(now) && !is_full(before))
        timeline_tell(timeline, TIMELINE_ERROR, "the disk of %s is full", now->name);
    if (is_full(before) && is_heard(now) && !is_full(now))
        timeline_tell(timeline, TIMELINE_INFO, "the disk of %s has free space again", now->name);
}

/* `likely`: where it is unless members have come or gone. */
static const struct node_member *find_member(
    const struct node_member *members, uint32_t count, uint16_t number, uint32_t likely)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct node_member *member = &members[(likely + i) % count];
        if (member->number == number) return member;
    }
    return NULL;
}

static void tell_members(struct timeline *timeline, const struct timeline_look *look)
{
    for (uint32_t i = 0; i < timeline->member_count; i++) {
        const struct node_member *before = &timeline->members[i];
        if (before->state != NODE_STATE_LEFT &&
            find_member(look->members, look->member_count, before->number, i) == NULL)
            timeline_tell(timeline, TIMELINE_INFO, "%s has left the cluster", before->name);
    }
    for (uint32_t i = 0; i < look->member_count; i++) {
        const struct node_member *now = &look->members[i];
        const struct node_member *before =
            find_member(timeline->members, timeline->member_count, now->number, i);
        if (before != NULL) {
            tell_changes(timeline, before, now);
        } else if (now->number > look->self) { /* the others were there before this one knew */
            timeline_tell(timeline, TIMELINE_INFO, "%s has joined the cluster", now->name);
        }
    }
}

static void tell_moves(struct timeline *timeline, const struct timeline_look *look)
{
    if (look->moves > 0 && !timeline->moving) {
        timeline->moving = true;
        timeline->moving_since_ms = timeline->now_ms;
        timeline_tell(timeline, TIMELINE_INFO, "ranges are being copied between nodes");
    }
    if (look->moves > 0) timeline->moved_ms = timeline->now_ms;
    if (timeline->moving && timeline->now_ms - timeline->moved_ms >= MOVES_REST_MS) {
        timeline->moving = false;
        timeline_tell(timeline, TIMELINE_INFO,
            "the copying of ranges has ended after %" PRId64 " s",
            (timeline->moved_ms - timeline->moving_since_ms) / 1000 + 1);
    }
}

static void tell_events(struct timeline *timeline, const struct timeline_look *look)
{
    bool first = timeline->state == NULL;
    if (first) {
        const struct node_member *self =
            find_member(look->members, look->member_count, look->self, 0);
        timeline_tell(timeline, TIMELINE_INFO, "%s has started; this history begins here",
            self != NULL ? self->name : "this node");
    } else {
        tell_members(timeline, look);
    }
    tell_moves(timeline, look);
    /* a node that starts hears of older backups, too */
    if (look->last_backup_ms > timeline->last_backup_ms &&
        look->last_backup_ms > look->time.wall_ms - 60 * INT64_C(1000) && !first)
        timeline_tell(timeline, TIMELINE_INFO, "a backup was made and verified");
    timeline->last_backup_ms = look->last_backup_ms;
    if (first ? look->level != TIMELINE_INFO : strcmp(timeline->state, look->state) != 0)
        timeline_tell(timeline, look->level, "%s: %s", look->state, look->why);
    timeline->state = look->state;
}

/* ---- samples ---- */

/* NULL: the sample has no room for a further member. */
static struct figures *figures_of(struct sample *sample, const char *name)
{
    for (uint32_t i = 0; i < sample->member_count; i++) {
        if (strcmp(sample->members[i].name, name) == 0) return &sample->members[i];
    }
    if (sample->member_count == TIMELINE_MEMBERS) return NULL;
    struct figures *more = realloc(sample->members, (sample->member_count + 1) * sizeof *more);
    if (more == NULL) return NULL;
    sample->members = more;
    struct figures *figures = &more[sample->member_count++];
    *figures = (struct figures){0};
    snprintf(figures->name, sizeof figures->name, "%s", name);
    return figures;
}

static void add_look(struct sample *sample, const struct timeline_look *look)
{
    sample->at_ms = look->time.monotonic_ms;
    if (sample->looks++ == 0 || look->level > sample->level) {
        sample->level = look->level;
        sample->state = look->state;
    }
    sample->moved += look->move_rate;
    for (uint32_t i = 0; i < look->member_count; i++) {
        struct node_load load = look->members[i].load;
        if (!is_heard(&look->members[i])) continue;
        sample->commands += load.commands_per_second;
        if (load.p99_us > sample->p99_us) sample->p99_us = load.p99_us;
        struct figures *figures = figures_of(sample, look->members[i].name);
        if (figures == NULL) continue;
        if (load.p50_us < figures->load.p50_us) load.p50_us = figures->load.p50_us;
        if (load.p99_us < figures->load.p99_us) load.p99_us = figures->load.p99_us;
        figures->looks++;
        figures->commands += load.commands_per_second;
        figures->load = load;
    }
}

static void close_sample(struct timeline *timeline)
{
    struct sample *oldest = &timeline->samples[timeline->sample_count++ % TIMELINE_SAMPLES];
    free(oldest->members);
    *oldest = timeline->open;
    timeline->open = (struct sample){0};
}

static int64_t to_wall_ms(const struct timeline *timeline, struct timeline_time now)
{
    int64_t difference = now.wall_ms - now.monotonic_ms;
    return llabs(difference - timeline->to_wall_ms) > SET_CLOCK_MS ? difference
                                                                   : timeline->to_wall_ms;
}

void timeline_note(struct timeline *timeline, const struct timeline_look *look)
{
    size_t size = look->member_count * sizeof *look->members;
    struct node_member *members = malloc(size + 1);
    if (members == NULL) return;
    memcpy(members, look->members, size);
    timeline->to_wall_ms = to_wall_ms(timeline, look->time);
    timeline->now_ms = look->time.monotonic_ms;
    /* by the clock, not by the count of looks: a node that stood still has a gap */
    if (timeline->open.looks > 0 && timeline->now_ms / STEP_MS != timeline->open.at_ms / STEP_MS)
        close_sample(timeline);
    add_look(&timeline->open, look);
    tell_events(timeline, look);
    free(timeline->members);
    timeline->members = members;
    timeline->member_count = look->member_count;
}

/* ---- JSON ---- */

static void write_sample(const struct sample *sample, int64_t at_ms, struct json_writer *json)
{
    json_begin_object(json, NULL);
    json_put_int(json, "at_ms", at_ms);
    json_put_text(json, "state", sample->state);
    json_put_uint(json, "commands_per_second", sample->commands / sample->looks);
    json_put_uint(json, "p99_us", sample->p99_us);
    json_put_uint(json, "move_bytes_per_second", sample->moved / sample->looks);
    json_begin_object(json, "members");
    for (uint32_t i = 0; i < sample->member_count; i++) {
        const struct figures *figures = &sample->members[i];
        const struct node_load *load = &figures->load;
        json_begin_object(json, figures->name);
        json_put_uint(json, "commands_per_second", figures->commands / figures->looks);
        json_put_uint(json, "p50_us", load->p50_us);
        json_put_uint(json, "p99_us", load->p99_us);
        json_put_uint(json, "disk_free", load->disk_free);
        json_put_uint(json, "store_bytes", load->store_bytes);
        if (load->memory_bytes != 0) json_put_uint(json, "memory_bytes", load->memory_bytes);
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

static void write_event(const struct event *event, int64_t at_ms, struct json_writer *json)
{
    static const char *const levels[] = {"info", "warning", "error"};
    json_begin_object(json, NULL);
    json_put_int(json, "at_ms", at_ms);
    json_put_text(json, "level", levels[event->level]);
    json_put_text(json, "text", event->text);
    json_end(json);
}

static uint64_t oldest_kept(uint64_t count, uint64_t capacity)
{
    return count > capacity ? count - capacity : 0;
}

enum err timeline_write(
    const struct timeline *timeline, struct timeline_time now, int64_t since_ms, struct buffer *out)
{
    int64_t to_wall = to_wall_ms(timeline, now);
    int64_t hour_ago = now.monotonic_ms - (int64_t)TIMELINE_SAMPLES * STEP_MS;
    struct json_writer json = json_begin_document(out);
    json_put_int(&json, "now_ms", now.monotonic_ms + to_wall);
    json_put_uint(&json, "step_seconds", TIMELINE_STEP_S);
    json_begin_array(&json, "samples");
    uint64_t count = timeline->sample_count;
    for (uint64_t i = oldest_kept(count, TIMELINE_SAMPLES); i < count; i++) {
        const struct sample *sample = &timeline->samples[i % TIMELINE_SAMPLES];
        if (sample->at_ms < hour_ago || sample->at_ms + to_wall <= since_ms) continue;
        write_sample(sample, sample->at_ms + to_wall, &json);
    }
    json_end(&json);
    json_begin_array(&json, "events");
    count = timeline->event_count;
    for (uint64_t i = oldest_kept(count, TIMELINE_EVENTS); i < count; i++) {
        const struct event *event = &timeline->events[i % TIMELINE_EVENTS];
        if (event->at_ms + to_wall <= since_ms) continue;
        write_event(event, event->at_ms + to_wall, &json);
    }
    json_end(&json);
    return json_end_document(&json);
}
