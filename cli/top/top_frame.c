#include "cli/top/top.h"

#include <math.h>
#include <stdlib.h>

#include "cli/common/result.h"

/* From one /status and each member's /activity to the frame of the cluster. */

enum { LISTED_MAX = 50, NAMES_MAX = 4 };

/* A list of /activity. */
struct kind {
    const char *name;
    const char *order; /* the highest of this field comes first */
    const char
        *names[NAMES_MAX]; /* rows of several nodes are one if these are the same; none: never */
};

static const struct kind kinds[] = {
    {"slow", "duration_us", {NULL}},
    {"commands", "max_us", {"name"}},
    {"ranges", "per_second", {"range"}},
    {"keys", "per_second", {"bucket", "key", "key_base64"}},
    {"clients", "per_second", {"protocol", "address", "user", "name"}},
    {"threads", "busy", {NULL}},
};

/* A new reference to the field; null if there is none. */
static json_t *copy_of(const json_t *object, const char *name)
{
    json_t *value = json_object_get(object, name);
    return value != NULL ? json_incref(value) : json_null();
}

static void set_real(json_t *row, const char *name, double value)
{
    json_object_set_new(row, name, json_real(round(value * 10) / 10));
}

static void add_row(json_t *sum, const json_t *row)
{
    double had = real_of(sum, "per_second"), more = real_of(row, "per_second");
    set_real(sum, "per_second", had + more);
    if (json_object_get(sum, "max_us") == NULL) {
        set_real(sum, "writes_per_second",
            real_of(sum, "writes_per_second") + real_of(row, "writes_per_second"));
        return;
    }
    set_real(sum, "max_us", fmax(real_of(sum, "max_us"), real_of(row, "max_us")));
    if (had + more > 0) {
        set_real(sum, "mean_us",
            (had * real_of(sum, "mean_us") + more * real_of(row, "mean_us")) / (had + more));
    }
}

/* Returns what the row is about as a text, to be freed; NULL: it stands for itself. */
static char *identity_of(const struct kind *kind, const json_t *row)
{
    if (kind->names[0] == NULL) return NULL;
    json_t *names = json_array();
    for (size_t i = 0; i < NAMES_MAX && kind->names[i] != NULL; i++)
        json_array_append_new(names, copy_of(row, kind->names[i]));
    char *text = json_dumps(names, JSON_COMPACT);
    json_decref(names);
    return text;
}

/* `known` has the rows of `all` by their identities. */
static void merge(const struct kind *kind, const json_t *activity, json_t *all, json_t *known)
{
    JSON_EACH (json_object_get(activity, kind->name), row) {
        char *identity = identity_of(kind, row);
        json_t *sum = identity != NULL ? json_object_get(known, identity) : NULL;
        if (sum != NULL) {
            add_row(sum, row);
        } else {
            sum = json_copy(row);
            json_object_set_new(sum, "nodes", json_array());
            if (identity != NULL) json_object_set(known, identity, sum);
            if (json_array_append_new(all, sum) != 0) sum = NULL;
        }
        json_array_append_new(json_object_get(sum, "nodes"), copy_of(activity, "node"));
        free(identity);
    }
}

/* Takes the highest out of `all`, in their order. */
static json_t *take_highest(json_t *all, const char *order)
{
    json_t *highest = json_array();
    for (size_t taken = 0; taken < LISTED_MAX && json_array_size(all) > 0; taken++) {
        size_t best = 0;
        for (size_t i = 1; i < json_array_size(all); i++) {
            if (real_of(json_array_get(all, i), order) > real_of(json_array_get(all, best), order))
                best = i;
        }
        json_array_append(highest, json_array_get(all, best));
        json_array_remove(all, best);
    }
    return highest;
}

/* null if any member keeps it from this user: a part would look like the whole. */
static json_t *list_of(const struct top_poll *poll, const json_t *status, const struct kind *kind)
{
    json_t *all = json_array(), *known = json_object();
    bool withheld = false;
    JSON_EACH (json_object_get(status, "members"), member) {
        const json_t *activity = top_poll_member(poll, text_of(member, "name")).activity;
        withheld |= json_is_null(json_object_get(activity, kind->name));
        merge(kind, activity, all, known);
    }
    json_t *list = withheld ? json_null() : take_highest(all, kind->order);
    json_decref(all);
    json_decref(known);
    return list;
}

static void name_leaders(json_t *ranges, const json_t *status)
{
    JSON_EACH (ranges, row) {
        const json_t *range =
            json_array_get(json_object_get(status, "ranges"), (size_t)number_of(row, "range") - 1);
        json_object_set_new(row, "leader", copy_of(range, "leader"));
    }
}

/* The others go on telling the last figures of a member for some seconds after it has gone. */
static json_t *node_of(const json_t *member, struct top_member heard)
{
    static const char *const figures[] = {
        "commands_per_second", "p50_us", "p99_us", "memory_bytes", "disk_free"};
    const char *name = text_of(member, "name"), *state = text_of(member, "state");
    bool current = heard.activity != NULL || (strcmp(state, "alive") == 0 && !heard.fell_silent);
    const json_t *load = current ? json_object_get(member, "load") : NULL;
    json_t *node = json_pack("{ss ss sI ss?}", "name", name, "state", state, "leads",
        number_of(member, "leads"), "not_counted", heard.missing);
    for (size_t i = 0; i < sizeof figures / sizeof *figures; i++)
        json_object_set_new(node, figures[i], copy_of(load, figures[i]));
    return node;
}

static void add_nodes(json_t *frame, const struct top_poll *poll, const json_t *status)
{
    json_t *nodes = json_array();
    json_int_t commands = 0, p99_us = 0;
    double seconds = 0;
    JSON_EACH (json_object_get(status, "members"), member) {
        struct top_member heard = top_poll_member(poll, text_of(member, "name"));
        json_t *node = node_of(member, heard);
        commands += number_of(node, "commands_per_second");
        if (number_of(node, "p99_us") > p99_us) p99_us = number_of(node, "p99_us");
        seconds = fmax(seconds, real_of(heard.activity, "seconds"));
        json_array_append_new(nodes, node);
    }
    json_object_set_new(frame, "commands_per_second", json_integer(commands));
    json_object_set_new(frame, "p99_us", json_integer(p99_us));
    set_real(frame, "seconds", seconds);
    json_object_set_new(frame, "nodes", nodes);
}

json_t *top_frame(const struct top_poll *poll)
{
    json_int_t now_ms = cli_wall_ms();
    const json_t *status = top_poll_status(poll);
    if (status == NULL) {
        const char *why = poll->failure[0] != '\0' ? poll->failure : "see whether the nodes run";
        return json_pack("{sI s{sI so}}", "at_ms", now_ms, "no_answer", "seconds",
            (json_int_t)(cli_now_s() - poll->status_s), "why", result_text(why));
    }
    json_t *frame = json_pack("{sI so so}", "at_ms", now_ms, "node", copy_of(status, "node"),
        "verdict", copy_of(status, "verdict"));
    add_nodes(frame, poll, status);
    json_t *moves = json_object_get(status, "moves");
    json_object_set_new(frame, "moves", moves != NULL ? json_incref(moves) : json_array());
    json_object_set_new(frame, "moves_total", copy_of(status, "moves_total"));
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++)
        json_object_set_new(frame, kinds[i].name, list_of(poll, status, &kinds[i]));
    name_leaders(json_object_get(frame, "ranges"), status);
    return frame;
}
