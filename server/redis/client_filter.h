#ifndef SERVER_REDIS_CLIENT_FILTER_H
#define SERVER_REDIS_CLIENT_FILTER_H

#include "server/redis/session.h"

/* The filters of CLIENT LIST and CLIENT KILL. A client matches if it meets all conditions. */

enum client_field {
    FIELD_ID,
    FIELD_TYPE,
    FIELD_ADDR,
    FIELD_LADDR,
    FIELD_IP,
    FIELD_USER,
    FIELD_NAME,
    FIELD_LIB_NAME,
    FIELD_LIB_VER,
    FIELD_DB,
    FIELD_FLAGS,
    FIELD_CAPA,
    FIELD_MAXAGE, /* this and the following have no NOT- form */
    FIELD_IDLE,
    FIELD_SKIPME,
};
enum { CLIENT_FIELDS = FIELD_SKIPME + 1 };

struct client_condition {
    bool given;
    struct bytes text; /* borrowed from the command */
    int64_t number; /* of DB, MAXAGE and IDLE; of SKIPME, 1 for YES */
};

/* The conditions that are given with NOT-, or those without. Ids add up; of any other field the last value counts. */
struct client_conditions {
    struct client_condition of[CLIENT_FIELDS];
    uint32_t id_count;
    uint64_t ids[COMMAND_OPTIONS_MAX];
};

struct client_filter {
    struct client_conditions wanted, unwanted;
};

/* Adds the call's arguments from position 2 on to the filter. False: an error is answered. */
bool client_filter_parse(struct call *call, struct client_filter *filter) MUST_CHECK;
/* `asking` is the client that has sent the filter. A session that is closing never matches. */
bool client_filter_matches(const struct client_filter *filter, const struct session *session,
    const struct session *asking);

/* What CLIENT LIST shows of a session, and so what filters compare with. */
struct client_traits {
    char flags[16];
    const char *capabilities, *bucket;
    uint64_t age_s, idle_s;
};
struct client_traits client_traits_of(const struct session *session, const struct session *asking);

#endif
