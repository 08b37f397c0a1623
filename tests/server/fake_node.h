#ifndef TESTS_SERVER_FAKE_NODE_H
#define TESTS_SERVER_FAKE_NODE_H

#include "exec/dispatch/op.h"

/* A node as the server sees it, in the hands of a test: who leads what, when tickets are done, what becomes of a
 * request. Keys and values are in a short list; what is put is there at once, also for the committed view. Linked
 * instead of cluster/node. */

enum { FAKE_RANGES = 4, FAKE_KEYS = 4096, FAKE_TICKETS = 4096, FAKE_REQUESTS = 64 };

struct fake_key {
    bool used;
    uint16_t range, bucket;
    uint8_t key[64];
    size_t key_size;
    uint8_t *value;
    size_t value_size;
    int64_t expires_ms;
    uint64_t version;
    uint8_t flags;
};

struct fake_bytes {
    struct fake_bytes *next;
    uint8_t at[];
};

struct node {
    bool alone;
    bool serves[FAKE_RANGES + 1], has[FAKE_RANGES + 1];
    bool behind; /* what it has may be of newer buckets than it has heard of */
    bool just_started; /* it has no copy of range 0 yet */
    uint16_t elsewhere; /* who leads what this node does not; 0: nobody that can be reached */
    uint64_t terms[FAKE_RANGES + 1];
    bool hold_tickets; /* new ones wait until the test decides */
    void (*on_end)(void *ctx, bool committed, ticket_t ticket); /* of node_txn_follow() */
    void *follower;
    enum ticket_state tickets[FAKE_TICKETS];
    ticket_t next_ticket;
    uint32_t writes; /* commits with effects */
    uint32_t read_tickets; /* asked for */
    enum err admits;
    enum err reads; /* not OK: what looking at any key comes to */
    bool cold; /* commands check whether their pages are in memory */
    bool thrashes; /* every page is evicted again before it is used */
    uint64_t disk_reads;
    uint64_t awake_ns;
    uint32_t aborts; /* transactions that were dropped */
    uint64_t version;
    struct fake_key keys[FAKE_KEYS];
    struct fake_key *before; /* of the open transaction */
    size_t effects; /* of the last transaction */
    struct fake_bytes *bytes; /* of all values there ever were */
    struct node_request *requests[FAKE_REQUESTS]; /* oldest first */
    uint32_t request_count, started;
    char bucket[65]; /* the one named bucket, id 16; "" until made */
    struct bucket_settings bucket_settings;
    enum node_access access; /* to that one */
    uint32_t generation; /* of numbers of buckets, in which that one got its */
};

struct node *fake_node_new(void);
void fake_node_free(struct node *node);
/* It is one of several, leads nothing and has nothing. */
void fake_node_leads_nothing(struct node *node);
/* The oldest request is answered by the node that leads its range, which is `host` as well; or it comes to this. */
void fake_node_answer(struct node *node, struct op_host *host, enum node_outcome outcome);
/* The oldest request gets these bytes for an answer. */
void fake_node_reply(struct node *node, struct bytes reply);
/* What is waited for comes, or comes to nothing, as chance has it: room, tickets, the oldest request. False: nobody
 * waits for anything. */
bool fake_node_go_on(struct node *node, struct op_host *host, struct prng *chance);

#endif
