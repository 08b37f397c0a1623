#ifndef EXEC_DISPATCH_PAGE_H
#define EXEC_DISPATCH_PAGE_H

#include "exec/dispatch/scatter.h"

/* The next keys and values of a bucket, in the order of the keys, whatever ranges they are in. Of a
 * collection there is its type, and no bytes. */

struct page;

/* What is wanted. The bytes are copied. */
struct page_request {
    struct op_host *host;
    const struct op_client *client; /* NULL: all keys are wanted */
    const char *permitted_as; /* only keys on which `client` may run this command */
    uint16_t bucket;
    /* Of a directory bucket, whose keys move: not these, but the objects that somebody has the right to (each has a
     * record in its own range). Their values mean nothing. */
    bool objects;
    bool keys_only; /* strings may come without their bytes, too */
    struct bytes prefix; /* of the keys */
    struct bytes after; /* the last key of the page before; at NULL: from the beginning */
    uint32_t limit; /* of entries */
    uint32_t bytes; /* about so many at most, unless a single entry has more */
    /* All ranges have answered, or (failure) not. page_read() may be called then. */
    void (*done)(void *ctx, const struct answer_failure *failure);
    void *ctx;
};

/* Asks for a page. *asked_out: done() will come; else it can be read at once. NULL: no memory. */
struct page *page_new(const struct page_request *request, bool *asked_out);
/* Gives each entry to visit(), which returns false when it can take no more: it is not counted as shown then.
 * *more_out: further keys may follow the last one shown. ERR_CORRUPT and others: the keys cannot be read. */
enum err page_read(struct page *page,
    bool (*visit)(void *ctx, struct bytes key, const struct value *value), void *ctx,
    bool *more_out) MUST_CHECK;
/* Where a page goes on that shows no key, though there may be more: behind a key that its client must not learn. */
struct bytes page_passed(const struct page *page);
/* Also while others are asked. NULL is fine. */
void page_free(struct page *page);

#endif
