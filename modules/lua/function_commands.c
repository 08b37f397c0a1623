#include <stdlib.h>

#include "cluster/node/level.h"
#include "exec/call/collections.h"
#include "exec/call/refuse.h"
#include "modules/lua/eval.h"
#include "resp/glob.h"
#include "types/rdb/rdb.h"

/* FUNCTION: the libraries of the catalog (modules/lua/catalog.h). These commands run where that is led. */

/* False, here and below: an error is answered. */
static bool read_libraries(struct call *call, struct bytes *libraries_out)
{
    uint64_t version;
    enum err err = catalog_libraries(call->node, call->view, libraries_out, &version);
    if (err != OK) reply_unreadable(call, err);
    return err == OK;
}

static bool find_library(
    struct bytes libraries, struct bytes name, struct catalog_library *library_out)
{
    while (catalog_next_library(&libraries, library_out)) {
        if (bytes_equal(library_out->name, name)) return true;
    }
    return false;
}

/* ---- changing ---- */

static int by_name(const void *one, const void *other)
{
    return catalog_compare_names(*(const struct bytes *)one, *(const struct bytes *)other);
}

/* They are within the limits, and no two functions have one name. */
static bool fit_together(struct call *call, struct bytes libraries)
{
    struct catalog_library library;
    struct script_function function;
    size_t count = 0;
    for (struct bytes rest = libraries; catalog_next_library(&rest, &library);)
        count += library.function_count;
    if (count > CATALOG_FUNCTIONS_MAX || libraries.size > CATALOG_LIBRARY_BYTES) {
        return answer_error(&call->answer, ANSWER_TOO_LARGE,
            "all libraries together have up to %d functions and %d bytes",
            (int)CATALOG_FUNCTIONS_MAX, (int)CATALOG_LIBRARY_BYTES);
    }
    struct bytes *names = malloc((count + 1) * sizeof *names);
    if (names == NULL) {
        reply_no_memory(call);
        return false;
    }
    size_t found = 0, twice = 1;
    while (catalog_next_library(&libraries, &library)) {
        while (found < count && catalog_next_function(&library.functions, &function))
            names[found++] = function.name;
    }
    qsort(names, found, sizeof *names, by_name);
    while (twice < found && by_name(&names[twice - 1], &names[twice]) != 0)
        twice++;
    if (twice < found) reply_error(call, "Function %.*s already exists", QUOTED(names[twice]));
    free(names);
    return twice >= found;
}

/* `takes_back`: a function that there is goes, or becomes another. */
static bool store(struct call *call, const struct buffer *libraries, bool takes_back)
{
    struct bytes all = buffer_view(libraries);
    if (!call->replays && node_bucket_lock(call->node, NODE_ALL_BUCKETS) != NODE_UNLOCKED) {
        return answer_error(&call->answer, ANSWER_READ_ONLY,
            "functions cannot be changed during a migration from Redis; `duramen status` shows it");
    }
    if (libraries->failed) reply_no_memory(call);
    if (libraries->failed || !fit_together(call, all)) return false;
    enum err err = command_admit(call->node, call->command, all.size);
    if (err == OK && takes_back && !eval_revoke(call)) return false;
    if (err == OK) eval_outdate(call);
    if (err == OK && catalog_store_libraries(call->host, all)) return true;
    call_refuse_no_room(call, err);
    return false;
}

enum policy { POLICY_APPEND, POLICY_REPLACE, POLICY_FLUSH };

/* `quote` stands around the name of a library that is in the way. */
static bool merge(struct call *call, struct bytes added, enum policy policy, const char *quote)
{
    struct catalog_library old, other;
    struct bytes before;
    struct buffer all = {0};
    bool takes_back = false, sound = read_libraries(call, &before);
    size_t unchanged = 0;
    for (struct bytes rest = before; sound && catalog_next_library(&rest, &old);) {
        bool meets = find_library(added, old.name, &other);
        bool same = meets && bytes_equal(old.whole, other.whole);
        if (meets && policy == POLICY_APPEND) {
            reply_error(call, "Library %s%.*s%s already exists", quote, QUOTED(old.name), quote);
            sound = false;
        }
        if (!meets && policy != POLICY_FLUSH) codec_put_bytes(&all, old.whole);
        takes_back = takes_back || (!same && (meets || policy == POLICY_FLUSH));
        unchanged += same ? old.whole.size : 0;
    }
    codec_put_bytes(&all, added);
    /* programs load their libraries anew at each start */
    if (sound && (takes_back || unchanged != added.size)) sound = store(call, &all, takes_back);
    buffer_deinit(&all);
    return sound;
}

static bool compile(struct call *call, struct bytes text, uint64_t *spent_ns, struct buffer *added)
{
    struct catalog_library other;
    const struct script *library = eval_compile(
        call, SCRIPT_LIBRARY, text, call->scripts_ns != NULL ? call->scripts_ns : spent_ns);
    if (library == NULL) return false;
    if (find_library(buffer_view(added), library->name, &other))
        return reply_error(call, "Library '%.*s' already exists", QUOTED(library->name));
    catalog_put_library(added, library, text);
    if (added->failed) reply_no_memory(call);
    return !added->failed;
}

static void run_load(struct call *call)
{
    struct catalog_library library;
    struct buffer added = {0};
    uint64_t spent_ns = 0;
    for (uint32_t i = 2; i + 1 < call->argc; i++) {
        if (argument_is(call->argv[i], "replace")) continue;
        reply_error(call, "Unknown option given: %.*s", QUOTED(call->argv[i]));
        return;
    }
    if (compile(call, call->argv[call->argc - 1], &spent_ns, &added)) {
        struct bytes one = buffer_view(&added);
        if (merge(call, one, call->argc > 3 ? POLICY_REPLACE : POLICY_APPEND, "'") &&
            catalog_next_library(&one, &library))
            answer_bytes(&call->answer, library.name);
    }
    buffer_deinit(&added);
}

static void run_delete(struct call *call)
{
    struct catalog_library library;
    struct bytes before;
    struct buffer all = {0};
    if (!read_libraries(call, &before)) return;
    if (!find_library(before, call->argv[2], &library)) {
        reply_error(call, "Library not found");
        return;
    }
    size_t front = (size_t)(library.whole.at - before.at);
    codec_put_bytes(&all, bytes_of(before.at, front));
    codec_put_bytes(&all, bytes_skip(before, front + library.whole.size));
    if (store(call, &all, true)) reply_ok(call);
    buffer_deinit(&all);
}

/* It does not need what is there, which may be damaged. */
static void run_flush(struct call *call)
{
    struct bytes before = {0};
    uint64_t version;
    if (call->argc > 3) {
        reply_wrong_subcommand(call);
    } else if (call->argc == 3 && !argument_is(call->argv[2], "sync") &&
        !argument_is(call->argv[2], "async")) {
        reply_error(call, "FUNCTION FLUSH only supports SYNC|ASYNC option");
    } else if (node_level(call->node) < LEVEL_PROGRAMS ||
        (catalog_libraries(call->node, call->view, &before, &version) == OK && before.size == 0) ||
        store(call, &(struct buffer){0}, true)) {
        reply_ok(call);
    }
}

/* ---- payloads ---- */

static void run_dump(struct call *call)
{
    struct catalog_library library;
    struct bytes libraries;
    struct buffer payload = {0};
    if (!read_libraries(call, &libraries)) return;
    while (catalog_next_library(&libraries, &library))
        rdb_write_library(&payload, library.text);
    rdb_end_libraries(&payload);
    if (payload.failed) {
        reply_no_memory(call);
    } else {
        answer_bytes(&call->answer, buffer_view(&payload));
    }
    buffer_deinit(&payload);
}

static bool compile_payload(struct call *call, struct buffer *added)
{
    struct bytes rest, text;
    uint64_t spent_ns = 0;
    if (rdb_open_libraries(call->argv[2], &rest) != OK)
        return refuse(call, "DUMP payload version or checksum are wrong");
    struct work *work = call_work(call);
    for (uint32_t count = 0; work != NULL && rest.size > 0; count++) {
        enum err err = rdb_read_library(work, &rest, &text);
        if (err != OK) {
            return refuse(call,
                err == ERR_UNSUPPORTED ? "given type is not a function"
                                       : "Failed loading library payload");
        }
        if (!compile(call, text, &spent_ns, added)) return false;
        if (count >= CATALOG_FUNCTIONS_MAX || added->size > CATALOG_LIBRARY_BYTES)
            return fit_together(call, buffer_view(added));
    }
    return work != NULL;
}

static void run_restore(struct call *call)
{
    static const char *const words[] = {
        [POLICY_APPEND] = "append", [POLICY_REPLACE] = "replace", [POLICY_FLUSH] = "flush", NULL};
    struct buffer added = {0};
    int policy = call->argc == 4 ? argument_index(call->argv[3], words) : POLICY_APPEND;
    if (!subcommand_has_at_most(call, 4)) return;
    if (policy < 0) {
        reply_error(
            call, "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");
        return;
    }
    if (compile_payload(call, &added) && merge(call, buffer_view(&added), (enum policy)policy, ""))
        reply_ok(call);
    buffer_deinit(&added);
}

/* ---- looking ---- */

static void answer_function(struct call *call, const struct script_function *function)
{
    struct answer *answer = &call->answer;
    unsigned flags = function->flags & (SCRIPT_FLAG_LAST * 2 - 1);
    answer_map(answer, 3);
    reply_bytes_field(call, "name", function->name);
    answer_text(answer, "description");
    if (function->description.at != NULL) {
        answer_bytes(answer, function->description);
    } else {
        answer_null(answer);
    }
    answer_text(answer, "flags");
    answer_set(answer, (uint64_t)__builtin_popcount(flags));
    for (unsigned flag = 1; flag <= flags; flag *= 2) {
        if ((flags & flag) != 0) answer_status(answer, script_flag_name((enum script_flag)flag));
    }
}

static void answer_library(struct call *call, struct catalog_library *library, bool with_code)
{
    struct answer *answer = &call->answer;
    struct script_function function;
    answer_map(answer, with_code ? 4 : 3);
    reply_bytes_field(call, "library_name", library->name);
    reply_text_field(call, "engine", "LUA");
    answer_text(answer, "functions");
    answer_array(answer, library->function_count);
    while (catalog_next_function(&library->functions, &function))
        answer_function(call, &function);
    if (with_code) reply_bytes_field(call, "library_code", library->text);
}

static void run_list(struct call *call)
{
    struct catalog_library library;
    struct bytes libraries;
    const struct bytes *pattern = NULL;
    bool with_code = false;
    for (uint32_t i = 2; i < call->argc; i++) {
        if (!with_code && argument_is(call->argv[i], "withcode")) {
            with_code = true;
        } else if (pattern != NULL || !argument_is(call->argv[i], "libraryname")) {
            reply_error(call, "Unknown argument %.*s", QUOTED(call->argv[i]));
            return;
        } else if (++i < call->argc) {
            pattern = &call->argv[i];
        } else {
            reply_error(call, "library name argument was not given");
            return;
        }
    }
    if (!read_libraries(call, &libraries)) return;
    uint64_t count = 0, work = 0;
    size_t mark = answer_size(&call->answer), array = answer_array_begin(&call->answer);
    while (work <= GLOB_WORK_MAX && catalog_next_library(&libraries, &library)) {
        if (pattern != NULL && !glob_match(*pattern, library.name, true, &work)) continue;
        answer_library(call, &library, with_code);
        count++;
    }
    answer_array_end(&call->answer, array, count);
    if (work <= GLOB_WORK_MAX) return;
    answer_back(&call->answer, mark);
    reply_error(call, "the pattern takes too long to match");
}

static void run_stats(struct call *call)
{
    struct answer *answer = &call->answer;
    struct catalog_library library;
    struct bytes rest;
    int64_t libraries = 0, functions = 0;
    if (!read_libraries(call, &rest)) return;
    for (; catalog_next_library(&rest, &library); libraries++)
        functions += library.function_count;
    answer_map(answer, 2);
    answer_text(answer, "running_script");
    answer_null(answer);
    reply_map_field(call, "engines", 1);
    reply_map_field(call, "LUA", 2);
    reply_integer_field(call, "libraries_count", libraries);
    reply_integer_field(call, "functions_count", functions);
}

#define ALL "O(size of all libraries)"

const struct command commands_function[] = {
    {"function", -2, 0, NO_KEYS, NULL, "", "7.0.0", "Depends on subcommand",
        "Commands for functions"},
    {"function|delete", 3, COMMAND_WRITE | COMMAND_NAMES | COMMAND_REMOVES | COMMAND_CATALOG,
        NO_KEYS, run_delete, "library", "7.0.0", ALL, "Delete a library and its functions",
        .categories = "@write @slow @scripting", .hooks = &eval_hooks},
    {"function|dump", 2, COMMAND_READ | COMMAND_NAMES | COMMAND_CATALOG, NO_KEYS, run_dump, "",
        "7.0.0", ALL, "Dump all libraries into a serialized payload",
        .categories = "@slow @scripting", .hooks = &eval_hooks},
    {"function|flush", -2, COMMAND_WRITE | COMMAND_NAMES | COMMAND_REMOVES | COMMAND_CATALOG,
        NO_KEYS, run_flush, "[ASYNC|SYNC]", "7.0.0", ALL, "Delete all libraries and functions",
        .kind = KIND_FUNCTION_FLUSH, .categories = "@write @slow @scripting", .hooks = &eval_hooks},
    {"function|help", 2, COMMAND_LOADING, NO_KEYS, reply_help, "", "7.0.0", "O(1)",
        "Show helpful text about the different subcommands", .categories = "@slow @scripting"},
    {"function|kill", 2, 0, NO_KEYS, script_run_kill, "", "7.0.0", "O(1)",
        "End the running function, and undo its writes", .allow_busy = true,
        .categories = "@slow @scripting"},
    {"function|list", -2, COMMAND_READ | COMMAND_NAMES | COMMAND_CATALOG, NO_KEYS, run_list,
        "[LIBRARYNAME pattern] [WITHCODE]", "7.0.0", ALL, "List the libraries and their functions",
        .categories = "@slow @scripting", .hooks = &eval_hooks},
    {"function|load", -3, COMMAND_WRITE | COMMAND_NAMES | COMMAND_CATALOG, NO_KEYS, run_load,
        "[REPLACE] code", "7.0.0", ALL, "Create a library", .categories = "@write @slow @scripting",
        .hooks = &eval_hooks},
    {"function|restore", -3, COMMAND_WRITE | COMMAND_NAMES | COMMAND_CATALOG, NO_KEYS, run_restore,
        "dump [FLUSH|APPEND|REPLACE]", "7.0.0", ALL, "Restore the libraries of a payload",
        .categories = "@write @slow @scripting", .hooks = &eval_hooks},
    {"function|stats", 2, COMMAND_READ | COMMAND_NAMES | COMMAND_CATALOG, NO_KEYS, run_stats, "",
        "7.0.0", ALL, "Count the libraries and functions", .categories = "@slow @scripting",
        .hooks = &eval_hooks},
    {.name = NULL},
};
