#include "server/observe/limit_hits.h"

#include "base/units.h"
#include "exec/call/module.h"

enum { HITS_NOTED = 3, FORGET_AFTER_S = 300, TROUBLE_VALUES = 8 };

struct all_hits {
    struct limit_hits {
        uint64_t count, last_ns;
    } of[LIMITS];
};

struct module limit_hits_module = {.state_size = sizeof(struct all_hits)};

static struct limit_hits *hits_of(const struct server *server)
{
    return MODULE_STATE(&server->op, limit_hits_module, struct all_hits).of;
}

static bool is_recent(const struct server *server, const struct limit_hits *hits)
{
    return server->now_ns - hits->last_ns < FORGET_AFTER_S * SECOND;
}

void limit_hits_note(void *ctx, enum limit limit)
{
    struct server *server = ctx;
    struct limit_hits *hits = &hits_of(server)[limit];
    *hits = (struct limit_hits){is_recent(server, hits) ? hits->count + 1 : 1, server->now_ns};
}

uint32_t limit_hits_troubles(const struct server *server)
{
    uint32_t troubles = 0;
    uint64_t newest_ns = 0;
    for (uint32_t i = LIMIT_NONE + 1; i < LIMITS; i++) {
        const struct limit_hits *hits = &hits_of(server)[i];
        if (hits->count < HITS_NOTED || !is_recent(server, hits) || hits->last_ns < newest_ns)
            continue;
        newest_ns = hits->last_ns;
        troubles = NODE_LIMIT_HIT * i;
    }
    return troubles;
}

const char *limit_hits_setting(uint32_t troubles)
{
    uint32_t number = troubles / NODE_LIMIT_HIT % TROUBLE_VALUES;
    return number < LIMITS ? limit_setting((enum limit)number) : NULL;
}
