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

/* Appends one argument as it is kept, in less than SLOWLOG_ROOM bytes. */
static void shorten(const struct call *call, uint32_t position, uint32_t kept, struct buffer *out)
{
    if (kept < call->argc && position == kept - 1) {
        buffer_printf(out, "... (%u more arguments)", call->argc - kept + 1);
        return;
    }
    struct bytes argument = redact_argument(call->command->name, call->argv, position, false);
    size_t size = argument.size < SLOWLOG_ARGUMENT_SIZE ? argument.size : SLOWLOG_ARGUMENT_SIZE;
    (void)!buffer_append(out, argument.at, size); /* a fixed buffer cannot fail */
    if (size < argument.size) buffer_printf(out, "... (%zu more bytes)", argument.size - size);
}

void slowlog_record(struct server *server, const struct call *call, uint64_t duration_us)
{
    if (server->config.slowlog_max == 0) return;
    uint32_t kept = call->argc < SLOWLOG_ARGUMENTS ? call->argc : SLOWLOG_ARGUMENTS;
    struct buffer text = BUFFER_ON_STACK((size_t)SLOWLOG_ARGUMENTS * SLOWLOG_ROOM);
    size_t starts[SLOWLOG_ARGUMENTS + 1] = {0};
    for (uint32_t i = 0; i < kept; i++) {
        shorten(call, i, kept, &text);
        starts[i + 1] = text.size;
    }
    struct slowlog_entry *entry = malloc(sizeof *entry + kept * sizeof(struct bytes) + text.size);
    if (entry == NULL) return; /* a log of curiosities is not worth an error */
    entry->id = server->slowlog_next_id++;
    entry->wall_s = node_now_ms(call->node) / 1000;
    entry->duration_us = duration_us;
    entry->argc = kept;
    snprintf(entry->address, sizeof entry->address, "%s", call->client->address);
    snprintf(entry->name, sizeof entry->name, "%s", call->client->name);
    const uint8_t *copy = memcpy(&entry->argv[kept], text.at, text.size);
    for (uint32_t i = 0; i < kept; i++)
        entry->argv[i] = bytes_of(copy + starts[i], starts[i + 1] - starts[i]);
    entry->link = (struct list_link){0};
    list_prepend(&server->slowlog, &entry->link);
    slowlog_trim(server, server->config.slowlog_max);
}
