#include "commands/families.h"
#include "commands/json.h"
#include "exec/call/mode.h"
#include "exec/call/refuse.h"

/* The JSON commands that read. A JSONPath gives an array with a reply for each match, and a legacy path the reply for
 * its first match. */

/* ---- text ---- */

#define TEXT_MAX UINT32_MAX /* a long INDENT could overflow any size */

struct style {
    struct bytes indent, newline, space;
};

/* A path of JSON.GET, or a key of JSON.MGET. */
struct shown {
    struct selection selection;
    struct bytes name; /* quoted, if there are several paths */
    uint64_t *sizes; /* of the matches; NULL: the key is of another type */
};

/* A text is printed twice: first to measure it, and then into the reply. */
struct printer {
    struct call *call;
    const struct style *style; /* NULL: canonical text */
    uint8_t *at; /* NULL: it measures */
    uint64_t size, capacity;
    uint32_t depth;
};

static void print(struct printer *printer, struct bytes text)
{
    /* if the work ends midway, the second text may differ from the first */
    if (printer->at != NULL && printer->size + text.size <= printer->capacity)
        (void)bytes_put(printer->at + printer->size, text);
    printer->size += text.size;
}

static void print_line_end(struct printer *printer)
{
    if (printer->style == NULL) return;
    print(printer, printer->style->newline);
    for (uint32_t i = 0; i < printer->depth && printer->style->indent.size > 0; i++)
        print(printer, printer->style->indent);
}

/* Prints a comma, a colon or a bracket of a container that is not empty, with its white space. */
static void print_sign(struct printer *printer, uint8_t sign)
{
    bool closes = sign == ']' || sign == '}';
    if (sign == '[' || sign == '{') printer->depth++;
    if (closes) {
        printer->depth--;
        print_line_end(printer);
    }
    print(printer, bytes_of(&sign, 1));
    if (sign == ':' && printer->style != NULL) print(printer, printer->style->space);
    if (sign != ':' && !closes) print_line_end(printer);
}

static void print_styled(struct printer *printer, struct bytes text)
{
    while (text.size > 0 && printer->size <= TEXT_MAX && work_spend(call_work(printer->call), 1)) {
        uint8_t first = text.at[0];
        bool opens = first == '[' || first == '{';
        if (opens && text.size > 1 && (text.at[1] == ']' || text.at[1] == '}')) {
            print(printer, bytes_take(&text, 2));
        } else if (opens || strchr("]},:", first) != NULL) {
            print_sign(printer, *bytes_take(&text, 1).at);
        } else {
            print(printer, bytes_take(&text, json_text_size(text)));
        }
    }
}

static void print_match(struct printer *printer, const struct shown *shown, size_t index)
{
    struct collection *document = shown->selection.document;
    struct json_node *node = shown->selection.matches.at[index];
    if (printer->style != NULL) {
        print_styled(printer, json_text(document, node));
        return;
    }
    if (printer->at == NULL) {
        shown->sizes[index] = json_size(document, node);
    } else {
        json_emit(document, node, printer->at + printer->size, shown->sizes[index]);
    }
    printer->size += shown->sizes[index];
}

static void print_matches(struct printer *printer, const struct shown *shown)
{
    size_t count = shown->selection.matches.count;
    if (count == 0) print(printer, bytes_of_text("[]"));
    for (size_t i = 0; i < count; i++) {
        if (!shown->selection.is_legacy) print_sign(printer, i == 0 ? '[' : ',');
        print_match(printer, shown, i);
    }
    if (count > 0 && !shown->selection.is_legacy) print_sign(printer, ']');
}

static void print_all(struct printer *printer, const struct shown *shown, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (shown->name.size > 0) {
            print_sign(printer, i == 0 ? '{' : ',');
            print(printer, shown[i].name);
            print_sign(printer, ':');
        }
        print_matches(printer, &shown[i]);
    }
    if (shown->name.size > 0) print_sign(printer, '}');
}

/* Adds a bulk string to the reply that begins at `mark`. False: that is replaced by an error. */
static bool reply_text(struct call *call, size_t mark, const struct style *style,
    const struct shown *shown, uint32_t count)
{
    struct buffer *out = call->answer.out;
    struct printer printer = {.call = call, .style = style};
    print_all(&printer, shown, count);
    uint64_t size = printer.size;
    if (call_has_failed(call)) return false;
    if (call_would_be_too_long(call, answer_size(&call->answer) - mark + size) || size > TEXT_MAX) {
        call_refuse_long(call, mark);
        return false;
    }
    resp_aggregate(out, '$', size);
    printer = (struct printer){
        .call = call, .style = style, .at = buffer_reserve(out, size + 2), .capacity = size + 2};
    if (printer.at == NULL) {
        answer_back(&call->answer, mark);
        reply_no_memory(call);
        return false;
    }
    print_all(&printer, shown, count);
    print(&printer, bytes_of_text("\r\n"));
    buffer_wrote(out, size + 2);
    return !call_has_failed(call);
}

static bool find_shown(struct call *call, struct shown *shown)
{
    struct selection *selection = &shown->selection;
    if (!selection_find(call, selection, selection->is_legacy ? 1 : SIZE_MAX)) return false;
    shown->sizes = work_take(call_work(call), (selection->matches.count + 1) * sizeof(uint64_t));
    return shown->sizes != NULL;
}

/* Separates JSON.GET's options from its paths, of which there is at least one. Returns their number; 0: an error. */
static uint32_t parse_get(struct call *call, struct style *style, struct bytes *paths_out)
{
    static const char *const options[] = {"indent", "newline", "space", "noescape", NULL};
    struct bytes *const values[] = {&style->indent, &style->newline, &style->space, NULL};
    uint32_t count = 0;
    for (uint32_t i = 2; i < call->argc; i++) {
        int option = argument_index(call->argv[i], options);
        if (option < 0) {
            paths_out[count++] = call->argv[i];
        } else if (values[option] != NULL && ++i == call->argc) {
            reply_wrong_arity(call);
            return 0;
        } else if (values[option] != NULL) {
            *values[option] = call->argv[i];
        }
    }
    if (count == 0) paths_out[count++] = bytes_of_text(".");
    return count;
}

static void reply_paths(struct call *call, struct collection *document)
{
    struct style style = {0};
    struct bytes paths[COMMAND_OPTIONS_MAX];
    uint32_t given = document == NULL ? 0 : parse_get(call, &style, paths), count = 0;
    if (given == 0) return;
    if (!collection_exists(document)) {
        answer_null(&call->answer);
        return;
    }
    bool is_legacy = true;
    for (uint32_t i = 0; i < given; i++)
        is_legacy = is_legacy && json_path_is_legacy(paths[i]);
    struct shown *all = work_take(json_work(document), given * sizeof *all);
    if (all == NULL) return;
    for (uint32_t i = 0; i < given; i++) {
        uint32_t first = 0;
        while (!bytes_equal(paths[first], paths[i]))
            first++;
        if (first < i) continue;
        struct shown *shown = &all[count++];
        if (!path_argument(call, paths[i], &shown->selection)) return;
        shown->selection.document = document;
        shown->selection.is_legacy = is_legacy;
        shown->name = given > 1 ? json_quote(json_work(document), paths[i]) : bytes_of(NULL, 0);
        if (!find_shown(call, shown)) return;
        if (is_legacy && shown->selection.matches.count == 0) {
            refuse(call, NO_PATH_TEXT);
            return;
        }
    }
    bool is_styled = style.indent.size + style.newline.size + style.space.size > 0;
    (void)reply_text(call, answer_size(&call->answer), is_styled ? &style : NULL, all, count);
}

/* A small document's value is its text, so a read of all of it need not open it. */
static void run_get(struct call *call)
{
    struct bytes path = path_or_root(call, 2);
    struct value value;
    bool is_listed = bytes_equal(path, bytes_of_text("$"));
    if (call->argc > 3 || !(is_listed || bytes_equal(path, bytes_of_text("."))) ||
        !call_has(call, MODE_COLLECTIONS)) {
        reply_paths(call, document_open(call, call->argv[1]));
        return;
    }
    enum err found = call_get_any(call, call->argv[1], &value);
    if (found == ERR_NOT_FOUND) answer_null(&call->answer);
    if (found != OK) return;
    if (value_type(value.flags) != TYPE_JSON) {
        reply_not_document(call);
    } else if ((value.flags & VALUE_LARGE) != 0) {
        reply_paths(call, call_open_value(call, call->argv[1], &value));
    } else if (!is_listed) {
        answer_bytes(&call->answer, value.bytes);
    } else {
        resp_aggregate(call->answer.out, '$', value.bytes.size + 2);
        answer_again(&call->answer, bytes_of_text("["));
        answer_again(&call->answer, value.bytes);
        answer_again(&call->answer, bytes_of_text("]\r\n"));
    }
}

static void run_mget(struct call *call)
{
    struct selection path;
    size_t mark = answer_size(&call->answer);
    uint32_t count = call->argc - 2;
    if (!path_argument(call, call->argv[call->argc - 1], &path)) return;
    struct shown *all = work_take(call_work(call), count * sizeof *all);
    if (all == NULL) return;
    for (uint32_t i = 0; i < count; i++) {
        all[i] = (struct shown){.selection = path};
        all[i].selection.document = call_open(call, call->argv[1 + i], TYPE_JSON);
        if (call->answer.error == ANSWER_WRONG_TYPE) {
            answer_back(&call->answer, mark);
        } else if (all[i].selection.document == NULL || !find_shown(call, &all[i])) {
            return;
        }
    }
    answer_array(&call->answer, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct selection *selection = &all[i].selection;
        if (all[i].sizes == NULL || !collection_exists(selection->document) ||
            (selection->is_legacy && selection->matches.count == 0)) {
            answer_null(&call->answer);
        } else if (!reply_text(call, mark, NULL, &all[i], 1)) {
            return;
        }
    }
}

/* ---- a reply for each match ---- */

struct reader {
    struct call *call;
    void (*reply)(const struct reader *reader, struct json_node *node);
    uint32_t kinds; /* that reply() takes */
    const char *no_key; /* the error for a JSONPath; NULL: null, as for a legacy path */
    /* For a legacy path: */
    bool may_miss; /* no match gives null, not an error */
    const char *expected; /* names the kinds in the error for another one */
    const char *wrong_kind; /* or is the whole error */

    struct selection selection;
    size_t mark; /* of the reply */
    struct bytes wanted; /* by JSON.ARRINDEX, from `start` to before `stop` */
    int64_t start, stop;
};

/* Selects by the key at `key_at`, and the path behind it. */
static bool begin_reading(struct call *call, uint32_t key_at, struct reader *reader)
{
    struct selection *selection = &reader->selection;
    struct collection *document = document_open(call, call->argv[key_at]);
    if (document == NULL || !path_argument(call, path_or_root(call, key_at + 1), selection))
        return false;
    reader->call = call;
    reader->mark = answer_size(&call->answer);
    selection->document = document;
    return selection_find(call, selection, selection->is_legacy ? 1 : SIZE_MAX);
}

static bool reader_goes_on(const struct reader *reader)
{
    return !call_too_long(reader->call, reader->mark) && work_spend(call_work(reader->call), 1);
}

static void reply_legacy(const struct reader *reader)
{
    const struct json_matches *matches = &reader->selection.matches;
    if (matches->count == 0 && reader->may_miss) {
        answer_null(&reader->call->answer);
    } else if (matches->count == 0) {
        refuse(reader->call, NO_PATH_TEXT);
    } else if (selection_has(&reader->selection, matches->at[0], reader->kinds)) {
        reader->reply(reader, matches->at[0]);
    } else if (reader->expected != NULL) {
        reply_wrong_kind(reader->call, reader->expected);
    } else {
        refuse(reader->call, reader->wrong_kind);
    }
}

static void reply_matches(const struct reader *reader)
{
    const struct selection *selection = &reader->selection;
    struct answer *answer = &reader->call->answer;
    if (!collection_exists(selection->document)) {
        if (selection->is_legacy || reader->no_key == NULL) {
            answer_null(answer);
        } else {
            refuse(reader->call, reader->no_key);
        }
        return;
    }
    if (selection->is_legacy) {
        reply_legacy(reader);
        return;
    }
    answer_array(answer, selection->matches.count);
    for (size_t i = 0; i < selection->matches.count && reader_goes_on(reader); i++) {
        if (selection_has(selection, selection->matches.at[i], reader->kinds)) {
            reader->reply(reader, selection->matches.at[i]);
        } else {
            answer_null(answer);
        }
    }
}

static void read_matches(struct call *call, struct reader reader)
{
    if (begin_reading(call, 1, &reader)) reply_matches(&reader);
}

static void reply_count(const struct reader *reader, struct json_node *node)
{
    answer_integer(&reader->call->answer, (int64_t)json_count(reader->selection.document, node));
}

static void run_arrlen(struct call *call)
{
    read_matches(call,
        (struct reader){.reply = reply_count,
            .kinds = KINDS_ARRAY,
            .no_key = NO_KEY_TEXT,
            .wrong_kind = NO_PATH_TEXT " or not an array"});
}

static void run_objlen(struct call *call)
{
    read_matches(call,
        (struct reader){.reply = reply_count,
            .kinds = KINDS_OBJECT,
            .no_key = NO_PATH_TEXT " or not an object",
            .may_miss = true,
            .expected = "object"});
}

static struct bytes unquoted(const struct reader *reader, struct bytes quoted)
{
    return json_unquote(call_work(reader->call), quoted);
}

static void reply_string_size(const struct reader *reader, struct json_node *node)
{
    struct bytes string = unquoted(reader, json_text(reader->selection.document, node));
    answer_integer(&reader->call->answer, (int64_t)string.size);
}

static void run_strlen(struct call *call)
{
    read_matches(call,
        (struct reader){.reply = reply_string_size,
            .kinds = KINDS_STRING,
            .no_key = NO_KEY_TEXT,
            .expected = "string"});
}

static void reply_names(const struct reader *reader, struct json_node *node)
{
    struct collection *document = reader->selection.document;
    struct json_node member;
    answer_array(&reader->call->answer, json_count(document, node));
    struct json_walk walk = json_walk(document, node, 0);
    while (reader_goes_on(reader) && json_next(document, &walk, &member))
        answer_bytes(&reader->call->answer, unquoted(reader, member.name));
}

static void run_objkeys(struct call *call)
{
    read_matches(call,
        (struct reader){.reply = reply_names,
            .kinds = KINDS_OBJECT,
            .no_key = NO_KEY_TEXT,
            .may_miss = true,
            .wrong_kind = NO_PATH_TEXT " or not an object"});
}

static void reply_tree(const struct reader *reader, struct json_node *node)
{
    struct collection *document = reader->selection.document;
    struct answer *answer = &reader->call->answer;
    enum json_kind kind = json_kind(document, node);
    if (kind == JSON_IS_NULL) {
        answer_null(answer);
    } else if (kind == JSON_IS_BOOLEAN) {
        bool is_true = bytes_equal(json_text(document, node), bytes_of_text("true"));
        answer_status(answer, is_true ? "true" : "false");
    } else if (kind == JSON_IS_STRING) {
        answer_bytes(answer, unquoted(reader, json_text(document, node)));
    } else if (kind == JSON_IS_INTEGER || kind == JSON_IS_FLOAT) {
        reply_json_number(reader->call, json_text(document, node));
    } else {
        struct json_node child;
        bool is_object = kind == JSON_IS_OBJECT;
        answer_array(answer, 1 + json_count(document, node) * (is_object ? 2 : 1));
        answer_status(answer, is_object ? "{" : "[");
        struct json_walk walk = json_walk(document, node, 0);
        while (reader_goes_on(reader) && json_next(document, &walk, &child)) {
            if (is_object) answer_bytes(answer, unquoted(reader, child.name));
            reply_tree(reader, &child);
        }
    }
}

static void run_resp(struct call *call)
{
    read_matches(call, (struct reader){.reply = reply_tree, .kinds = KINDS_ALL});
}

static void reply_kind(const struct reader *reader, struct json_node *node)
{
    static const char *const names[] = {[JSON_IS_NULL] = "null",
        [JSON_IS_BOOLEAN] = "boolean",
        [JSON_IS_INTEGER] = "integer",
        [JSON_IS_FLOAT] = "number",
        [JSON_IS_STRING] = "string",
        [JSON_IS_ARRAY] = "array",
        [JSON_IS_OBJECT] = "object"};
    answer_text(&reader->call->answer, names[json_kind(reader->selection.document, node)]);
}

static void run_type(struct call *call)
{
    struct reader reader = {.reply = reply_kind, .kinds = KINDS_ALL, .may_miss = true};
    if (!begin_reading(call, 1, &reader)) return;
    if (call->answer.format->version >= 3) answer_array(&call->answer, 1);
    reply_matches(&reader);
}

static void reply_size(const struct reader *reader, struct json_node *node)
{
    answer_integer(&reader->call->answer, (int64_t)json_size(reader->selection.document, node));
}

static void run_memory(struct call *call)
{
    struct reader reader = {.reply = reply_size, .kinds = KINDS_ALL};
    if (!begin_reading(call, 2, &reader)) return;
    if (collection_exists(reader.selection.document)) {
        reply_matches(&reader);
    } else if (reader.selection.is_legacy) {
        answer_integer(&call->answer, 0);
    } else {
        answer_array(&call->answer, 0);
    }
}

static void reply_index(const struct reader *reader, struct json_node *array)
{
    struct collection *document = reader->selection.document;
    struct json_node item;
    uint64_t count = json_count(document, array), first = nearest_item(reader->start, count);
    int64_t stop = reader->stop > 0 ? reader->stop : (int64_t)count + reader->stop, found = -1;
    enum json_kind kind = json_text_kind(reader->wanted);
    struct json_walk walk = json_walk(document, array, first);
    for (int64_t i = (int64_t)first; found < 0 && i < stop && json_next(document, &walk, &item);
        i++) {
        if (json_kind(document, &item) == kind &&
            json_text_equal(json_work(document), json_text(document, &item), reader->wanted, false))
            found = i;
    }
    answer_integer(&reader->call->answer, found);
}

static void run_arrindex(struct call *call)
{
    struct reader reader = {.reply = reply_index, .kinds = KINDS_ARRAY, .expected = "array"};
    struct json_parsed wanted;
    if (call->argc > 6) {
        reply_wrong_arity(call);
        return;
    }
    if (!value_argument(call, call->argv[3], &wanted) ||
        (call->argc > 4 && !index_argument(call, call->argv[4], &reader.start)) ||
        (call->argc > 5 && !index_argument(call, call->argv[5], &reader.stop)) ||
        !begin_reading(call, 1, &reader))
        return;
    reader.wanted = wanted.text;
    if (collection_exists(reader.selection.document)) {
        reply_matches(&reader);
    } else {
        refuse(call, NO_PATH_TEXT);
    }
}

const struct command commands_json_read[] = {
    {"json.arrindex", -4, COMMAND_READ, ONE_KEY(READ), run_arrindex,
        "key path value [start [stop]]", "8.0.0", BY_SIZE,
        "Find the first occurrence of a value in JSON arrays"},
    {"json.arrlen", -2, COMMAND_READ, ONE_KEY(READ), run_arrlen, "key [path]", "8.0.0", BY_PATH,
        "Get the lengths of JSON arrays"},
    {CONTAINER_ROW("json.debug", "8.0.0", "Commands that inspect JSON documents")},
    {HELP_ROW("json.debug|help", "8.0.0")},
    {"json.debug|memory", -3, COMMAND_READ, SPECS(KEY_AT(2, READ)), run_memory, "key [path]",
        "8.0.0", BY_SIZE, "Get the sizes of JSON values in bytes"},
    {"json.get", -2, COMMAND_READ, ONE_KEY(READ), run_get,
        "key [INDENT indent] [NEWLINE newline] [SPACE space] [NOESCAPE] [path]...", "8.0.0",
        BY_SIZE, "Get values of a JSON document as text"},
    {"json.mget", -3, COMMAND_READ | COMMAND_SPREADS, SPECS(KEY_RANGE(1, -2, READ)), run_mget,
        "key... path", "8.0.0", BY_SIZE, "Get values of several JSON documents as text"},
    {"json.objkeys", -2, COMMAND_READ, ONE_KEY(READ), run_objkeys, "key [path]", "8.0.0", BY_SIZE,
        "Get the names of the members of JSON objects"},
    {"json.objlen", -2, COMMAND_READ, ONE_KEY(READ), run_objlen, "key [path]", "8.0.0", BY_PATH,
        "Get the numbers of members of JSON objects"},
    {"json.resp", -2, COMMAND_READ, ONE_KEY(READ), run_resp, "key [path]", "8.0.0", BY_SIZE,
        "Get values of a JSON document as nested arrays"},
    {"json.strlen", -2, COMMAND_READ, ONE_KEY(READ), run_strlen, "key [path]", "8.0.0", BY_PATH,
        "Get the lengths of JSON strings in bytes"},
    {"json.type", -2, COMMAND_READ, ONE_KEY(READ), run_type, "key [path]", "8.0.0", BY_PATH,
        "Get the types of JSON values"},
    {.name = NULL},
};
