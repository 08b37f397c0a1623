#ifndef CLUSTER_MAP_MOVE_SETTINGS_H
#define CLUSTER_MAP_MOVE_SETTINGS_H

#include <stddef.h>

#include "base/bytes.h"
#include "base/err.h"

/* What the operator wants of moves, the copying of ranges to nodes that do not have them yet. It is a record of range 0
 * beside those of the members, so it holds for every node, whoever leads and however often they start. Pure; base
 * only. */

enum {
    MOVE_SETTINGS_SIZE = 16,
    MOVE_CHANGE_MAX = 48, /* a change in words, with the final NUL */
    MOVE_RATE_DEFAULT = 100 << 20,
    MOVE_RATE_MIN = 1 << 10,
    MOVES_AT_ONCE_MAX = 4,
};
#define MOVE_RATE_MAX (UINT64_C(1) << 40)

struct move_settings {
    uint64_t rate; /* bytes a second that one node may send; 0: no limit */
    bool chosen; /* by the operator: so it also holds for copies that a range lacks */
    bool paused;
    bool paused_all; /* paused: also copies that a range lacks */
    uint8_t at_once; /* snapshots that a node sends, and takes, at a time */
};

void move_settings_init(struct move_settings *settings);
/* Writes MOVE_SETTINGS_SIZE bytes. */
void move_settings_encode(const struct move_settings *settings, uint8_t *at);
/* ERR_CORRUPT: no such record; ERR_MISMATCH: of a newer version. *settings_out is left alone then. */
enum err move_settings_decode(struct bytes value, struct move_settings *settings_out) MUST_CHECK;

/* Takes a change in words: "pause", "pause all", "resume", "limit RATE" or "limit RATE AT-ONCE", where RATE is bytes a
 * second, "off", "default", or "-" for the present one. `detail` gets one sentence: what holds now, or (false, nothing
 * was changed) what is wrong. */
bool move_settings_change(
    struct move_settings *settings, const char *change, char *detail, size_t detail_size);

#endif
