#ifndef MODULES_SEARCH_COMMAND_H
#define MODULES_SEARCH_COMMAND_H

#include "exec/call/call.h"
#include "modules/search/core/hit.h"
#include "modules/search/store.h"

/* What the FT commands share. Each is a function that gets a struct search_call, and either replies or ends the search
 * with an error. search_call_run() then replaces whatever it has replied. */

struct search_call {
    struct call *call;
    struct search search;
    struct bucket_store store;
    struct catalog catalog; /* empty in a bucket that is not gathered */
    size_t reply_at;
    uint64_t deadline_ns; /* of TIMEOUT; 0: none */
    bool has_timed_out, is_killed;
    bool has_replied; /* the search has ended, and the call has its error or its retry */
};

void search_call_run(struct call *call, void (*run)(struct search_call *running));
/* Returns the command's arguments from position `first` on. */
struct arguments search_call_arguments(struct search_call *running, uint32_t first);
/* Finds an index by its name or alias, and checks that the user may read all its keys. NULL: the search has ended, with
 * the error `absent` if there is none; for a NULL `absent` that error is "NAME: no such index". */
struct catalog_entry *search_call_find(
    struct search_call *running, struct bytes name, const char *absent);
/* Returns whether the user has this permission for all keys with the prefixes. */
bool search_call_may_use(
    const struct search_call *running, const struct name_list *prefixes, enum key_access access);
/* Like search_call_may_use(), but a refusal ends the search. */
bool search_call_demand(
    struct search_call *running, const struct name_list *prefixes, enum key_access access);
/* Opens an index that is complete, for a query. The timeout includes the wait for that; 0: none. NULL: the search has
 * ended, and perhaps the command runs again later. */
struct index *search_call_open(
    struct search_call *running, struct catalog_entry *entry, uint64_t timeout_ms);
/* The same for an index that the command does not query. */
struct index *search_call_complete(struct search_call *running, struct catalog_entry *entry);
/* Ends the search and takes its reply back. True: the caller replies with an error. False: it had ended already. */
bool search_call_end(struct search_call *running);
/* Ends the search, so that the command runs again when the upkeep of its bucket has made progress. */
void search_call_wait(struct search_call *running, const struct index *index);
/* Returns whether the reply has become too long, which ends the search. Call it after each result. */
bool search_call_overflows(struct search_call *running);

/* ---- replies ---- */

void answer_number(struct answer *answer, double number);
/* Writes a status, as Redis does for names, unless the name cannot be one. */
void answer_name(struct answer *answer, struct bytes name);
void answer_cell(struct answer *answer, const struct cell *cell);
/* The frame around the results of FT.SEARCH and FT.AGGREGATE in RESP 3. The array of results goes between the two. */
void answer_results_begin(struct answer *answer);
void answer_results_end(struct answer *answer, uint64_t total);

/* ---- the commands ---- */

enum { DROP_KEEPS_DOCUMENTS, DROP_DELETES_DOCUMENTS }; /* the variants of run_drop_index() */
enum { ALIAS_ADD, ALIAS_UPDATE, ALIAS_DELETE }; /* of run_alias() */

void run_create_index(struct call *call);
void run_alter_index(struct call *call);
void run_drop_index(struct call *call);
void run_alias(struct call *call);
void run_list_indexes(struct call *call);
void run_search(struct call *call);
void run_tagvals(struct call *call);
void run_info_index(struct call *call);
/* Also serves the row that FT.AGGREGATE has with WITHCURSOR, which may write. */
void run_aggregate(struct call *call);
void run_cursor_read(struct call *call);
void run_cursor_delete(struct call *call);

#endif
