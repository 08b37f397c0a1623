#ifndef CLUSTER_NODE_MEMBERSHIP_JOIN_H
#define CLUSTER_NODE_MEMBERSHIP_JOIN_H

#include "base/bytes.h"
#include "base/io.h"
#include "cluster/map/members.h"

/* How a new node enters a cluster: it asks any running node, by its peer address, and is a member
 * when the meta group has committed its entry; then it knows its number, the cluster's id and
 * number of ranges, and can make its folder. A pure little machine over the network vtable;
 * repeated requests are harmless (the store id tells who asks).
 *
 * Answers go to the address that the node advertises. The node says in each request whether one has arrived, and the
 * leader admits it only after that. So a wrong address changes nothing in the cluster.
 *
 * Nodes that start together with empty folders may all be given one list, which names each of them. Nobody can let them
 * in; so the first of the list founds the cluster, when each of the others has just asked it with an empty folder and
 * the same list. Silence is never taken for an empty folder (docs/decisions, a cluster is founded on evidence). */

enum { JOIN_SEEDS_MAX = 64 };

struct join_request {
    const char *const *seeds; /* "host:port" of peers, NULL-terminated */
    const char *name; /* "": made up from the number */
    const char *zone, *peer, *resp, *http; /* own addresses as others reach them */
    uint16_t weight; /* as in struct members_identity, like the next */
    uint8_t store_id[16];
    bool replace; /* takes the place of a dead member of that name */
    bool blank; /* the folder has no data, and has never been a member's */
    /* this is member rejoin_number, whose folder was damaged, with a new folder: */
    uint16_t rejoin_number; /* 0: no */
    uint8_t rejoin_store_id[16];
    uint64_t incarnation; /* of the damaged folder's last start */
    const struct release *release; /* NULL: this program's */
};

/* Question and answer on the wire. Programs of all versions must be able to read them, if only to refuse each other:
 * they grow at their end, and nothing else in them changes. */
enum { JOIN_MESSAGE_MAX = 2048 };
struct join_question {
    uint8_t rejoin_store_id[16];
    uint16_t rejoin_number;
    bool replace;
    struct members_identity identity;
    uint64_t founders; /* hash of the seeds, if the asker is blank and one of them; else 0 */
    uint16_t unanswered; /* how often it has asked without any answer; 0: one has arrived */
};
struct join_result;
size_t join_question_encode(uint8_t *at, const struct join_question *question);
enum err join_question_decode(struct bytes bytes, struct join_question *question_out) MUST_CHECK;
/* refused: only detail counts. */
size_t join_answer_encode(uint8_t *at, bool refused, const struct join_result *result);
enum err join_answer_decode(
    struct bytes bytes, bool *refused_out, struct join_result *result_out) MUST_CHECK;

/* Writes an answer that decides nothing. Its arrival shows that the node's advertised address works. */
size_t join_echo_encode(uint8_t *at, const struct join_question *question);

/* Where members can be found: enough to reach the others before the member table has come. */
enum { JOIN_PEERS_MAX = 8 };
struct join_peer {
    uint16_t number;
    char address[80];
};

struct join_result {
    struct join_peer peers[JOIN_PEERS_MAX];
    uint32_t peer_count;
    uint8_t store_id
        [16]; /* of the folder that asked: an answer may come after another has asked here */
    uint8_t cluster_id[16];
    uint16_t number;
    uint32_t ranges;
    uint32_t replicas;
    uint16_t level; /* of what others send; 0: they do not say, and it is the first */
    char name[64];
    char detail[200]; /* why not, one sentence */
    bool later; /* the refusal is for now: the node is to keep asking */
};

struct join {
    struct join_request request;
    const struct io *io;
    struct join_result result;
    bool done, refused;
    bool is_answered; /* an answer has arrived at the advertised address */
    uint64_t connected; /* a bit for each seed that has accepted this node's connection */
    uint64_t ask_at_ns;
    uint32_t attempts;
    uint64_t put_off_ns; /* when the last answer `later` came; 0: none did */
    uint64_t founders; /* as in the question */
    uint64_t blank_until_ns[JOIN_SEEDS_MAX]; /* how long a seed's word holds that it is blank */
};

void join_start(struct join *join, const struct io *io, const struct join_request *request);
/* Returns whether a seed receives this node's requests, but no answer arrives. */
static inline bool join_is_unreachable(const struct join *join)
{
    return join->connected != 0 && !join->is_answered;
}
/* From a loop every 10 ms or when woken: asks again when due and takes answers. OK: joined; ERR_AGAIN: not yet;
 * ERR_PERMISSION: refused, result.detail says why; ERR_NOT_FOUND: there is no cluster yet, and this node founds it. */
enum err join_poll(struct join *join) MUST_CHECK;

#endif
