#include <stdlib.h>

#include "base/hash.h"
#include "base/text.h"
#include "cli/migration/load.h"

/* Libraries of functions: those that an input has loaded, and those that a server lists. */

bool libraries_add(struct loader *loader, struct bytes text)
{
    struct bytes shebang, word, name = bytes_of("", 0);
    (void)text_cut(&text, '\n', &shebang);
    while (text_next_word(&shebang, " \t\r\"'=", &word))
        name = word; /* #!lua name=NAME */
    return key_set_add(&loader->libraries, 0, name);
}

/* The cluster refuses a payload that is damaged. */
static bool add_dumped(struct loader *loader, struct bytes payload)
{
    struct bytes rest, text;
    void *spare = NULL;
    if (rdb_open_libraries(payload, &rest) != OK) return true;
    struct work *work = work_begin(0, &spare);
    if (work == NULL) return cli_complain("out of memory");
    bool sound = true;
    while (sound && rest.size > 0 && rdb_read_library(work, &rest, &text) == OK)
        sound = libraries_add(loader, text);
    work_end(work, &spare);
    free(spare);
    return sound;
}

/* A flush in a file must not remove the libraries that the cluster had before. */
static void flush(struct loader *loader, struct commands *out)
{
    struct bytes function = bytes_of_text("FUNCTION");
    if (loader->follows) {
        commands_add(out, 0, 2, (struct bytes[]){function, bytes_of_text("FLUSH")});
    } else {
        LIST_EACH (&loader->libraries.all, struct key_entry, link, entry)
            commands_add(
                out, 0, 3, (struct bytes[]){function, bytes_of_text("DELETE"), entry->name});
    }
    key_set_clear(&loader->libraries);
}

/* The cluster may have a library already, from another master or from before the import. */
bool libraries_replay(struct loader *loader, const struct write *write, struct commands *out)
{
    const struct bytes *argv = write->argv, last = argv[write->argc - 1],
                       replace = bytes_of_text("REPLACE");
    if (argument_is(argv[1], "load")) {
        commands_add(out, 0, 4, (struct bytes[]){argv[0], argv[1], replace, last});
        return libraries_add(loader, last);
    }
    if (argument_is(argv[1], "restore")) {
        if (argument_is(last, "flush")) flush(loader, out);
        commands_add(out, 0, 4, (struct bytes[]){argv[0], argv[1], argv[2], replace});
        return add_dumped(loader, argv[2]);
    }
    if (argument_is(argv[1], "flush")) {
        flush(loader, out);
    } else {
        commands_add(out, 0, write->argc, argv);
        key_set_remove(&loader->libraries, key_set_find(&loader->libraries, 0, last));
    }
    return true;
}

bool libraries_parse(struct bytes reply, struct key_set *set)
{
    struct answer_piece head;
    (void)reply_take(&reply, &head);
    while (reply_take(&reply, &head)) {
        struct bytes name = bytes_of("", 0);
        uint64_t code = 0;
        for (int64_t i = 0; i < head.number && reply.size > 0; i += 2) {
            struct bytes label = reply_skip(&reply).text, value = reply_skip(&reply).text;
            if (bytes_is_word(label, "library_name")) name = value;
            if (bytes_is_word(label, "library_code")) code = hash64(0, value);
        }
        if (!key_set_add(set, code, name)) return false;
    }
    return true;
}

const struct key_entry *libraries_extra(const struct key_set *one, const struct key_set *other)
{
    LIST_EACH (&one->all, struct key_entry, link, entry) {
        if (key_set_find(other, entry->number, entry->name) == NULL) return entry;
    }
    return NULL;
}
