#define _GNU_SOURCE
#include "server/observe/limit_hits.h"

#include "base/units.h"

enum { HITS_NOTED = 3, FORGET_AFTER_S = 300, SEARCHED_BYTES = 400, TROUBLE_VALUES = 8 };

/* Members tell each other the positions in this list. */
static const char *const settings[LIMIT_SETTINGS] = {"script-timeout", "script-memory",
    "client-memory and output-limit", "client-memory", "log-bytes"};

static bool is_recent(const struct server *server, const struct limit_hits *hits)
{
    return server->now_ns - hits->last_ns < FORGET_AFTER_S * SECOND;
}

void limit_hits_note_error(struct server *server, struct bytes reply)
{
    static const char verb[] = " raise ";
    const uint8_t *at = memmem(
        reply.at, reply.size < SEARCHED_BYTES ? reply.size : SEARCHED_BYTES, verb, strlen(verb));
    if (at == NULL) return;
    struct bytes rest = bytes_skip(reply, (size_t)(at - reply.at) + strlen(verb));
    for (uint32_t i = 0; i < LIMIT_SETTINGS; i++) {
        struct limit_hits *hits = &server->limit_hits[i];
        if (!bytes_have_prefix(rest, bytes_of_text(settings[i]))) continue;
        *hits = (struct limit_hits){is_recent(server, hits) ? hits->count + 1 : 1, server->now_ns};
        return;
    }
}

uint32_t limit_hits_troubles(const struct server *server)
{
    uint32_t troubles = 0;
    uint64_t newest_ns = 0;
    for (uint32_t i = 0; i < LIMIT_SETTINGS; i++) {
        const struct limit_hits *hits = &server->limit_hits[i];
        if (hits->count < HITS_NOTED || !is_recent(server, hits) || hits->last_ns < newest_ns)
            continue;
        newest_ns = hits->last_ns;
        troubles = NODE_LIMIT_HIT * (i + 1);
    }
    return troubles;
}

const char *limit_hits_setting(uint32_t troubles)
{
    uint32_t number = troubles / NODE_LIMIT_HIT % TROUBLE_VALUES;
    return number >= 1 && number <= LIMIT_SETTINGS ? settings[number - 1] : NULL;
}
