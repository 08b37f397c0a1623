#ifndef MODULES_LUA_CATALOG_COPY_H
#define MODULES_LUA_CATALOG_COPY_H

#include "exec/call/plan.h"
#include "modules/lua/catalog.h"

/* A node's in-memory cache of the catalog (modules/lua/catalog.h): all libraries, and the scripts that it has used.
 *
 * A command may use any state that was current at some time since its arrival. So a cache hit needs a lease that lasted
 * until that arrival, and a miss needs the reply to an RPC that was sent after it. Leases are renewed while they are
 * used, so a node that is busy with scripts does not wait for any.
 *
 * A SHA-1 always means the same text. So a cached script also runs when the catalog cannot be reached, although it may
 * have been flushed. A function does not. */

struct catalog_copy;

/* answered() is called after each reply, so that waiting commands can check the cache again. NULL: no memory. */
struct catalog_copy *copy_new(
    struct op_host *host, struct catalog_leases *leases, void (*answered)(struct op_host *host));
/* Cancels its RPCs. */
void copy_free(struct catalog_copy *copy);

/* The times that decide whether the cache is fresh enough for a command. */
struct copy_need {
    uint64_t now_ns, since_ns; /* by op_clock_ns(): now, and the command's arrival */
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

/* Gets the text, which is valid until the next call on the cache. False: there is no such script. */
bool copy_script(struct catalog_copy *copy, const struct sha *sha, struct bytes *text_out);
struct copy_function {
    struct bytes name, text; /* `text` is the source of its library, unchanged */
    struct sha sha;
    unsigned flags;
};
/* The result is valid as for copy_script(). NULL: there is no such function. */
const struct copy_function *copy_function(const struct catalog_copy *copy, struct bytes name);

/* Call when the open transaction changes the catalog. Whether it commits or not, the cache is invalid until its next
 * RPC. */
void copy_outdate(struct catalog_copy *copy);
/* While the cache is invalid, commands in a transaction of CATALOG_RANGE must not use it. They read scripts from the
 * catalog itself, and call copy_read_libraries() to load the pending view's libraries for copy_function(). */
bool copy_is_outdated(const struct catalog_copy *copy);
enum err copy_read_libraries(struct catalog_copy *copy) MUST_CHECK;
void copy_forget_scripts(struct catalog_copy *copy);

struct copy_figures {
    uint64_t scripts, script_bytes, libraries, functions;
    uint64_t evicted; /* scripts of EVAL, in the whole cluster, as last heard */
    uint64_t library_version;
    uint64_t questions; /* RPCs to other nodes, or to this node's own range */
};
const struct copy_figures *copy_figures(const struct catalog_copy *copy);

#endif
