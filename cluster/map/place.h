#ifndef CLUSTER_MAP_PLACE_H
#define CLUSTER_MAP_PLACE_H

#include "base/bytes.h"
#include "base/err.h"

/* Which nodes shall hold which range, and who of them shall lead it. Pure; base only.
 *
 * The placement is data of range 0: its leader computes the next one from the present one, together with every change
 * of the member table that matters, and everybody reads it there. So a change moves only what it forces.
 *
 * What place_change() guarantees, whatever was before:
 * - a range has `replicas` copies, or as many as there are nodes, in as many zones as that allows;
 * - every node has its share of copies, by weight, rounded up or down: with equal nodes no two differ by more than
 *   one. Only where zones dictate it a node has another share: the one node of a zone may have to hold every range;
 * - every node leads its share of ranges, likewise, as far as it has copies of them;
 * - a copy or the lead moves only if one of these asks for it, and what a node gives or takes is spread over all
 *   others;
 * - the same input gives the same bytes, in whatever order the nodes are named, and a result that is put in again comes
 *   out unchanged. */

enum {
    PLACE_NODES_MAX = 2048,
    PLACE_REPLICAS_MAX = 7,
    PLACE_RANGES_MAX = 16384,
    PLACE_WEIGHT_ONE = 100, /* weights are in hundredths */
    PLACE_WEIGHT_LEAST = 10,
    PLACE_WEIGHT_MOST = 10000,
};

struct place_range {
    uint16_t nodes[PLACE_REPLICAS_MAX]; /* then 0 */
    uint16_t leader; /* preferred; one of nodes; 0: there are none */
    uint8_t count;
    uint8_t fresh; /* place_change()'s own; 0 */
};

/* The node is one of range->nodes. */
bool place_has(const struct place_range *range, uint16_t node);

struct place_node {
    uint16_t number;
    /* Its predecessor, which is gone: this node takes over exactly what that one has. 0: none */
    uint16_t replaces;
    uint16_t zone; /* equal for equal zones */
    uint16_t weight; /* PLACE_WEIGHT_LEAST to PLACE_WEIGHT_MOST */
};

/* Memory that place_change() works in: some 130 KiB, for the heap. Its content means nothing before or after. */
struct place_work;
size_t place_work_size(void);

/* `placement`: the present one, all zeros if there is none; afterwards the next one. It has ranges + 1 elements: [0] is
 * range 0, which has 3 voters, or 5 with five zones or more, but no fewer than a data range. It does not count as
 * load; all other nodes are its learners. nodes: with distinct numbers, in any order. */
void place_change(struct place_range *placement, const struct place_node *nodes, uint32_t count,
    uint32_t ranges, uint32_t replicas, struct place_work *work);

/* After place_change(): a range that has all keys of a bucket is more work than others, so nodes exchange leads until
 * no exchange spreads those buckets more evenly. Each leads as many ranges as before. `of_buckets`: the range of
 * each. */
void place_wholes(
    struct place_range *placement, uint32_t ranges, const uint16_t *of_buckets, uint32_t count);

/* ---- stored form ---- */

/* The most bytes that place_encode() writes. */
size_t place_encoded_max(uint32_t ranges);
size_t place_encode(const struct place_range *placement, uint32_t ranges, uint8_t *at);
/* ERR_CORRUPT: not the placement of so many ranges; ERR_MISMATCH: of a newer version. Then nothing was changed. */
enum err place_decode(
    struct bytes value, uint32_t ranges, struct place_range *placement_out) MUST_CHECK;

#endif
