#ifndef CLI_MIGRATION_KEY_SET_H
#define CLI_MIGRATION_KEY_SET_H

#include "base/bytes.h"
#include "base/table.h"

/* A set of names, each with a number: keys with their database, or libraries with a hash of their code. */

struct key_entry {
    struct table_link by_name;
    struct list_link link;
    uint64_t number; /* the owner may change it */
    struct bytes name;
};

/* Zero-initialised is empty. It must not move. */
struct key_set {
    struct table table;
    struct list all;
};

/* NULL: not found. */
struct key_entry *key_set_find(const struct key_set *set, uint64_t number, struct bytes name);
/* Adds a copy of the name, unless it is present. False: out of memory, and an error was printed. */
bool key_set_add(struct key_set *set, uint64_t number, struct bytes name);
/* `entry` may be NULL. */
void key_set_remove(struct key_set *set, struct key_entry *entry);
void key_set_clear(struct key_set *set);

#endif
