#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "cluster/node/level.h"
#include "sim/sim_actor.h"
#include "sim/sim_command.h"
#include "types/murmur.h"

/* Editors: clients that each own a JSON document and a Bloom filter, and send short pipelines about them. A model
 * predicts every reply, false positives included. No write may succeed before the cluster has the level of these types.
 *
 * A write of unknown outcome may still happen at any time. The editor then reads both keys, which must be as before or
 * as after it, and goes on with new ones. At the end it reads them too. */

enum { EDITORS = 4, PIPELINE_MAX = 4, ELEMENTS_MAX = 120, NAMES = 12, TEXT_SIZE = 400 };
enum { ITEMS = 256, LAYERS_MAX = 8, FILTER_BYTES = 8192 };

enum action {
    SET_DOCUMENT,
    DELETE_DOCUMENT,
    SET_MEMBER,
    DELETE_MEMBER,
    APPEND,
    DELETE_ELEMENT,
    INCREMENT,
    RESERVE,
    ADD_ITEMS,
    DELETE_FILTER,
    GET_DOCUMENT, /* the first that only reads */
    GET_ELEMENT,
    FIND_ALL_ITEMS,
    COUNT_ITEMS,
    DUMP_LAYER,
    ACTIONS
};

struct edit {
    enum action action;
    uint32_t place; /* a name, an index, an item or a cursor */
    uint32_t number; /* stands for a value; or is an increment, a capacity or a count of items */
};

/* {"n":counter,"a":[elements],"o":{members}} */
struct document_model {
    bool exists;
    uint32_t counter, element_count, member_count;
    uint32_t elements[ELEMENTS_MAX];
    struct edit members[NAMES];
};

/* With an error rate of 0.01, and an expansion of 2. */
struct filter_model {
    uint32_t layer_count, items;
    struct layer_model {
        uint32_t start, bytes, hashes, capacity, items;
    } layers[LAYERS_MAX];
    uint8_t array[FILTER_BYTES];
};

struct editor_model {
    struct document_model document;
    struct filter_model filter;
};

struct editor {
    uint32_t generation; /* of its keys */
    struct editor_model model;
    bool has_doubt, is_done;
    struct editor_model other; /* with `has_doubt`: after that write */
    struct edit edits[PIPELINE_MAX];
    uint32_t sent, answered, checked;
    bool reads_all; /* the pipeline is the last for these keys */
};

struct editors {
    bool finishing;
    struct editor at[EDITORS];
};

static void *open_editors(struct sim_cluster *cluster)
{
    struct editors *all = calloc(1, sizeof *all);
    (void)cluster;
    ASSERT(all != NULL);
    return all;
}

static struct editor *editor_of(const struct actor *actor)
{
    return &((struct editors *)actor->state)->at[actor->which];
}

/* ---- the model of a document. It appends the reply that it expects; for any error, "-ERR". ---- */

static const char *value_text(uint32_t number, char text[TEXT_SIZE])
{
    if (number % 4 == 0) {
        snprintf(text, TEXT_SIZE, "\"%0*u\"", (int)(number % 300), number);
    } else if (number % 4 == 1) {
        snprintf(text, TEXT_SIZE, "[%u,{\"x\":null}]", number);
    } else {
        snprintf(text, TEXT_SIZE, "%u", number);
    }
    return text;
}

static void put_document(struct buffer *out, const struct document_model *document)
{
    char text[TEXT_SIZE];
    buffer_printf(out, "{\"n\":%u,\"a\":[", document->counter);
    for (uint32_t i = 0; i < document->element_count; i++)
        buffer_printf(out, "%s%s", i > 0 ? "," : "", value_text(document->elements[i], text));
    buffer_printf(out, "],\"o\":{");
    for (uint32_t i = 0; i < document->member_count; i++) {
        buffer_printf(out, "%s\"k%u\":%s", i > 0 ? "," : "", document->members[i].place,
            value_text(document->members[i].number, text));
    }
    buffer_printf(out, "}}");
}

static void edit_existing(struct document_model *document, struct edit edit, struct buffer *out)
{
    struct buffer text = {0};
    char value[TEXT_SIZE];
    uint32_t member = 0;
    while (member < document->member_count && document->members[member].place != edit.place)
        member++;
    bool has_member = member < document->member_count;
    bool has_element = edit.place < document->element_count;
    if (edit.action == SET_MEMBER) {
        document->members[member] = edit;
        document->member_count += !has_member;
        resp_simple(out, "OK");
    } else if (edit.action == DELETE_MEMBER) {
        document->member_count -= has_member;
        for (uint32_t i = member; i < document->member_count; i++)
            document->members[i] = document->members[i + 1];
        resp_integer(out, has_member);
    } else if (edit.action == APPEND) {
        document->elements[document->element_count++] = edit.number;
        resp_array(out, 1);
        resp_integer(out, document->element_count);
    } else if (edit.action == DELETE_ELEMENT) {
        document->element_count -= has_element;
        for (uint32_t i = edit.place; i < document->element_count; i++)
            document->elements[i] = document->elements[i + 1];
        resp_integer(out, has_element);
    } else if (edit.action == INCREMENT) {
        buffer_printf(&text, "[%u]", document->counter += edit.number);
    } else if (edit.action == GET_ELEMENT) {
        buffer_printf(
            &text, "[%s]", has_element ? value_text(document->elements[edit.place], value) : "");
    } else {
        put_document(&text, document);
    }
    if (text.size > 0) resp_bulk(out, buffer_view(&text));
    buffer_deinit(&text);
}

static void edit_document(struct document_model *document, struct edit edit, struct buffer *out)
{
    if (edit.action == SET_DOCUMENT) {
        *document = (struct document_model){.exists = true};
        resp_simple(out, "OK");
    } else if (edit.action == DELETE_DOCUMENT) {
        resp_integer(out, document->exists);
        *document = (struct document_model){0};
    } else if (document->exists) {
        edit_existing(document, edit, out);
    } else if (edit.action == DELETE_MEMBER || edit.action == DELETE_ELEMENT) {
        resp_integer(out, 0);
    } else if (edit.action >= GET_DOCUMENT) {
        resp_null(out, 2);
    } else {
        buffer_printf(out, "-ERR");
    }
}

/* ---- the model of a filter ---- */

static void add_layer(struct filter_model *filter, uint32_t capacity)
{
    ASSERT(filter->layer_count < LAYERS_MAX);
    struct layer_model *layer = &filter->layers[filter->layer_count++];
    double hashes = log2(100) + filter->layer_count;
    *layer = (struct layer_model){
        .start = filter->layer_count > 1 ? layer[-1].start + layer[-1].bytes : 0,
        .bytes = ((uint32_t)(capacity * hashes / log(2)) + 63) / 64 * 8,
        .hashes = (uint32_t)ceil(hashes),
        .capacity = capacity};
    ASSERT(layer->start + layer->bytes <= FILTER_BYTES);
}

/* Returns whether the layer had all of the item's bits. */
static bool visit(struct filter_model *filter, uint32_t index, uint32_t item, bool sets)
{
    const struct layer_model *layer = &filter->layers[index];
    char text[12];
    snprintf(text, sizeof text, "%u", item % ITEMS);
    uint64_t hash = murmur64(UINT64_C(0xc6a4a7935bd1e995), bytes_of_text(text));
    uint64_t step = murmur64(hash, bytes_of_text(text));
    bool had_all = true;
    for (uint32_t i = 0; i < layer->hashes; i++, hash += step) {
        uint8_t *byte = &filter->array[layer->start + hash / 8 % layer->bytes];
        had_all = had_all && (*byte >> hash % 8 & 1) != 0;
        *byte |= (uint8_t)(sets << hash % 8);
    }
    return had_all;
}

static bool has_item(struct filter_model *filter, uint32_t item)
{
    for (uint32_t i = 0; i < filter->layer_count; i++) {
        if (visit(filter, i, item, false)) return true;
    }
    return false;
}

static bool add_item(struct filter_model *filter, uint32_t item)
{
    if (filter->layer_count == 0) add_layer(filter, 100);
    if (has_item(filter, item)) return false;
    const struct layer_model *last = &filter->layers[filter->layer_count - 1];
    if (last->items == last->capacity) add_layer(filter, 2 * last->capacity);
    (void)visit(filter, filter->layer_count - 1, item, true);
    filter->layers[filter->layer_count - 1].items++;
    filter->items++;
    return true;
}

static void dump_layer(const struct filter_model *filter, uint32_t cursor, struct buffer *out)
{
    uint32_t end = 0;
    for (uint32_t i = 0; i < filter->layer_count && end < cursor; i++)
        end += filter->layers[i].bytes;
    resp_array(out, 2);
    resp_integer(out, end < cursor ? 0 : end + 1);
    resp_bulk(out, bytes_of(filter->array + cursor - 1, end < cursor ? 0 : end + 1 - cursor));
}

static void edit_filter(struct filter_model *filter, struct edit edit, struct buffer *out)
{
    bool exists = filter->layer_count > 0;
    if (edit.action == ADD_ITEMS || edit.action == FIND_ALL_ITEMS) {
        resp_array(out, edit.number);
        for (uint32_t i = 0; i < edit.number; i++) {
            resp_integer(
                out, (edit.action == ADD_ITEMS ? add_item : has_item)(filter, edit.place + i));
        }
    } else if (edit.action == DELETE_FILTER) {
        resp_integer(out, exists);
        *filter = (struct filter_model){0};
    } else if (edit.action == COUNT_ITEMS) {
        resp_integer(out, filter->items);
    } else if (edit.action == RESERVE && !exists) {
        add_layer(filter, edit.number);
        resp_simple(out, "OK");
    } else if (edit.action == DUMP_LAYER && exists) {
        dump_layer(filter, edit.place, out);
    } else {
        buffer_printf(out, "-ERR");
    }
}

static bool is_of_filter(enum action action)
{
    return (action >= RESERVE && action <= DELETE_FILTER) || action >= FIND_ALL_ITEMS;
}

/* Applies the edit, and returns whether the model expects this reply. */
static bool apply(struct editor_model *model, struct edit edit, struct bytes reply)
{
    struct buffer wanted = {0};
    if (is_of_filter(edit.action)) {
        edit_filter(&model->filter, edit, &wanted);
    } else {
        edit_document(&model->document, edit, &wanted);
    }
    bool is_expected = bytes_have_prefix(reply, buffer_view(&wanted));
    buffer_deinit(&wanted);
    return is_expected;
}

/* ---- sending ---- */

static struct edit draw(struct prng *prng, const struct editor_model *model)
{
    static const uint8_t weights[ACTIONS] = {1, 1, 20, 8, 50, 12, 15, 1, 40, 1, 10, 10, 4, 4, 10};
    static const uint32_t capacities[] = {2, 2, 40, 3000};
    uint32_t elements = model->document.element_count, total = 0;
    struct edit edit = {.number = (uint32_t)prng_below(prng, 100000)};
    for (int i = 0; i < ACTIONS; i++)
        total += weights[i];
    for (uint64_t left = prng_below(prng, total); left >= weights[edit.action]; edit.action++)
        left -= weights[edit.action];
    if (prng_chance(prng, 3, 4)) {
        if (!model->document.exists) edit.action = SET_DOCUMENT;
        if (model->filter.layer_count == 0) edit.action = RESERVE;
    }
    if (edit.action == APPEND && elements + PIPELINE_MAX > ELEMENTS_MAX)
        edit.action = DELETE_ELEMENT;
    bool has_name = edit.action == SET_MEMBER || edit.action == DELETE_MEMBER;
    uint32_t places = is_of_filter(edit.action) ? ITEMS : has_name ? NAMES : elements + 1;
    edit.place = (uint32_t)prng_below(prng, places) + (edit.action == DUMP_LAYER);
    if (edit.action == INCREMENT) edit.number %= 100;
    if (edit.action == RESERVE) edit.number = capacities[edit.number % 4];
    if (edit.action == ADD_ITEMS) edit.number = 1 + edit.number % 3;
    if (edit.action == FIND_ALL_ITEMS) edit.number = ITEMS;
    return edit;
}

static void send(struct actor *actor, struct edit edit)
{
    char key[KEY_BYTES], member[16], element[16], value[TEXT_SIZE], number[12], place[12];
    char items[ITEMS][4];
    snprintf(key, sizeof key, "%s%u.%u", is_of_filter(edit.action) ? "bf" : "json", actor->which,
        editor_of(actor)->generation);
    snprintf(member, sizeof member, "$.o.k%u", edit.place);
    snprintf(element, sizeof element, "$.a[%u]", edit.place);
    snprintf(number, sizeof number, "%u", edit.number);
    snprintf(place, sizeof place, "%u", edit.place);
    const char *const commands[ACTIONS][4] = {
        [SET_DOCUMENT] = {"JSON.SET", key, "$", "{\"n\":0,\"a\":[],\"o\":{}}"},
        [DELETE_DOCUMENT] = {"JSON.DEL", key},
        [SET_MEMBER] = {"JSON.SET", key, member, value_text(edit.number, value)},
        [DELETE_MEMBER] = {"JSON.DEL", key, member},
        [APPEND] = {"JSON.ARRAPPEND", key, "$.a", value},
        [DELETE_ELEMENT] = {"JSON.DEL", key, element},
        [INCREMENT] = {"JSON.NUMINCRBY", key, "$.n", number},
        [RESERVE] = {"BF.RESERVE", key, "0.01", number},
        [ADD_ITEMS] = {"BF.MADD", key},
        [DELETE_FILTER] = {"DEL", key},
        [GET_DOCUMENT] = {"JSON.GET", key},
        [GET_ELEMENT] = {"JSON.GET", key, element},
        [FIND_ALL_ITEMS] = {"BF.MEXISTS", key},
        [COUNT_ITEMS] = {"BF.CARD", key},
        [DUMP_LAYER] = {"BF.SCANDUMP", key, place}};
    const char *words[2 + ITEMS + 1] = {0};
    memcpy(words, commands[edit.action], sizeof *commands);
    bool has_items = edit.action == ADD_ITEMS || edit.action == FIND_ALL_ITEMS;
    for (uint32_t i = 0; has_items && i < edit.number; i++) {
        snprintf(items[i], sizeof items[i], "%u", (edit.place + i) % ITEMS);
        words[2 + i] = items[i];
    }
    actor_send(actor, words);
}

static void act(struct actor *actor)
{
    const struct editors *all = actor->state;
    struct editor *own = editor_of(actor);
    if (own->is_done) return;
    own->answered = own->checked = 0;
    own->reads_all = own->has_doubt || all->finishing;
    if (own->reads_all) {
        own->sent = 2;
        own->edits[0] = (struct edit){.action = GET_DOCUMENT};
        own->edits[1] = (struct edit){.action = FIND_ALL_ITEMS, .number = ITEMS};
    } else {
        own->sent = prng_chance(actor->prng, 1, 2)
            ? 1
            : 1 + (uint32_t)prng_below(actor->prng, PIPELINE_MAX);
        bool is_series = prng_chance(actor->prng, 1, 2); /* writes of one key share a transaction */
        for (uint32_t i = 0; i < own->sent; i++) {
            do {
                own->edits[i] = draw(actor->prng, &own->model);
            } while (is_series &&
                (own->edits[i].action >= GET_DOCUMENT ||
                    is_of_filter(own->edits[i].action) != is_of_filter(own->edits[0].action)));
        }
    }
    for (uint32_t i = 0; i < own->sent; i++)
        send(actor, own->edits[i]);
}

/* ---- receiving ---- */

static void leave_keys(struct editor *own)
{
    *own = (struct editor){.generation = own->generation + 1};
}

static void on_close(struct actor *actor)
{
    struct editor *own = editor_of(actor);
    while (own->answered < own->sent) {
        struct edit edit = own->edits[own->answered++];
        if (edit.action >= GET_DOCUMENT) continue;
        if (own->has_doubt) { /* two such writes may happen in any order */
            leave_keys(own);
            return;
        }
        own->has_doubt = true;
        own->other = own->model;
        (void)apply(&own->other, edit, bytes_of("", 0));
    }
}

static void on_reply(struct actor *actor, struct bytes reply)
{
    const struct editors *all = actor->state;
    struct editor *own = editor_of(actor);
    uint64_t *seen = actor->cluster->result->seen;
    struct bytes text = {0};
    enum answer_error error = answer_error_in(reply, &text);
    if (error == ANSWER_UNKNOWN) {
        actor_move(actor);
        return;
    }
    struct edit edit = own->edits[own->answered++];
    bool is_early = actor->cluster->upgraded && bytes_have_prefix(text, bytes_of_text("the type "));
    seen[SIM_SEEN_EARLY_EDITS] += is_early;
    if (is_early || actor_may_get(error)) return;
    if (!apply(&own->model, edit, reply) && !(own->has_doubt && apply(&own->other, edit, reply)))
        actor_violation(actor, reply, "the model expects another reply");
    bool has_level = actor->cluster->highest_level >= LEVEL_MODULE_TYPES;
    if (!has_level && (own->model.document.exists || own->model.filter.layer_count > 0))
        actor_violation(actor, reply, "an older member could not read this type");
    seen[SIM_SEEN_EDITS] += has_level;
    if (own->reads_all && ++own->checked == own->sent) {
        leave_keys(own);
        own->is_done = all->finishing;
    }
    if (actor->awaited == 0 && prng_chance(actor->prng, 1, 20)) actor_move(actor);
}

static bool finish(struct sim_cluster *cluster, void *state)
{
    struct editors *all = state;
    bool is_done = true;
    (void)cluster;
    all->finishing = true;
    for (int i = 0; i < EDITORS; i++)
        is_done = is_done && all->at[i].is_done;
    return is_done;
}

const struct actor_kind editors_kind = {.count = EDITORS,
    .think_ms = 20,
    .open = open_editors,
    .close = free,
    .act = act,
    .on_reply = on_reply,
    .on_close = on_close,
    .finish = finish};
