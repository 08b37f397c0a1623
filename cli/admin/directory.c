#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "cli/common/operator.h"

/* `duramen directory`: who has the right to a key, who waits for it, and the tree by which requests travel. */

enum { EVENTS_SHOWN = 8 };

/* ---- the tree ---- */

struct tree {
    const json_t *view, *vertices;
    bool *printed; /* of the vertices */
    bool colours;
};

static void colour(const struct tree *tree, const char *code)
{
    if (tree->colours) printf("\033[%sm", code);
}

static void print_vertex(const struct tree *tree, const json_t *vertex, int depth)
{
    enum { WIDTH = 32, DEEPEST = 10 };
    bool owns = text_is(vertex, "role", "owner");
    json_int_t waiting = number_of(vertex, "waiting");
    char label[WIDTH + 1];
    int indent = 2 * (depth < DEEPEST ? depth : DEEPEST);
    snprintf(label, sizeof label, "%*s%s", indent, "", cell_of(vertex, "machine"));
    colour(tree, owns ? "32" : waiting > 0 ? "33" : "0");
    printf("%-*s %-6" JSON_INTEGER_FORMAT " ", WIDTH, label, number_of(vertex, "group"));
    if (!is_true(vertex, "answered"))
        fputs("does not answer", stdout);
    else if (is_true(vertex, "held"))
        printf("has it, %.1f s left", (double)number_of(tree->view, "ttl_ms") / 1000);
    else if (owns)
        fputs("has it, free", stdout);
    else if (waiting == 0)
        putchar('-');
    if (waiting > 0)
        printf("%s%" JSON_INTEGER_FORMAT " wait%s", owns ? "; " : "", waiting,
            waiting == 1 ? "s" : "");
    colour(tree, "0");
    putchar('\n');
}

/* A vertex and those whose links lead to it. While links turn they may lead in a circle: each is printed once. */
static void print_below(struct tree *tree, size_t place, int depth)
{
    size_t index;
    const json_t *each, *vertex = json_array_get(tree->vertices, place);
    tree->printed[place] = true;
    print_vertex(tree, vertex, depth);
    json_array_foreach(tree->vertices, index, each)
    {
        if (!tree->printed[index] && number_of(each, "link") == number_of(vertex, "group"))
            print_below(tree, index, depth + 1);
    }
}

static void print_tree(const json_t *view)
{
    struct tree tree = {.view = view,
        .vertices = json_object_get(view, "vertices"),
        .colours = isatty(STDOUT_FILENO) == 1};
    size_t index, count = json_array_size(tree.vertices);
    const json_t *vertex;
    if (count == 0) return;
    tree.printed = calloc(count, sizeof *tree.printed);
    if (tree.printed == NULL) return;
    printf("\n%-32s %-6s %s\n", "MACHINE", "RANGE", "RIGHT");
    json_array_foreach(tree.vertices, index, vertex)
    {
        if (number_of(vertex, "link") == number_of(vertex, "group")) print_below(&tree, index, 0);
    }
    for (index = 0; index < count; index++) {
        if (!tree.printed[index]) print_below(&tree, index, 0);
    }
    free(tree.printed);
}

/* ---- what has happened ---- */

struct event {
    const json_t *at;
    char kind; /* the first letter of its list */
};

static int by_time(const void *a, const void *b)
{
    json_int_t first = number_of(((const struct event *)a)->at, "at_ms");
    json_int_t second = number_of(((const struct event *)b)->at, "at_ms");
    return (first > second) - (first < second);
}

/* The machine that leads a range of the tree. */
static const char *machine_of(const json_t *view, const json_t *event, const char *name)
{
    JSON_EACH (json_object_get(view, "vertices"), vertex) {
        if (number_of(vertex, "group") == number_of(event, name)) return text_of(vertex, "machine");
    }
    return "-";
}

static void print_event(const json_t *view, const struct event *event)
{
    json_int_t at_ms = number_of(event->at, "at_ms");
    time_t seconds = (time_t)(at_ms / 1000);
    struct tm utc;
    char text[16] = "";
    if (gmtime_r(&seconds, &utc) != NULL) strftime(text, sizeof text, "%H:%M:%S", &utc);
    printf("%s.%03d  ", text, (int)(at_ms % 1000));
    if (event->kind == 'r')
        printf("%s asks: %s to %s\n", machine_of(view, event->at, "by"),
            machine_of(view, event->at, "from"), machine_of(view, event->at, "to"));
    else if (event->kind == 'o')
        printf("%s gets it, epoch %" JSON_INTEGER_FORMAT "\n", text_of(event->at, "machine"),
            number_of(event->at, "epoch"));
    else
        printf("it moves: %s to %s\n", machine_of(view, event->at, "from"),
            machine_of(view, event->at, "to"));
}

static void print_events(const json_t *view)
{
    const json_t *history = json_object_get(view, "history");
    static const char *const names[] = {"requests", "owners", "moves"};
    size_t count = 0, room = 0;
    for (int i = 0; i < 3; i++)
        room += json_array_size(json_object_get(history, names[i]));
    struct event *events = room == 0 ? NULL : calloc(room, sizeof *events);
    if (events == NULL) return;
    for (int i = 0; i < 3; i++) {
        JSON_EACH (json_object_get(history, names[i]), each)
            events[count++] = (struct event){each, names[i][0]};
    }
    qsort(events, count, sizeof *events, by_time);
    puts("\nLATELY (UTC)");
    for (size_t i = count > EVENTS_SHOWN ? count - EVENTS_SHOWN : 0; i < count; i++)
        print_event(view, &events[i]);
    free(events);
}

/* ---- all of it ---- */

static void print_names(const json_t *names, size_t max)
{
    size_t index;
    const json_t *name;
    json_array_foreach(names, index, name)
    {
        if (index == max) break;
        const char *text = json_string_value(name);
        printf("%s%s", index == 0 ? "" : ", ", text != NULL ? text : "-");
    }
}

/* The machines of those who wait, in their order. */
static void print_queue(const json_t *queue)
{
    enum { SHOWN = 6 };
    size_t count = json_array_size(queue);
    printf("waiting     %zu%s", count, count == 0 ? "" : ": ");
    print_names(queue, SHOWN);
    puts(count > SHOWN ? ", ..." : "");
}

static void print_directory(const json_t *view)
{
    const char *state = text_of(view, "state");
    bool held = strcmp(state, "held") == 0;
    printf("key         %s in %s\n", text_of(view, "key"), text_of(view, "bucket"));
    printf("protocol    %s, policy %s, tree %s\n", text_of(view, "protocol"),
        text_of(view, "policy"), text_of(view, "tree"));
    printf("right       %s", state);
    if (!text_is(view, "owner", "-"))
        printf("%s%s", held ? " by a client of " : " at ", text_of(view, "owner"));
    if (held)
        printf(", epoch %" JSON_INTEGER_FORMAT ", %.1f s left", number_of(view, "epoch"),
            (double)number_of(view, "ttl_ms") / 1000);
    putchar('\n');
    print_queue(json_object_get(view, "queue"));
    const json_t *missing = json_object_get(view, "missing");
    if (json_array_size(missing) > 0) {
        printf("missing     ");
        print_names(missing, json_array_size(missing));
        puts(": without them the holder of the lease is unknown");
    }
    printf("repairs     %" JSON_INTEGER_FORMAT "%s\n", number_of(view, "repairs"),
        is_true(view, "repairing") ? ", and one is under way" : "");
    print_tree(view);
    print_events(view);
}

static int run_directory(const struct command_line *line)
{
    char path[16 + BUCKET_ROOM + KEY_ROOM] = "/directory/";
    int code = operator_directory_path(line->values, "/", line->words[0], path, sizeof path);
    return code != CLI_DONE ? code : operator_show(line->values, path, print_directory);
}

static const struct option_spec options[] = {NODE_OPTIONS, BUCKET_OPTION, {0}};

const struct subcommand cli_directory = {"directory",
    "show which node holds the lease on a key, and which wait", run_directory, OPERATOR(options),
    "KEY", 1, 1, .missing = "the key is missing; write directory KEY",
    .doc = "Shows which node holds the lease on a key of a directory bucket, which nodes wait for "
           "it, and the tree along which lease requests travel: each node is shown below the one "
           "that it forwards requests to."};
