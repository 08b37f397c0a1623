#include <math.h>
#include <stdlib.h>

#include "commands/elements.h"
#include "commands/families.h"
#include "commands/json.h"
#include "exec/call/mode.h"
#include "exec/call/refuse.h"

/* The JSON commands that write. They edit their matches from the last in the document to the first, so that no edit
 * moves or removes a match that is still to come. A command that fails halfway has changed only its work's memory. */

static bool select_all(struct call *call, struct bytes path, struct selection *selection_out)
{
    struct collection *document = document_open(call, call->argv[1]);
    if (document == NULL || !path_argument(call, path, selection_out)) return false;
    selection_out->document = document;
    return selection_find(call, selection_out, SIZE_MAX);
}

/* Checks that a value of this depth may lie inside so many containers. */
static bool may_nest(struct call *call, uint32_t ancestors, uint32_t depth)
{
    return ancestors + depth <= JSON_DEPTH_MAX || refuse(call, "recursion limit exceeded");
}

/* ---- the order of edits ---- */

struct match {
    struct json_node *node;
    size_t place; /* in the reply */
};

/* A value that matches twice is edited twice, in the order of the reply. */
static int compare_backwards(const void *left_at, const void *right_at)
{
    const struct match *left = left_at, *right = right_at;
    int order = json_compare(right->node, left->node);
    return order != 0 ? order : (left->place > right->place) - (left->place < right->place);
}

/* Returns the matches in the order of edits. NULL: the work has ended. */
static struct match *sort_matches(const struct selection *selection)
{
    struct work *work = json_work(selection->document);
    size_t count = selection->matches.count;
    struct match *sorted = work_take(work, (count + 1) * sizeof *sorted);
    bool is_sorted = true; /* as for most paths */
    if (sorted == NULL) return NULL;
    for (size_t i = 0; i < count && work_spend(work, 1); i++) {
        sorted[i] = (struct match){selection->matches.at[count - 1 - i], count - 1 - i};
        is_sorted = is_sorted && (i == 0 || compare_backwards(&sorted[i - 1], &sorted[i]) < 0);
    }
    return sort_within(work, sorted, is_sorted ? 0 : count, sizeof *sorted, 0, compare_backwards)
        ? sorted
        : NULL;
}

static bool is_within(const struct json_node *node, const struct json_node *outer)
{
    while (node->depth > outer->depth)
        node = node->parent;
    return json_compare(node, outer) == 0;
}

/* Drops the matches that repeat another or lie inside it, and leaves the rest in document order. */
static bool keep_outermost(struct selection *selection)
{
    struct json_matches *matches = &selection->matches;
    if (matches->count < 2) return true;
    const struct match *sorted = sort_matches(selection);
    if (sorted == NULL) return false;
    size_t kept = 0;
    for (size_t i = matches->count; i-- > 0;) {
        if (!work_spend(json_work(selection->document), 1)) return false;
        if (kept == 0 || !is_within(sorted[i].node, matches->at[kept - 1]))
            matches->at[kept++] = sorted[i].node;
    }
    matches->count = kept;
    return true;
}

/* ---- JSON.SET, JSON.MSET and JSON.MERGE ---- */

enum set_outcome { SET_FAILED, SET_SKIPPED, SET_DONE };
enum set_condition { IF_ABSENT, IF_PRESENT, IN_ANY_CASE };

/* For a path that matches nothing: creates the document, or the member that the last step names. */
static enum set_outcome add_value(
    struct call *call, const struct selection *selection, const struct json_parsed *value)
{
    struct bytes name;
    struct selection parent = *selection;
    if (json_path_is_root(selection->path)) {
        json_set_root(selection->document, value->text);
        return SET_DONE;
    }
    parent.path = json_path_parent(json_work(selection->document), selection->path, &name);
    if (parent.path == NULL) return SET_FAILED;
    const char *error = NULL;
    if (!collection_exists(selection->document)) {
        error = "new objects must be created at the root";
    } else if (!json_path_is_static(selection->path)) {
        error = "wrong static path";
    } else if (name.size == 0) {
        error = "array index out of range";
    }
    if (error != NULL) refuse(call, error);
    if (error != NULL || !selection_find(call, &parent, 1)) return SET_FAILED;
    if (parent.matches.count == 0 || !selection_has(&parent, parent.matches.at[0], KINDS_OBJECT))
        return SET_SKIPPED;
    if (!may_nest(call, parent.matches.at[0]->depth + 1, value->depth)) return SET_FAILED;
    json_put(selection->document, parent.matches.at[0], name, value->text);
    return SET_DONE;
}

static enum set_outcome replace_matches(
    struct call *call, struct selection *selection, const struct json_parsed *value)
{
    if (!keep_outermost(selection)) return SET_FAILED;
    for (size_t i = selection->matches.count; i-- > 0;) {
        struct json_node *node = selection->matches.at[i];
        if (!may_nest(call, node->depth, value->depth)) return SET_FAILED;
        json_replace(selection->document, node, value->text);
    }
    return SET_DONE;
}

static enum set_outcome set_value(struct call *call, struct selection *selection,
    const struct json_parsed *value, enum set_condition condition)
{
    if (!selection_find(call, selection, SIZE_MAX)) return SET_FAILED;
    if (selection->matches.count > 0 && condition != IF_ABSENT)
        return replace_matches(call, selection, value);
    if (selection->matches.count > 0 && json_path_is_static(selection->path)) return SET_SKIPPED;
    bool may_add = collection_exists(selection->document) || json_path_is_root(selection->path);
    return condition == IF_PRESENT && may_add ? SET_SKIPPED : add_value(call, selection, value);
}

/* Sets the root, and reads only the type and the expiry of the old value. */
static enum set_outcome overwrite(
    struct call *call, struct bytes text, enum set_condition condition)
{
    struct value old;
    enum err found = call_get_header(call, call->argv[1], &old);
    if (found == OK && value_type(old.flags) != TYPE_JSON) reply_not_document(call);
    if (call_has_failed(call)) return SET_FAILED;
    if (condition == (found == OK ? IF_ABSENT : IF_PRESENT)) return SET_SKIPPED;
    struct collection *document =
        call_create(call, call->argv[1], TYPE_JSON, found == OK ? old.expires_ms : 0);
    if (document == NULL) return SET_FAILED;
    json_set_root(document, text);
    return SET_DONE;
}

static void reply_outcome(struct call *call, enum set_outcome outcome)
{
    if (outcome == SET_SKIPPED) answer_null(&call->answer);
    if (outcome != SET_DONE) return;
    call_notify(call, NOTIFY_MODULE, call->command->name, call->argv[1]);
    reply_ok(call);
}

/* Parses the value and the options behind it. */
static bool parse_set(struct call *call, struct json_parsed *value, enum set_condition *condition)
{
    static const char *const conditions[] = {[IF_ABSENT] = "nx", [IF_PRESENT] = "xx", NULL};
    const struct bytes *format = NULL;
    for (uint32_t i = 4; i < call->argc; i++) {
        int index = argument_index(call->argv[i], conditions);
        if (index >= 0 && *condition == IN_ANY_CASE) {
            *condition = (enum set_condition)index;
        } else if (!argument_is(call->argv[i], "fpha")) {
            return refuse_syntax(call);
        } else if (++i == call->argc) {
            reply_wrong_arity(call);
            return false;
        } else {
            format = &call->argv[i];
        }
    }
    return value_argument(call, call->argv[3], value) &&
        (format == NULL || round_arrays(call, *format, &value->text));
}

static void run_set(struct call *call)
{
    struct selection selection;
    struct json_parsed value;
    enum set_condition condition = IN_ANY_CASE;
    if (!parse_set(call, &value, &condition) || !path_argument(call, call->argv[2], &selection))
        return;
    if (json_path_is_root(selection.path) && !call->in_series && call_has(call, MODE_PAGES)) {
        reply_outcome(call, overwrite(call, value.text, condition));
        return;
    }
    selection.document = document_open(call, call->argv[1]);
    if (selection.document != NULL)
        reply_outcome(call, set_value(call, &selection, &value, condition));
}

/* A key, a path and a value of JSON.MSET. */
struct assignment {
    const struct bytes *argv;
    struct selection selection;
    struct json_parsed value;
    bool had_match; /* before the command */
};

static int compare_keys(const void *left_at, const void *right_at)
{
    const struct assignment *left = *(void *const *)left_at, *right = *(void *const *)right_at;
    int order = bytes_compare(left->argv[0], right->argv[0]);
    return order != 0 ? order : (left > right) - (left < right);
}

/* Runs the assignments of one key. As in Redis, one is skipped if an earlier one has removed the array item or the
 * matches that it was meant for. Sets `argv` of those that change nothing to NULL. */
static bool assign_key(struct call *call, struct assignment **all, size_t count)
{
    struct collection *document = document_open(call, all[0]->argv[0]);
    if (document == NULL) return false;
    for (size_t i = 0; i < count; i++) {
        all[i]->selection.document = document;
        if (i > 0 && !selection_find(call, &all[i]->selection, 1)) return false;
        all[i]->had_match = all[i]->selection.matches.count > 0;
    }
    for (size_t i = 0; i < count; i++) {
        struct selection *selection = &all[i]->selection;
        struct bytes name = {0};
        if (all[i]->had_match && json_path_is_static(selection->path) &&
            !json_path_is_root(selection->path))
            (void)json_path_parent(json_work(document), selection->path, &name);
        enum set_outcome outcome = set_value(call, selection, &all[i]->value,
            all[i]->had_match && name.size == 0 ? IF_PRESENT : IN_ANY_CASE);
        if (outcome == SET_FAILED) return false;
        if (outcome == SET_SKIPPED) all[i]->argv = NULL;
    }
    return true;
}

static void run_mset(struct call *call)
{
    size_t count = (call->argc - 1) / 3;
    if (call->argc % 3 != 1) {
        reply_wrong_arity(call);
        return;
    }
    struct work *work = call_work(call);
    if (work == NULL) return;
    struct assignment *all = work_take(work, count * sizeof *all);
    struct assignment **by_key = work_take(work, count * sizeof(void *));
    if (by_key == NULL) return;
    for (size_t i = 0; i < count; i++) {
        const struct bytes *argv = all[i].argv = &call->argv[1 + 3 * i];
        by_key[i] = &all[i];
        if (!path_argument(call, argv[1], &all[i].selection) ||
            !value_argument(call, argv[2], &all[i].value))
            return;
    }
    qsort(by_key, count, sizeof(void *), compare_keys); /* a key must be opened only once */
    for (size_t first = 0, end = 0; first < count; first = end) {
        while (end < count && bytes_equal(by_key[end]->argv[0], by_key[first]->argv[0]))
            end++;
        if (!assign_key(call, by_key + first, end - first)) return;
    }
    for (size_t i = 0; i < count; i++) {
        if (all[i].argv != NULL) call_notify(call, NOTIFY_MODULE, "json.mset", all[i].argv[0]);
    }
    reply_ok(call);
}

/* Writes what a patch makes of a missing value: itself, without the members that are null. */
static uint8_t *put_without_nulls(struct work *work, struct bytes patch, uint8_t *at)
{
    struct bytes name, value;
    if (json_text_kind(patch) != JSON_IS_OBJECT) return bytes_put(at, patch);
    *at++ = '{';
    for (struct bytes rest = json_text_children(patch);
        json_text_next(&rest, &name, &value) && work_spend(work, 1 + value.size / 64);) {
        if (json_text_kind(value) == JSON_IS_NULL) continue;
        if (at[-1] != '{') *at++ = ',';
        at = bytes_put(at, name);
        *at++ = ':';
        at = put_without_nulls(work, value, at);
    }
    *at++ = '}';
    return at;
}

static struct bytes without_nulls(struct work *work, struct bytes patch)
{
    uint8_t *at = json_text_kind(patch) == JSON_IS_OBJECT ? work_take(work, patch.size) : NULL;
    return at == NULL ? patch : bytes_of(at, (size_t)(put_without_nulls(work, patch, at) - at));
}

/* RFC 7396. */
static void merge(struct collection *document, struct json_node *node, struct bytes patch)
{
    struct work *work = json_work(document);
    struct bytes name, value;
    if (json_text_kind(patch) != JSON_IS_OBJECT || json_kind(document, node) != JSON_IS_OBJECT) {
        json_replace(document, node, without_nulls(work, patch));
        return;
    }
    for (struct bytes rest = json_text_children(patch);
        json_text_next(&rest, &name, &value) && work_spend(work, 1 + value.size / 64);) {
        struct json_node member;
        bool removes = json_text_kind(value) == JSON_IS_NULL;
        if (!json_member(document, node, name, &member)) {
            if (!removes) json_put(document, node, name, without_nulls(work, value));
        } else if (removes) {
            json_remove(document, &member);
        } else {
            merge(document, &member, value);
        }
    }
}

static void run_merge(struct call *call)
{
    struct selection selection;
    struct json_parsed patch;
    if (call->argc > 4) {
        reply_syntax_error(call);
        return;
    }
    if (!value_argument(call, call->argv[3], &patch) ||
        !select_all(call, call->argv[2], &selection))
        return;
    if (selection.matches.count == 0) {
        reply_outcome(call, add_value(call, &selection, &patch));
        return;
    }
    const struct match *sorted = sort_matches(&selection);
    for (size_t i = 0; sorted != NULL && i < selection.matches.count; i++) {
        if (!may_nest(call, sorted[i].node->depth, patch.depth)) return;
        merge(selection.document, sorted[i].node, patch.text);
    }
    reply_outcome(call, SET_DONE);
}

/* ---- JSON.DEL and JSON.CLEAR ---- */

static void run_del(struct call *call)
{
    struct selection selection;
    struct json_node root;
    if (!select_all(call, path_or_root(call, 2), &selection) || !keep_outermost(&selection)) return;
    size_t removed = selection.matches.count;
    for (size_t i = removed; i-- > 0;)
        json_remove(selection.document, selection.matches.at[i]);
    if (removed > 0 && collection_exists(selection.document)) {
        json_root(selection.document, &root);
        if (json_count(selection.document, &root) == 0) collection_clear(selection.document);
    }
    if (removed > 0) call_notify(call, NOTIFY_MODULE, "json.del", call->argv[1]);
    answer_integer(&call->answer, (int64_t)removed);
}

/* Returns what clearing makes of a value; NULL: it stays as it is. */
static const char *cleared_text(const struct selection *selection, struct json_node *node)
{
    struct json_number number;
    if (json_count(selection->document, node) > 0)
        return selection_has(selection, node, KINDS_ARRAY) ? "[]" : "{}";
    bool is_number = selection_has(selection, node, KINDS_NUMBER) &&
        json_number_read(json_text(selection->document, node), &number);
    return is_number && number.real != 0 ? "0" : NULL;
}

static void run_clear(struct call *call)
{
    struct selection selection;
    int64_t cleared = 0;
    if (call->argc > 3) {
        reply_wrong_arity(call);
        return;
    }
    if (!select_all(call, path_or_root(call, 2), &selection) || !keep_outermost(&selection)) return;
    if (!collection_exists(selection.document)) {
        refuse(call, NO_KEY_TEXT);
        return;
    }
    for (size_t i = selection.matches.count; i-- > 0;) {
        const char *text = cleared_text(&selection, selection.matches.at[i]);
        if (text == NULL) continue;
        json_replace(selection.document, selection.matches.at[i], bytes_of_text(text));
        cleared++;
    }
    if (cleared > 0) call_notify(call, NOTIFY_MODULE, "json.clear", call->argv[1]);
    answer_integer(&call->answer, cleared);
}

/* ---- a reply for each match ---- */

struct result {
    enum { RESULT_WRONG_KIND, RESULT_NOTHING, RESULT_INTEGER, RESULT_TEXT } type;
    union {
        uint64_t integer;
        struct bytes text;
    };
};

struct editor {
    /* False: an error. */
    bool (*edit)(const struct editor *editor, struct json_node *node, struct result *result_out);
    uint32_t kinds; /* that edit() takes */
    const char *wrong_kind; /* the error if a legacy path has no such match */
    /* The arguments: */
    struct json_parsed value; /* of `items`, only the greatest depth */
    struct bytes *items;
    size_t item_count;
    int64_t index, stop;
    struct json_number operand;

    struct call *call;
    struct selection selection;
};

static bool give_integer(uint64_t integer, struct result *result_out)
{
    *result_out = (struct result){RESULT_INTEGER, .integer = integer};
    return true;
}

static bool give_text(struct bytes text, struct result *result_out)
{
    *result_out = (struct result){RESULT_TEXT, .text = text};
    return true;
}

/* Returns a result for each match, or NULL. */
static struct result *edit_matches(struct call *call, struct bytes path, struct editor *editor)
{
    struct selection *selection = &editor->selection;
    bool changed = false;
    editor->call = call;
    if (!select_all(call, path, selection)) return NULL;
    if (!collection_exists(selection->document)) {
        refuse(call, NO_KEY_TEXT);
        return NULL;
    }
    const struct match *sorted = sort_matches(selection);
    struct result *results =
        work_take(call_work(call), (selection->matches.count + 1) * sizeof *results);
    if (results == NULL) return NULL;
    for (size_t i = 0; i < selection->matches.count; i++) {
        struct result *result = &results[sorted[i].place];
        result->type = RESULT_WRONG_KIND;
        if (!selection_has(selection, sorted[i].node, editor->kinds)) continue;
        if (!editor->edit(editor, sorted[i].node, result)) return NULL;
        changed = changed || result->type != RESULT_NOTHING;
    }
    if (changed) call_notify(call, NOTIFY_MODULE, call->command->name, call->argv[1]);
    return results;
}

static void reply_result(struct call *call, const struct result *result)
{
    if (result->type == RESULT_INTEGER) {
        answer_integer(&call->answer, (int64_t)result->integer);
    } else if (result->type == RESULT_TEXT) {
        answer_bytes(&call->answer, result->text);
    } else {
        answer_null(&call->answer);
    }
}

/* A legacy path gets the result of its last match of the right kind. */
static void reply_results(const struct editor *editor, const struct result *results)
{
    size_t count = editor->selection.matches.count;
    if (results == NULL) return;
    if (!editor->selection.is_legacy) {
        answer_array(&editor->call->answer, count);
        for (size_t i = 0; i < count; i++)
            reply_result(editor->call, &results[i]);
        return;
    }
    while (count > 0 && results[count - 1].type == RESULT_WRONG_KIND)
        count--;
    if (count > 0) {
        reply_result(editor->call, &results[count - 1]);
    } else {
        reply_error(editor->call, NO_PATH_TEXT " or %s", editor->wrong_kind);
    }
}

static bool toggle(const struct editor *editor, struct json_node *node, struct result *result_out)
{
    bool is_on = bytes_equal(json_text(editor->selection.document, node), bytes_of_text("false"));
    struct bytes text = bytes_of_text(is_on ? "true" : "false");
    json_replace(editor->selection.document, node, text);
    return editor->selection.is_legacy ? give_text(text, result_out)
                                       : give_integer(is_on, result_out);
}

static void run_toggle(struct call *call)
{
    struct editor editor = {toggle, KINDS_BOOLEAN, .wrong_kind = "not a bool"};
    reply_results(&editor, edit_matches(call, call->argv[2], &editor));
}

static bool append_string(
    const struct editor *editor, struct json_node *node, struct result *result_out)
{
    struct collection *document = editor->selection.document;
    struct bytes old = json_text(document, node), tail = bytes_skip(editor->value.text, 1);
    if (json_text_kind(editor->value.text) != JSON_IS_STRING)
        return reply_wrong_kind(editor->call, "string");
    uint8_t *at = work_take(json_work(document), old.size + tail.size);
    if (at == NULL) return false;
    (void)bytes_put(bytes_put(at, bytes_of(old.at, old.size - 1)), tail);
    struct bytes text = bytes_of(at, old.size - 1 + tail.size);
    json_replace(document, node, text);
    return give_integer(json_unquote(json_work(document), text).size, result_out);
}

static void run_strappend(struct call *call)
{
    struct editor editor = {append_string, KINDS_STRING, .wrong_kind = "not a string"};
    bool has_path = call->argc > 3;
    if (!value_argument(call, call->argv[has_path ? 3 : 2], &editor.value)) return;
    reply_results(
        &editor, edit_matches(call, has_path ? call->argv[2] : bytes_of_text("."), &editor));
}

/* ---- numbers ---- */

enum operation { ADD, MULTIPLY, RAISE };

static bool is_within_int64(json_integer integer)
{
    return integer >= INT64_MIN && integer <= INT64_MAX;
}

/* False: the product is beyond all JSON integers. */
static bool multiply(json_integer *product, json_integer factor)
{
    if (fabs((double)*product * (double)factor) > 0x1p65) return false;
    *product *= factor;
    return true;
}

static bool calculate_exactly(enum operation operation, json_integer *left, json_integer right)
{
    json_integer base = *left;
    if (operation == ADD) *left += right;
    if (operation != RAISE) return operation == ADD || multiply(left, right);
    for (*left = 1; right > 0; right /= 2) {
        if (right % 2 != 0 && !multiply(left, base)) return false;
        if (right > 1 && !multiply(&base, base)) return false;
    }
    return true;
}

/* As in Redis, integers are signed 64-bit ones, and greater operands give a float. Only the items of arrays stay exact
 * up to 2^64 - 1. */
static bool calculate(const struct editor *editor, bool is_item, struct json_number *number)
{
    enum operation operation = (enum operation)editor->call->command->variant;
    struct json_number operand = editor->operand;
    number->is_integer = number->is_integer && operand.is_integer &&
        (is_item || (is_within_int64(number->integer) && is_within_int64(operand.integer))) &&
        (operation != RAISE || operand.integer >= 0);
    if (number->is_integer) {
        json_integer max = is_item ? (json_integer)UINT64_MAX : INT64_MAX;
        return (calculate_exactly(operation, &number->integer, operand.integer) &&
                   number->integer >= INT64_MIN && number->integer <= max) ||
            refuse(editor->call, "numeric overflow");
    }
    if (operation == ADD) number->real += operand.real;
    if (operation == MULTIPLY) number->real *= operand.real;
    if (operation == RAISE) number->real = pow(number->real, operand.real);
    return isfinite(number->real) || refuse(editor->call, "result is not a number");
}

static bool change_number(
    const struct editor *editor, struct json_node *node, struct result *result_out)
{
    struct collection *document = editor->selection.document;
    struct json_number number = {0};
    bool is_item = node->parent != NULL && json_kind(document, node->parent) == JSON_IS_ARRAY;
    (void)json_number_read(json_text(document, node), &number);
    if (!calculate(editor, is_item, &number)) return false;
    uint8_t room[JSON_NUMBER_MAX];
    struct bytes text = bytes_of(room, json_number_write(number, room));
    uint8_t *at = work_take(json_work(document), text.size);
    if (at == NULL) return false;
    text.at = memcpy(at, room, text.size);
    json_replace(document, node, text);
    return give_text(text, result_out);
}

/* Replies with one text that has an array of the numbers. */
static void reply_numbers_as_text(struct call *call, const struct result *results, size_t count)
{
    const struct bytes null = bytes_of_text("null");
    size_t size = 2;
    for (size_t i = 0; i < count; i++)
        size += 1 + (results[i].type == RESULT_TEXT ? results[i].text : null).size;
    uint8_t *start = work_take(call_work(call), size), *at = start;
    if (start == NULL) return;
    *at++ = '[';
    for (size_t i = 0; i < count; i++) {
        if (i > 0) *at++ = ',';
        at = bytes_put(at, results[i].type == RESULT_TEXT ? results[i].text : null);
    }
    *at++ = ']';
    answer_bytes(&call->answer, bytes_of(start, (size_t)(at - start)));
}

static void run_calculate(struct call *call)
{
    struct editor editor = {
        change_number, KINDS_NUMBER, .wrong_kind = "does not contains a number"};
    if (!value_argument(call, call->argv[3], &editor.value)) return;
    if (!json_number_read(editor.value.text, &editor.operand)) {
        refuse(call, "bad input number");
        return;
    }
    const struct result *results = edit_matches(call, call->argv[2], &editor);
    size_t count = editor.selection.matches.count;
    if (results == NULL) return;
    if (call->answer.format->version >= 3) {
        answer_array(&call->answer, count);
        for (size_t i = 0; i < count; i++) {
            if (results[i].type == RESULT_TEXT) reply_json_number(call, results[i].text);
            if (results[i].type != RESULT_TEXT) answer_null(&call->answer);
        }
    } else if (editor.selection.is_legacy) {
        reply_results(&editor, results);
    } else {
        reply_numbers_as_text(call, results, count);
    }
}

/* ---- arrays ---- */

enum { APPENDS = 1 }; /* the variant of JSON.ARRAPPEND; JSON.ARRINSERT has an index */

static bool insert_items(
    const struct editor *editor, struct json_node *array, struct result *result_out)
{
    int64_t count = (int64_t)json_count(editor->selection.document, array);
    int64_t index = editor->index < 0 ? count + editor->index : editor->index;
    if (editor->call->command->variant == APPENDS) index = count;
    if (index < 0 || index > count) return refuse(editor->call, "index out of bounds");
    if (!may_nest(editor->call, array->depth + 1, editor->value.depth)) return false;
    json_insert(
        editor->selection.document, array, (uint64_t)index, editor->items, editor->item_count);
    return give_integer((uint64_t)count + editor->item_count, result_out);
}

static void run_insert(struct call *call)
{
    struct editor editor = {insert_items, KINDS_ARRAY, .wrong_kind = "not an array"};
    uint32_t first = call->command->variant == APPENDS ? 3 : 4;
    struct work *work = call_work(call);
    if (work == NULL || (first == 4 && !index_argument(call, call->argv[3], &editor.index))) return;
    editor.item_count = call->argc - first;
    editor.items = work_take(work, editor.item_count * sizeof *editor.items);
    if (editor.items == NULL) return;
    for (size_t i = 0; i < editor.item_count; i++) {
        struct json_parsed item;
        if (!value_argument(call, call->argv[first + i], &item)) return;
        editor.items[i] = item.text;
        if (item.depth > editor.value.depth) editor.value.depth = item.depth;
    }
    reply_results(&editor, edit_matches(call, call->argv[2], &editor));
}

static bool pop_item(
    const struct editor *editor, struct json_node *array, struct result *result_out)
{
    struct collection *document = editor->selection.document;
    struct json_node item;
    uint64_t index = nearest_item(editor->index, json_count(document, array));
    result_out->type = RESULT_NOTHING;
    if (!json_item(document, array, index, &item)) return true;
    uint64_t size = json_size(document, &item);
    uint8_t *at = work_take(json_work(document), size);
    if (at == NULL) return false;
    json_emit(document, &item, at, size);
    json_cut(document, array, index, 1);
    return give_text(bytes_of(at, size), result_out);
}

static void run_arrpop(struct call *call)
{
    struct editor editor = {pop_item, KINDS_ARRAY, .wrong_kind = "not an array", .index = -1};
    if (call->argc > 3 && !index_argument(call, call->argv[3], &editor.index)) return;
    reply_results(&editor, edit_matches(call, path_or_root(call, 2), &editor));
}

static bool trim_items(
    const struct editor *editor, struct json_node *array, struct result *result_out)
{
    struct collection *document = editor->selection.document;
    uint64_t count = json_count(document, array);
    uint64_t first = nearest_item(editor->index, count),
             end = nearest_item(editor->stop, count) + 1;
    if (count == 0 || editor->index >= (int64_t)count || first >= end) first = end = 0;
    if (end < count) json_cut(document, array, end, count - end);
    if (first > 0) json_cut(document, array, 0, first);
    return give_integer(end - first, result_out);
}

static void run_arrtrim(struct call *call)
{
    struct editor editor = {trim_items, KINDS_ARRAY, .wrong_kind = "not an array"};
    if (index_argument(call, call->argv[3], &editor.index) &&
        index_argument(call, call->argv[4], &editor.stop))
        reply_results(&editor, edit_matches(call, call->argv[2], &editor));
}

const struct command commands_json_write[] = {
    {"json.arrappend", -4, COMMAND_WRITE | COMMAND_MANY, ONE_KEY(READ_WRITE), run_insert,
        "key path value...", "8.0.0", BY_PATH, "Append values to JSON arrays", .variant = APPENDS,
        .kind = KIND_EDIT},
    {"json.arrinsert", -5, COMMAND_WRITE | COMMAND_MANY, ONE_KEY(READ_WRITE), run_insert,
        "key path index value...", "8.0.0", BY_PATH, "Insert values into JSON arrays",
        .kind = KIND_EDIT},
    {"json.arrpop", -2, COMMAND_WRITE | COMMAND_REMOVES, ONE_KEY(READ_DELETE), run_arrpop,
        "key [path [index]]", "8.0.0", BY_PATH, "Remove and return an item of JSON arrays",
        .kind = KIND_EDIT},
    {"json.arrtrim", 5, COMMAND_WRITE | COMMAND_REMOVES, ONE_KEY(READ_DELETE), run_arrtrim,
        "key path start stop", "8.0.0", BY_PATH, "Trim JSON arrays to a range of items",
        .kind = KIND_EDIT},
    {"json.clear", -2, COMMAND_WRITE | COMMAND_REMOVES, ONE_KEY(READ_WRITE), run_clear,
        "key [path]", "8.0.0", BY_PATH, "Empty JSON arrays and objects, and set numbers to 0",
        .kind = KIND_EDIT},
    {"json.del", -2, COMMAND_WRITE | COMMAND_REMOVES, ONE_KEY(READ_DELETE), run_del, "key [path]",
        "8.0.0", BY_PATH, "Delete values of a JSON document", .kind = KIND_EDIT},
    {"json.forget", -2, COMMAND_WRITE | COMMAND_REMOVES, ONE_KEY(READ_DELETE), run_del,
        "key [path]", "8.0.0", BY_PATH, "Delete values of a JSON document", .kind = KIND_EDIT},
    {"json.merge", -4, COMMAND_WRITE, ONE_KEY(READ_WRITE), run_merge, "key path value", "8.0.0",
        BY_SIZE, "Apply a merge patch to JSON values", .kind = KIND_EDIT},
    {"json.mset", -4, COMMAND_WRITE,
        SPECS(SPEC(KEY, READ_WRITE, .first = 1, .last = -1, .step = 3)), run_mset,
        "(key path value)...", "8.0.0", BY_SIZE, "Set values in several JSON documents atomically"},
    {"json.numincrby", 4, COMMAND_WRITE, ONE_KEY(READ_WRITE), run_calculate, "key path value",
        "8.0.0", BY_PATH, "Increment JSON numbers", .variant = ADD, .kind = KIND_EDIT},
    {"json.nummultby", 4, COMMAND_WRITE, ONE_KEY(READ_WRITE), run_calculate, "key path value",
        "8.0.0", BY_PATH, "Multiply JSON numbers", .variant = MULTIPLY, .kind = KIND_EDIT},
    {"json.numpowby", 4, COMMAND_WRITE, ONE_KEY(READ_WRITE), run_calculate, "key path value",
        "8.0.0", BY_PATH, "Raise JSON numbers to a power", .variant = RAISE, .kind = KIND_EDIT},
    {"json.set", -4, COMMAND_WRITE, ONE_KEY(READ_WRITE), run_set,
        "key path value [NX|XX] [FPHA (FP16|BF16|FP32|FP64)]", "8.0.0", BY_SIZE,
        "Set a JSON document, or values in it", .kind = KIND_EDIT},
    {"json.strappend", -3, COMMAND_WRITE, ONE_KEY(READ_WRITE), run_strappend, "key [path] value",
        "8.0.0", BY_SIZE, "Append to JSON strings", .kind = KIND_EDIT},
    {"json.toggle", 3, COMMAND_WRITE, ONE_KEY(READ_WRITE), run_toggle, "key path", "8.0.0", BY_PATH,
        "Toggle JSON booleans", .kind = KIND_EDIT},
    {.name = NULL},
};
