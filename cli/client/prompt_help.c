#include "cli/client/prompt_help.h"

#include <ctype.h>
#include <stdlib.h>

#include "base/text.h"
#include "cli/client/prompt_show.h"
#include "exec/call/command.h"
#include "resp/reply.h"

enum { ENTRIES_MAX = 4096, NAME_SIZE = 64 };

struct catalog_entry {
    char name[NAME_SIZE]; /* "client|list" */
    char group[32];
    char summary[256];
};

static const struct catalog_entry own_entries[] = {{"clear", "prompt", "Clear the screen"},
    {"exit", "prompt", "Leave the prompt"},
    {"help", "prompt", "Explain a command, or list those of a @group"}};

static void add(struct catalog *catalog, const struct catalog_entry *entry)
{
    if (catalog->entries.count < ENTRIES_MAX && ARRAY_ROOM(&catalog->entries, 1))
        catalog->entries.at[catalog->entries.count++] = *entry;
}

static void copy_printable(char *target, size_t capacity, struct bytes text)
{
    size_t size = text.size < capacity ? text.size : capacity - 1;
    for (size_t i = 0; i < size; i++)
        target[i] = (char)(text.at[i] >= ' ' && text.at[i] <= '~' ? text.at[i] : '?');
    target[size] = '\0';
}

/* Of a map, which RESP 2 has as an array; 0 if it is none. */
static int64_t take_pairs(struct bytes *rest)
{
    struct answer_piece piece;
    if (!reply_take(rest, &piece)) return 0;
    return piece.type == ANSWER_MAP  ? piece.number
        : piece.type == ANSWER_ARRAY ? piece.number / 2
                                     : 0;
}

/* Empty, if the next value is no string. */
static struct bytes take_text(struct bytes *rest)
{
    struct bytes front = *rest;
    struct answer_piece piece;
    (void)show_skip(rest);
    if (rest->size == front.size)
        *rest = bytes_skip(front, front.size); /* nothing more can be read */
    return reply_take(&front, &piece) && piece.type == ANSWER_BYTES ? piece.text
                                                                    : bytes_of_text("");
}

static void take_docs(struct catalog *catalog, struct bytes *rest, bool top)
{
    for (int64_t commands = take_pairs(rest); commands > 0 && rest->size > 0; commands--) {
        struct catalog_entry entry = {0};
        copy_printable(entry.name, sizeof entry.name, take_text(rest));
        for (int64_t fields = take_pairs(rest); fields > 0 && rest->size > 0; fields--) {
            struct bytes field = take_text(rest);
            if (top && bytes_is_word(field, "subcommands")) {
                take_docs(catalog, rest, false);
                continue;
            }
            struct bytes text = take_text(rest);
            if (bytes_is_word(field, "summary"))
                copy_printable(entry.summary, sizeof entry.summary, text);
            if (bytes_is_word(field, "group"))
                copy_printable(entry.group, sizeof entry.group, text);
        }
        add(catalog, &entry);
    }
}

static void take_own_table(struct catalog *catalog)
{
    uint32_t count;
    const struct command *table = command_table(&count);
    for (uint32_t i = 0; i < count; i++) {
        struct catalog_entry entry;
        if (command_has(&table[i], COMMAND_VERSIONED)) continue;
        copy_printable(entry.name, sizeof entry.name, bytes_of_text(table[i].name));
        copy_printable(entry.group, sizeof entry.group, bytes_of_text(table[i].group));
        copy_printable(entry.summary, sizeof entry.summary, bytes_of_text(table[i].summary));
        add(catalog, &entry);
    }
}

static int by_name(const void *one, const void *other)
{
    return strcmp(
        ((const struct catalog_entry *)one)->name, ((const struct catalog_entry *)other)->name);
}

void catalog_fill(struct catalog *catalog, struct bytes docs)
{
    catalog->entries.count = 0;
    take_docs(catalog, &docs, true);
    if (catalog->entries.count == 0) take_own_table(catalog);
    for (size_t i = 0; i < sizeof own_entries / sizeof *own_entries; i++)
        add(catalog, &own_entries[i]);
    if (catalog->entries.count > 0)
        qsort(catalog->entries.at, catalog->entries.count, sizeof(struct catalog_entry), by_name);
}

void catalog_deinit(struct catalog *catalog)
{
    free(catalog->entries.at);
}

/* Words as the table names them: "CLIENT li" is "client|li". False: there is no room. */
static bool name_of(const struct bytes *words, size_t count, char name[NAME_SIZE])
{
    size_t size = 0;
    for (size_t i = 0; i < count; i++) {
        if (size + words[i].size + 2 > NAME_SIZE) return false;
        if (i > 0) name[size++] = '|';
        for (size_t k = 0; k < words[i].size; k++)
            name[size++] = (char)tolower(words[i].at[k]);
    }
    name[size] = '\0';
    return true;
}

static void put_name(struct buffer *out, const char *name, bool lower)
{
    for (; *name != '\0'; name++) {
        buffer_printf(out, "%c",
            *name == '|' ? ' '
                : lower  ? *name
                         : toupper((unsigned char)*name));
    }
}

static bool has_lower_case(struct bytes text)
{
    while (text.size > 0 && !islower(text.at[0]))
        text = bytes_skip(text, 1);
    return text.size > 0;
}

void catalog_complete(
    const struct catalog *catalog, struct bytes before, struct bytes word, struct buffer *out)
{
    struct bytes command = text_trim(before), first = text_before(command, " ");
    char start[NAME_SIZE];
    if (bytes_is_word(first, "help")) command = text_trim(bytes_skip(command, first.size));
    const struct bytes words[] = {command, word};
    if (!(command.size > 0 ? name_of(words, 2, start) : name_of(&word, 1, start))) return;
    bool lower = has_lower_case(word.size > 0 ? word : before);
    for (size_t i = 0; i < catalog->entries.count; i++) {
        const char *name = catalog->entries.at[i].name,
                   *own = name + (command.size > 0 ? command.size + 1 : 0);
        if (strncmp(name, start, strlen(start)) != 0 || strchr(own, '|') != NULL) continue;
        put_name(out, own, lower);
        buffer_printf(out, "\n");
    }
}

static void put_entry(struct buffer *out, const struct catalog_entry *entry)
{
    const struct command *command = command_find(bytes_of_text(entry->name));
    const char *syntax = command != NULL ? command->syntax : "";
    if (strcmp(entry->name, "help") == 0) syntax = "[command [subcommand]|@group]";
    put_name(out, entry->name, false);
    buffer_printf(out, "%s%s\n    %s\n", *syntax != '\0' ? " " : "", syntax, entry->summary);
}

static void put_overview(const struct catalog *catalog, struct buffer *out)
{
    enum { A_LINE = 6 };
    buffer_printf(out,
        "Type a command as in redis-cli: SET greeting \"hello, world\"\n"
        "Tab completes a command, the arrow keys and Ctrl-R bring back earlier ones.\n"
        "Ctrl-C ends a command that waits; Ctrl-D or quit leaves.\n"
        "`help COMMAND` explains a command, `help @GROUP` all of one of these groups:");
    for (size_t i = 0, shown = 0; i < catalog->entries.count; i++) {
        const char *group = catalog->entries.at[i].group;
        size_t first = 0;
        while (strcmp(catalog->entries.at[first].group, group) != 0)
            first++;
        if (first == i) buffer_printf(out, "%s @%s", shown++ % A_LINE == 0 ? "\n   " : "", group);
    }
    buffer_printf(out, "\n");
}

bool catalog_help(
    const struct catalog *catalog, const struct bytes *words, size_t count, struct buffer *out)
{
    char name[NAME_SIZE];
    if (count == 0) put_overview(catalog, out);
    if (count == 0 || !name_of(words, count, name)) return count == 0;
    size_t size = strlen(name);
    bool found = false;
    for (size_t i = 0; i < catalog->entries.count; i++) {
        const struct catalog_entry *entry = &catalog->entries.at[i];
        bool named = strncmp(entry->name, name, size) == 0 &&
            (entry->name[size] == '\0' || entry->name[size] == '|');
        if (!named && (name[0] != '@' || strcmp(entry->group, name + 1) != 0)) continue;
        put_entry(out, entry);
        found = true;
    }
    return found;
}
