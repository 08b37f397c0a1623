#include <stdio.h>

#include "cli/common/operator.h"

/* `duramen route`: where a key is, and which way its requests take. */

/* Prints the names in a list, and ends the line. */
static void print_names(const json_t *names, const char *separator)
{
    for (size_t i = 0; i < json_array_size(names); i++)
        printf("%s%s", i == 0 ? "" : separator, json_string_value(json_array_get(names, i)));
    putchar('\n');
}

static void print_way(const char *title, const json_t *route, const char *hops, const char *path)
{
    const json_t *count = json_object_get(route, hops);
    printf("%-11s ", title);
    if (json_is_integer(count))
        printf("%" JSON_INTEGER_FORMAT " hop%s: ", json_integer_value(count),
            json_integer_value(count) == 1 ? "" : "s");
    else
        printf("incomplete: ");
    print_names(json_object_get(route, path), " > ");
}

static void print_route(const json_t *route)
{
    printf("identifier  %s\nslot        %" JSON_INTEGER_FORMAT "\nrange       %" JSON_INTEGER_FORMAT
           "\nleader      %s\nreplicas    ",
        text_of(route, "identifier"), number_of(route, "slot"), number_of(route, "range"),
        text_of(route, "leader"));
    print_names(json_object_get(route, "replicas"), ", ");
    printf("routing     %s\n", text_of(route, "routing"));
    print_way("by map", route, "map_hops", "map_path");
    print_way("by chord", route, "chord_hops", "chord_path");
}

static int run_route(const struct command_line *line)
{
    char path[7 + KEY_ROOM + 1] = "/route/";
    struct bytes key = bytes_of_text(line->words[0]);
    if (key.size > KEY_SIZE_MAX || !client_path_add(path, sizeof path, key))
        subcommand_refuse(
            line, "the key is over the limit of %d bytes; use a shorter one", KEY_SIZE_MAX);
    return operator_show(line->values, path, print_route);
}

const struct subcommand cli_route = {"route", "show where a key is, and how its requests get there",
    run_route, OPERATOR(operator_options), "KEY", 1, 1,
    .missing = "the key is missing; write route KEY",
    .doc = "Shows where a key is and which path its requests take from a node: by the map of all "
           "leaders, and hop by hop on the Chord ring (serve --routing)."};
