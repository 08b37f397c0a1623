#ifndef MODULES_LUA_CATALOG_COPY_H
#define MODULES_LUA_CATALOG_COPY_H

#include "exec/call/plan.h"
#include "modules/lua/catalog.h"

/* What a node knows of the catalog (modules/lua/catalog.h), in memory: all libraries, and the scripts that it has used.
 *
 * A command that has come at some time may go by what was true at any time since. So it finds a script or a function
 * here under a lease that lasted until then, and misses one only by the answer to a question that was asked since.
 * Leases are renewed while they are used, so a node that is busy with scripts does not wait for any.
 *
 * A SHA-1 always means the same text. So a script that is known here runs also when the catalog cannot be reached,
 * although it may have been flushed. A function does not. */

struct catalog_copy;

/* answered() is called after each reply: whoever waits asks the copy again. NULL: no memory. */
struct catalog_copy *copy_new(
    struct op_host *host, struct catalog_leases *leases, void (*answered)(struct op_host *host));
/* Cancels its RPCs. */
void copy_free(struct catalog_copy *copy);

/* A command's need of the copy. */
struct copy_need {
    uint64_t now_ns, since_ns; /* by op_clock_ns(); when the command has come */
};
#define COPY_PATIENCE_NS UINT64_C(500000000)

/* These three return PLAN_PASS if copy_script() and copy_function() are up to date for the command; PLAN_WAIT until a
 * reply arrives, or until COPY_PATIENCE_NS after `since_ns`; or a refusal, whose text lasts until the copy changes. */
struct plan copy_need_script(
    struct catalog_copy *copy, const struct sha *sha, struct copy_need need);
struct plan copy_need_function(struct catalog_copy *copy, struct bytes name, struct copy_need need);
/* Adds a script to the catalog, outside a transaction. One that is not `loaded` never fails: PLAN_PASS also means that
 * it is known only here. */
struct plan copy_add(struct catalog_copy *copy, const struct sha *sha, struct bytes text,
    bool loaded, struct copy_need need);

/* The text, which lasts until the copy is next asked or told anything. False: there is no such script. */
bool copy_script(struct catalog_copy *copy, const struct sha *sha, struct bytes *text_out);
struct copy_function {
    struct bytes name, text; /* the latter of its library, as is */
    struct sha sha;
    unsigned flags;
};
/* Likewise; NULL: there is no such function. */
const struct copy_function *copy_function(const struct catalog_copy *copy, struct bytes name);

/* The open transaction changes the catalog. Whether it commits or not, the copy is good for nothing until it asks. */
void copy_outdate(struct catalog_copy *copy);
/* While it is so, commands in a transaction of CATALOG_RANGE must not ask. They read scripts from the catalog itself,
 * and have the libraries of the pending view read for copy_function(). */
bool copy_is_outdated(const struct catalog_copy *copy);
enum err copy_read_libraries(struct catalog_copy *copy) MUST_CHECK;
void copy_forget_scripts(struct catalog_copy *copy);

struct copy_figures {
    uint64_t scripts, script_bytes, libraries, functions;
    uint64_t library_version;
    uint64_t questions; /* to other nodes, or this one's own range */
};
const struct copy_figures *copy_figures(const struct catalog_copy *copy);

#endif
