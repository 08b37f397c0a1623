#ifndef MODULES_LUA_CATALOG_H
#define MODULES_LUA_CATALOG_H

#include "exec/call/call.h"
#include "exec/wire/wire.h"
#include "modules/lua/sandbox/script.h"

/* The catalog: the scripts and the libraries of functions that the cluster knows. It is data of CATALOG_RANGE, and so
 * durable, replicated and moved as keys are.
 *
 * A node runs scripts from its copy (modules/lua/catalog_copy.h). Additions need no invalidation, because a node asks
 * on a miss. Removals and replacements do. So each reply is a lease: for CATALOG_LEASE_NS after the request was
 * sent, nothing in it is revoked. The leader stops giving leases, and waits for the last one, before it does
 * that. docs/decisions/0057-any-node-knows-any-script.md has the reasons. */

#define CATALOG_LEASE_NS UINT64_C(100000000)

enum {
    CATALOG_TEXT_MAX = 4 << 20, /* of one script */
    CATALOG_LOADED_MAX = 65536, /* scripts of SCRIPT LOAD, which stay */
    CATALOG_LOADED_BYTES = 64 << 20,
    CATALOG_SEEN_MAX = 500, /* scripts of EVAL, of which the oldest go */
    CATALOG_SEEN_BYTES = 16 << 20,
    CATALOG_FUNCTIONS_MAX = 4096,
    CATALOG_LIBRARY_BYTES = 4 << 20, /* of all together */
};

#define CATALOG_UNREACHED_TEXT                                                                     \
    "no majority of the range that has scripts and functions can be reached; nothing was changed"

/* A SHA-1 as it is stored: in lower case. */
struct sha {
    char digits[SCRIPT_SHA_SIZE + 1];
};
/* False: it has another length, and is no script's. */
bool sha_of_argument(struct bytes argument, struct sha *sha_out);
static inline struct bytes sha_bytes(const struct sha *sha)
{
    return bytes_of(sha->digits, SCRIPT_SHA_SIZE);
}

/* ---- scripts; where CATALOG_RANGE is led ---- */

struct catalog_script {
    struct bytes text;
    uint64_t place; /* among those of EVAL, from 1; 0: it was loaded */
};
/* `sha` is any bytes, in either case. ERR_NOT_FOUND, ERR_CORRUPT. */
enum err catalog_find(struct node *node, enum node_view view, struct bytes sha,
    struct catalog_script *script_out) MUST_CHECK;
/* In the open transaction; nothing if it is there. ERR_FULL: too many are loaded. ERR_NOMEM: no space. ERR_CORRUPT. */
enum err catalog_add(
    struct op_host *host, const struct sha *sha, struct bytes text, bool loaded) MUST_CHECK;
/* In the open transaction, after catalog_revoke(). False: no space. */
bool catalog_flush(struct op_host *host);

/* ---- libraries: one record has all, one after the other ---- */

struct catalog_library {
    struct bytes name, text;
    uint32_t function_count;
    struct bytes functions; /* for catalog_next_function() */
    struct bytes whole;
};
/* Each takes one off the front; false: there is none. */
bool catalog_next_library(struct bytes *libraries, struct catalog_library *library_out);
bool catalog_next_function(struct bytes *functions, struct script_function *function_out);
void catalog_put_library(struct buffer *libraries, const struct script *library, struct bytes text);
/* Orders the names of functions, whatever their case. */
int catalog_compare_names(struct bytes one, struct bytes other);

/* All of them, which may be none, and a version that differs after each change. ERR_CORRUPT. */
enum err catalog_libraries(struct node *node, enum node_view view, struct bytes *libraries_out,
    uint64_t *version_out) MUST_CHECK;
/* In the open transaction; after catalog_revoke(), unless it only adds. False: no space. */
bool catalog_store_libraries(struct op_host *host, struct bytes libraries);

/* ---- leases ---- */

/* The leader's record of the leases that other nodes hold. */
struct catalog_leases {
    uint64_t term; /* in which it has given them */
    uint64_t end_ns; /* of the last */
    uint64_t none_until_ns; /* no leases until then, because a revocation is pending */
};
/* Stops granting leases for a while. Returns how long the last one may still be valid; 0: none is. */
uint64_t catalog_revoke(struct op_host *host, struct catalog_leases *leases);

/* FORWARD_CATALOG: u8 what, u64 version of the libraries that the requester has, SHA-1 (or nothing), text (or nothing)
 *   -> u8 result, u8 leased, u64 epoch of the scripts, u64 place of the oldest of EVAL, u64 version, libraries (if that
 *      is another), u8 found, u64 place, text (only for CATALOG_LOOK) */
enum catalog_ask { CATALOG_LOOK, CATALOG_SEEN, CATALOG_LOAD };
/* As op_execute(). A node alone asks itself with an execution that has no range, and waits for no ticket. */
bool catalog_execute(struct op_host *host, struct catalog_leases *leases,
    struct codec_reader *reader, struct node_execution *execution);

#endif
