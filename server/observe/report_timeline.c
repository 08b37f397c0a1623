/* /history: gives this node's view of the cluster to server/observe/timeline.h. */

#include <stdlib.h>

#include "cluster/node/backup/backup.h"
#include "server/observe/timeline.h"
#include "server/observe/verdict.h"

static struct timeline_time time_now(const struct server *server)
{
    const struct clock *clock = &server->io.clock;
    return (struct timeline_time){.monotonic_ms = (int64_t)(server_clock_ns(server) / 1000000),
        .wall_ms = clock->wall_ms(clock->ctx)};
}

/* A bucket's record keeps the clock of its last switch, so a regrouping that ran between two looks is noticed. */
static void note_regroupings(struct server *server)
{
    uint32_t unseen = server->report.unseen_switch;
    if (node_table_version(server->node) == 0) return; /* a new node must not tell old ones */
    server->report.unseen_switch = node_bucket_switched(server->node, NODE_ALL_BUCKETS) + 1;
    for (uint16_t id = 0; unseen != 0 && id < node_bucket_count(server->node); id++) {
        const struct bucket_settings *settings = node_bucket_settings(server->node, id);
        const char *name = node_bucket_name(server->node, id);
        const char *how =
            settings->layout.wish == LAYOUT_AUTO ? "was gathered automatically" : "was gathered";
        if (name == NULL || settings->layout.switched < unseen ||
            bucket_has_initial_layout(settings))
            continue;
        timeline_tell(server->timeline, TIMELINE_INFO, "bucket %s %s %s", name,
            settings->together ? how : "was spread",
            settings->together ? "into one range" : "over all ranges");
    }
}

void report_note_timeline(struct server *server)
{
    static const enum timeline_level levels[] = {[VERDICT_OK] = TIMELINE_INFO,
        [VERDICT_DEGRADED] = TIMELINE_WARNING,
        [VERDICT_NO_WRITES] = TIMELINE_ERROR};
    if (server->timeline == NULL && timeline_open(&server->timeline) != OK) return;
    uint32_t count = node_members(server->node, NULL, 0);
    struct node_member *members = calloc(count + 1, sizeof *members);
    if (members == NULL) return;
    struct verdict verdict;
    verdict_take(server, &verdict);
    (void)node_members(server->node, members, count);
    for (uint32_t i = 0; i < count; i++) {
        if (!verdict_member(server, members[i].number).reachable)
            members[i].load = (struct node_load){0};
    }
    timeline_note(server->timeline,
        &(struct timeline_look){.time = time_now(server),
            .level = levels[verdict.state],
            .state = verdict_name(verdict.state),
            .why = verdict.why,
            .self = node_number(server->node),
            .members = members,
            .member_count = count,
            .moves = node_moves(server->node, NULL, 0),
            .move_rate = verdict_moves(server).rate,
            .last_backup_ms = node_last_backup_ms(server->node)});
    free(members);
    note_regroupings(server);
}

enum err report_timeline(struct server *server, int64_t since_ms, struct buffer *out)
{
    if (server->timeline == NULL) TRY(timeline_open(&server->timeline));
    return timeline_write(server->timeline, time_now(server), since_ms, out);
}
