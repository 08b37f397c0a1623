#include "server/observe/slowlog.h"

#include <stdio.h>
#include <stdlib.h>

#include "exec/call/stats.h"

void slowlog_trim(struct server *server, uint32_t most)
{
    for (struct list_link *newer = server->slowlog.last; server->slowlog.count > most;) {
        struct list_link *oldest = newer;
        newer = oldest->previous;
        list_remove(oldest);
        free(CONTAINER_OF(oldest, struct slowlog_entry, link));
    }
}

void slowlog_add(
    void *ctx, const struct op_client *client, uint64_t duration_us, struct bytes arguments)
{
    struct server *server = ctx;
    if (duration_us < server->config.slowlog_us || server->config.slowlog_max == 0) return;
    uint32_t argc = 0;
    struct codec_reader reader = {.rest = arguments};
    for (; reader.rest.size > 0 && !reader.failed; argc++)
        (void)codec_get_text(&reader);
    if (reader.failed || argc == 0) return;
    struct slowlog_entry *entry =
        malloc(sizeof *entry + argc * sizeof(struct bytes) + arguments.size);
    if (entry == NULL) return; /* a log of curiosities is not worth an error */
    entry->id = server->slowlog_next_id++;
    entry->wall_s = node_now_ms(server->node) / 1000;
    entry->duration_us = duration_us;
    entry->argc = argc;
    snprintf(entry->address, sizeof entry->address, "%s", client->address);
    snprintf(entry->name, sizeof entry->name, "%s", client->name);
    reader.rest =
        bytes_of(memcpy(&entry->argv[argc], arguments.at, arguments.size), arguments.size);
    for (uint32_t i = 0; i < argc; i++)
        entry->argv[i] = codec_get_text(&reader);
    entry->link = (struct list_link){0};
    list_prepend(&server->slowlog, &entry->link);
    slowlog_trim(server, server->config.slowlog_max);
}

void slowlog_record(struct server *server, const struct call *call, uint64_t duration_us)
{
    struct buffer arguments = BUFFER_ON_STACK(STATS_ARGUMENTS_BYTES);
    stats_put_arguments(&arguments, call);
    slowlog_add(server, call->client, duration_us, buffer_view(&arguments));
}
