#ifndef CLUSTER_MAP_MEMBERS_H
#define CLUSTER_MAP_MEMBERS_H

#include "base/bytes.h"
#include "base/err.h"
#include "base/registry.h"
#include "base/start_history.h"
#include "cluster/map/place.h"
#include "cluster/map/release.h"

/* The committed table of nodes: which nodes belong to the cluster. It is data of the meta range (range 0):
 * the leader of that range decides with members_decide_*(), proposes the records of the decision as
 * ordinary effects, and every replica passes what is applied to members_apply(). A packet
 * never makes a node a member. Pure; base only.
 *
 * What the decisions guarantee: a number is given once and never again; a folder is known by its
 * store id, so a node that lost its disk never votes under its old number; an older copy of a folder, or a second
 * process on a copy, is refused; no change leaves a range without a majority of nodes
 * that look alive. Whether a node looks alive is a hint of the failure detector: it can make a decision be
 * refused, and after a long time mark a member as down, but never remove one. */

enum {
    MEMBERS_MAX = 1024,
    MEMBERS_NUMBER_MAX =
        0xfeff, /* the transport has its own use for higher ones (NET_BY_ADDRESS) */
    MEMBERS_NAME_MAX = 64, /* with the final NUL, like the next two */
    MEMBERS_ADDRESS_MAX = 80,
    MEMBERS_ZONE_MAX = 64,
    MEMBERS_TLS_MAX = 56, /* older releases refuse a longer address */
    MEMBERS_STORE_ID = 16,
    MEMBERS_REPLICAS_MAX = 7,
    MEMBERS_DETAIL_MAX = 256,
    MEMBERS_KEY_MAX = 16,
    MEMBERS_VALUE_MAX = 512,
};

enum member_state {
    MEMBER_JOINING = 1, /* it has a number and has not started with it yet; holds nothing */
    MEMBER_MEMBER,
    MEMBER_LEAVING, /* its replicas move elsewhere; then members_decide_gone() */
    MEMBER_DOWN, /* it was dead for long: other nodes get its replicas, if there are enough */
    MEMBER_REMOVED, /* it is in no range's configuration, and never comes back */
};

struct member {
    uint16_t number; /* from 1, never reused */
    uint16_t successor; /* number of the node that took its place and name; 0: none */
    uint8_t state; /* enum member_state */
    bool joined; /* has started with this number: ranges may have it in their configuration */
    bool replaceable; /* the operator allows that a new folder takes its name */
    bool dropped; /* removed because it did not start in time; its data directory may join again */
    uint16_t weight; /* its share of copies and leads, in hundredths: PLACE_WEIGHT_ONE */
    uint64_t incarnation; /* starts of its folder, as of the last one the cluster knows */
    uint64_t boot; /* drawn at random by that process: tells it from a copy of its folder */
    /* A record of its own, which older programs do not know; it holds for this start only. */
    struct release program;
    uint16_t prepared; /* what the folder has may be of this level: node_config.prepare() */
    char tls_resp[MEMBERS_TLS_MAX], tls_http[MEMBERS_TLS_MAX]; /* in that record, too; "": none */
    char sentinel[MEMBERS_ADDRESS_MAX], peer_ip[MEMBERS_ADDRESS_MAX]; /* likewise */
    uint8_t store_id[MEMBERS_STORE_ID];
    char name[MEMBERS_NAME_MAX];
    char peer[MEMBERS_ADDRESS_MAX], resp[MEMBERS_ADDRESS_MAX], http[MEMBERS_ADDRESS_MAX];
    char zone[MEMBERS_ZONE_MAX];
};

struct members {
    struct member at[MEMBERS_MAX]; /* by number; removed ones stay until their room is needed */
    uint32_t count;
    uint16_t next_number;
    uint8_t replicas; /* wanted per range */
    bool
        commanded; /* `member replicas` has set that number, so the members' settings do not count */
    uint64_t epoch; /* index of the last change */
    uint16_t level; /* the protocol that is spoken; from 1, and never lowered */
    uint16_t goal; /* the next level: it is reached when all folders are prepared */
    char needs[RELEASE_VERSION_MAX]; /* the first version that speaks the goal */
};

/* An empty table. */
void members_init(struct members *members);

/* ---- stored form ---- */

/* Keys: "node/00007", "program/00007", "cluster" (next number, replicas) and "level". Written with a final NUL. */
void members_key(uint16_t number, char key_out[MEMBERS_KEY_MAX]);
void members_program_key(uint16_t number, char key_out[MEMBERS_KEY_MAX]);
/* Writes at most MEMBERS_VALUE_MAX bytes and returns how many. */
size_t member_encode(const struct member *member, uint8_t *at);
/* ERR_CORRUPT: not such a record; ERR_MISMATCH: of a newer version. */
enum err member_decode(struct bytes value, struct member *member_out) MUST_CHECK;
/* The member's program, likewise. */
size_t member_program_encode(const struct member *member, uint8_t *at);
/* The records under META_CLUSTER_KEY and META_LEVEL_KEY. */
size_t members_cluster_encode(uint16_t next_number, uint8_t replicas, uint8_t *at);
size_t members_level_encode(uint16_t level, uint16_t goal, const char *needs, uint8_t *at);

/* An effect of range 0 was applied at `index`: the new value of a key, or NULL if it was
 * deleted. ERR_NOT_FOUND: the key is not one of this table's; ERR_CORRUPT, ERR_MISMATCH, ERR_FULL. After an
 * error nothing was changed. */
enum err members_apply(struct members *members, uint64_t index, struct bytes key,
    const struct bytes *value) MUST_CHECK;

/* ---- finding members; the result stays the table's; NULL: there is none ---- */

/* Also removed ones, while their record is there. */
const struct member *members_by_number(const struct members *members, uint16_t number);
/* The member that has the name now: not removed, and no other took its place. */
const struct member *members_by_name(const struct members *members, const char *name);
/* The member whose folder has this store id; also a removed one, but not a dropped one. */
const struct member *members_by_store(
    const struct members *members, const uint8_t store_id[MEMBERS_STORE_ID]);
/* How many are not removed. */
uint32_t members_present(const struct members *members);

/* The nodes that may hold replicas: all in state MEMBER; if they are fewer than `replicas`, also those that are DOWN (a
 * replica is replaced, not just given up). Returns the count. */
uint32_t members_placeable(const struct members *members, uint16_t numbers_out[MEMBERS_MAX]);
/* The same for place_change(). While the successor of a member has not started, that one keeps its place for it. */
uint32_t members_places(const struct members *members, struct place_node out[MEMBERS_MAX]);

/* ---- decisions ---- */

/* Numbers of the nodes that look alive, the one deciding included. */
struct members_alive {
    const uint16_t *numbers;
    uint32_t count;
};

/* Accepted, but nothing to propose (changed_count 0, no cluster change, nothing erased): the table says
 * so already. */
struct members_decision {
    bool accepted;
    uint16_t number; /* accepted: of the node it is about */
    char detail
        [MEMBERS_DETAIL_MAX]; /* refused: why, one sentence with what to do; else what was done */
    struct member changed[2]; /* records to put */
    uint32_t changed_count;
    uint16_t erased; /* number whose record is to be deleted first; 0: none */
    bool cluster_changed; /* put the cluster record with the next two */
    uint16_t next_number;
    uint8_t replicas;
    bool commanded; /* put META_COMMANDED_KEY too */
    bool level_changed; /* put the level's record with the next two */
    uint16_t level, goal;
};

/* The table as it will be when the decision is applied. */
void members_after(const struct members *members, const struct members_decision *decision,
    struct members *after_out);

/* What a node says of itself when it asks to join or announces a start. */
struct members_identity {
    uint8_t store_id[MEMBERS_STORE_ID];
    struct start_history starts; /* of its folder */
    struct release program;
    uint16_t prepared; /* as in struct member */
    uint16_t weight; /* in hundredths; 0: PLACE_WEIGHT_ONE */
    char name[MEMBERS_NAME_MAX]; /* join only; "": made up from the number */
    char zone[MEMBERS_ZONE_MAX];
    char peer[MEMBERS_ADDRESS_MAX], resp[MEMBERS_ADDRESS_MAX], http[MEMBERS_ADDRESS_MAX];
    char tls_resp[MEMBERS_ADDRESS_MAX], tls_http[MEMBERS_ADDRESS_MAX]; /* "": none; members only */
    char sentinel[MEMBERS_ADDRESS_MAX], peer_ip[MEMBERS_ADDRESS_MAX]; /* likewise */
};

static inline const char *text_or_empty(const char *text)
{
    return text == NULL ? "" : text;
}

/* All return decision_out->accepted and change nothing: the caller proposes the records of the decision. */

/* The first node of a new cluster, number 1, a member at once. */
bool members_decide_found(const struct members *members, const struct members_identity *identity,
    uint8_t replicas, struct members_decision *decision_out);
/* A node without a number asks for one. The same store again gets the same number. A name that
 * another store has is refused, unless `replace` is set (or `member replace` was run) and its
 * holder looks dead: then the newcomer takes its place. */
bool members_decide_join(const struct members *members, const struct members_identity *identity,
    bool replace, struct members_alive alive, struct members_decision *decision_out);
/* A node starts with the number its folder has; until it is accepted it must neither vote nor serve. */
bool members_decide_restart(const struct members *members, uint16_t number,
    const struct members_identity *identity, struct members_decision *decision_out);
/* True: the newest start that the member's record knows is this one or one before it; the decision is left as it is.
 * Else the folder is a copy, and the decision says so. */
bool members_start_is_new(const struct member *member, const struct members_identity *identity,
    struct members_decision *decision_out);
/* The log of `number` is damaged: it asks to come back as a new node with an empty folder, under
 * the same name. identity is that of the damaged folder. The same new store again gets the same
 * number. */
bool members_decide_rejoin(const struct members *members, uint16_t number,
    const struct members_identity *identity, const uint8_t new_store_id[MEMBERS_STORE_ID],
    struct members_alive alive, struct members_decision *decision_out);
/* Operator: `member remove NAME`. */
bool members_decide_remove(const struct members *members, const char *name,
    struct members_alive alive, struct members_decision *decision_out);
/* Operator: `member replace NAME`: a join under that name with a new folder will be accepted. This ends
 * if the old member comes back first. */
bool members_decide_replace(const struct members *members, const char *name,
    struct members_alive alive, struct members_decision *decision_out);
/* Sets the number of replicas. `commanded`: by `member replicas`, not by the members' settings, which only raise it. */
bool members_decide_replicas(const struct members *members, uint64_t replicas, bool commanded,
    struct members_alive alive, struct members_decision *decision_out);
/* A member was dead for long, or is back for long enough (the caller measures how long). Down is
 * refused while more than a third look dead: then this node itself is probably cut off. */
bool members_decide_down(const struct members *members, uint16_t number, struct members_alive alive,
    struct members_decision *decision_out);
bool members_decide_up(const struct members *members, uint16_t number, struct members_alive alive,
    struct members_decision *decision_out);
/* Removes a leaving node. `named`: it is still in some range's configuration, so it cannot be removed yet. */
bool members_decide_gone(const struct members *members, uint16_t number, bool named,
    struct members_decision *decision_out);
/* Undoes the admission of a node that has not started for `waited_s`. A member that it was to replace gets its name
 * back, and stays replaceable. The wait doubles each time for one data directory, so a slow node gets in at last. */
bool members_decide_drop(const struct members *members, uint16_t number, uint64_t waited_s,
    struct members_decision *decision_out);
/* The next step to a higher level, if there is one. The goal rises when all present members speak it and are there; the
 * level, when all have prepared for the goal. `own`: the program of the node that decides. */
bool members_decide_level(const struct members *members, const struct release *own,
    struct members_alive alive, struct members_decision *decision_out);
/* The program speaks what the cluster does. False: `detail` says which version to install. */
bool members_understand(
    const struct members *members, const struct release *program, char detail[MEMBERS_DETAIL_MAX]);

#endif
