#include "server/observe/slowlog.h"

#include <stdio.h>
#include <stdlib.h>

#include "exec/call/call.h"
#include "server/core/redact.h"

enum { SLOWLOG_ARGUMENTS = 32, SLOWLOG_ARGUMENT_SIZE = 128, SLOWLOG_ROOM = 192 };

void slowlog_trim(struct server *server, uint32_t most)
{
    for (struct list_link *newer = server->slowlog.last; server->slowlog.count > most;) {
        struct list_link *oldest = newer;
        newer = oldest->previous;
        list_remove(oldest);
        free(CONTAINER_OF(oldest, struct slowlog_entry, link));
    }
}

void slowlog_reset(struct server *server)
{
    slowlog_trim(server, 0);
}

struct bytes argument_shown(const struct call *call, uint32_t position)
{
    return redact_argument(call->command->name, call->argv, position, false);
}

/* One argument as it is kept, in at most SLOWLOG_ROOM bytes. */
static size_t shorten(const struct call *call, uint32_t position, uint32_t kept, uint8_t *at)
{
    struct bytes argument = argument_shown(call, position);
    int size;
    if (kept < call->argc && position == kept - 1) {
        size = snprintf((char *)at, SLOWLOG_ROOM, "... (%u more arguments)", call->argc - kept + 1);
        return (size_t)size;
    }
    if (argument.size <= SLOWLOG_ARGUMENT_SIZE) {
        if (argument.size > 0) memcpy(at, argument.at, argument.size);
        return argument.size;
    }
    memcpy(at, argument.at, SLOWLOG_ARGUMENT_SIZE);
    size = snprintf((char *)at + SLOWLOG_ARGUMENT_SIZE, SLOWLOG_ROOM - SLOWLOG_ARGUMENT_SIZE,
        "... (%zu more bytes)", argument.size - SLOWLOG_ARGUMENT_SIZE);
    return SLOWLOG_ARGUMENT_SIZE + (size_t)size;
}

void slowlog_record(struct server *server, const struct call *call, uint64_t duration_us)
{
    if (server->config.slowlog_max == 0) return;
    uint32_t kept = call->argc < SLOWLOG_ARGUMENTS ? call->argc : SLOWLOG_ARGUMENTS;
    uint8_t room[SLOWLOG_ARGUMENTS][SLOWLOG_ROOM];
    size_t sizes[SLOWLOG_ARGUMENTS], total = 0;
    for (uint32_t i = 0; i < kept; i++) {
        sizes[i] = shorten(call, i, kept, room[i]);
        total += sizes[i];
    }
    struct slowlog_entry *entry = malloc(sizeof *entry + kept * sizeof(struct bytes) + total);
    if (entry == NULL) return; /* a log of curiosities is not worth an error */
    entry->id = server->slowlog_next_id++;
    entry->wall_s = node_now_ms(call->node) / 1000;
    entry->duration_us = duration_us;
    entry->argc = kept;
    snprintf(entry->address, sizeof entry->address, "%s", call->client->address);
    snprintf(entry->name, sizeof entry->name, "%s", call->client->name);
    uint8_t *at = (uint8_t *)&entry->argv[kept];
    for (uint32_t i = 0; i < kept; i++) {
        memcpy(at, room[i], sizes[i]);
        entry->argv[i] = bytes_of(at, sizes[i]);
        at += sizes[i];
    }
    entry->link = (struct list_link){0};
    list_prepend(&server->slowlog, &entry->link);
    slowlog_trim(server, server->config.slowlog_max);
}
