/* The activity of all members: this node asks the others for their reports, and joins those that come in time.
 *
 * A browser cannot ask them itself, because no node allows cross-origin requests. The asking node checks the user's
 * permissions, as it does for a forwarded command, and names the lists that the user may see.
 *
 *   ASK     u8 word, u8 type, u64 id of the client, u8 lists
 *   REPORT  u8 word, u8 type, u64 that id, JSON */

#include "base/json_writer.h"
#include "base/units.h"
#include "exec/call/waiter.h"
#include "server/observe/activity.h"
#include "server/observe/shared.h"

enum { ASK = SHARED_ACTIVITY, REPORT };
enum { PATIENCE_MS = 1000 };

struct poll {
    struct waiter waiter;
    struct json_writer json;
    uint32_t awaited;
    void (*done)(struct op_client *client);
};

static void finish(struct waiter *waiter)
{
    struct poll *poll = (struct poll *)waiter;
    json_end(&poll->json);
    (void)json_end_document(&poll->json); /* the buffer remembers a failure */
    poll->done(waiter->client);
    waiter_end(waiter);
}

static void on_end(struct waiter *waiter)
{
    (void)waiter; /* a report that comes later finds no poll */
}

static const struct waiter_kind polls = {.end = on_end, .wake = finish};

static void put_head(struct buffer *out, uint8_t type, uint64_t id)
{
    codec_put_u8(out, SHARED_WORD);
    codec_put_u8(out, type);
    codec_put_u64(out, id);
}

enum err activity_poll(struct server *server, struct op_client *client, struct buffer *out,
    void (*done)(struct op_client *client))
{
    uint8_t lists = activity_lists_for(client);
    struct buffer own = {0}, question = BUFFER_ON_STACK(16);
    enum err err = report_activity(server, lists, &own);
    struct poll *poll = err == OK ? waiter_new(&polls, sizeof *poll, &server->op, client) : NULL;
    if (poll != NULL) {
        poll->done = done;
        poll->json = json_begin_document(out);
        json_begin_array(&poll->json, "nodes");
        json_put_raw(&poll->json, NULL, buffer_view(&own));
        put_head(&question, ASK, client->id);
        codec_put_u8(&question, lists);
        poll->awaited = shared_tell_others(server, buffer_view(&question));
        uint64_t wait_ns = poll->awaited > 0 ? PATIENCE_MS * MILLISECOND : 0;
        waiter_sleep(&poll->waiter, server->now_ns + wait_ns, AWAITS_NOTHING);
        loop_wake(server->loop);
    }
    buffer_deinit(&own);
    return poll != NULL ? OK : ERR_NOMEM;
}

static void answer(struct server *server, uint16_t from, uint64_t id, uint8_t lists)
{
    struct buffer head = BUFFER_ON_STACK(16), report = {0};
    put_head(&head, REPORT, id);
    if (report_activity(server, lists, &report) == OK)
        node_tell(server->node, from, buffer_view(&head), buffer_view(&report));
    buffer_deinit(&report);
}

void activity_receive(
    struct server *server, uint16_t from, uint8_t type, struct codec_reader *reader)
{
    uint64_t id = codec_get_u64(reader);
    uint8_t lists = type == ASK ? codec_get_u8(reader) : 0;
    if (reader->failed) return;
    if (type == ASK) answer(server, from, id, lists);
    if (type != REPORT || reader->rest.size == 0) return;
    LIST_EACH (&server->op.waiters, struct waiter, of_host, waiter) {
        if (waiter->kind != &polls || waiter->client->id != id) continue;
        struct poll *poll = (struct poll *)waiter;
        json_put_raw(&poll->json, NULL, reader->rest);
        if (--poll->awaited == 0) finish(waiter);
        return;
    }
}
