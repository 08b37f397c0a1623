#include <stdlib.h>

#include "base/logger.h"
#include "cluster/net/nng.h"
#include "cluster/node/level.h"
#include "cluster/node/node.h"
#include "exec/dispatch/execute.h"
#include "tests/next/grow.h"

/* The program as the next release may be, for tests of upgrades: its messages have a further field, it asks for
 * something that this release does not know, and stores it in a record of a further kind. The linker puts these
 * functions in front of the program's own (--wrap). */

enum {
    NEXT_LEVEL = 9,
    NEXT_KIND = FORWARD_KIND_LAST + 1,
    NEXT_BUCKET = NODE_BUCKETS_MAX + 96, /* hidden; nobody else uses it */
    NEXT_MS = 300, /* between two requests */
};

/* A process is one node. */
static struct node *node;
static enum err (*send_frame)(void *ctx, uint16_t node, enum net_lane lane, struct bytes frame);

enum err __real_node_open(
    const struct node_config *config, struct engine_report *report, struct node **node_out);
enum err __real_net_nng_open(
    const struct net_nng_config *config, struct net *net_out, char *detail, size_t detail_size);
bool __real_op_execute(struct op_host *host, struct node_execution *execution);
void __real_op_turn(struct op_host *host);

enum err __wrap_node_open(
    const struct node_config *config, struct engine_report *report, struct node **node_out);
enum err __wrap_net_nng_open(
    const struct net_nng_config *config, struct net *net_out, char *detail, size_t detail_size);
bool __wrap_op_execute(struct op_host *host, struct node_execution *execution);
void __wrap_op_turn(struct op_host *host);

/* ---- a further field ---- */

static enum err send_more(void *ctx, uint16_t to, enum net_lane lane, struct bytes frame)
{
    struct buffer more = {0};
    bool known = node != NULL && node_level(node) >= LEVEL_GROWTH && to < NET_BY_ADDRESS;
    bool grown = known && frame.size < NET_FRAME_MAX / 2 && grow_frame(frame, &more);
    enum err err = send_frame(ctx, to, lane, grown ? buffer_view(&more) : frame);
    buffer_deinit(&more);
    return err;
}

enum err __wrap_net_nng_open(
    const struct net_nng_config *config, struct net *net_out, char *detail, size_t detail_size)
{
    enum err err = __real_net_nng_open(config, net_out, detail, detail_size);
    if (err != OK) return err;
    send_frame = net_out->send;
    net_out->send = send_more;
    return OK;
}

enum err __wrap_node_open(
    const struct node_config *config, struct engine_report *report, struct node **node_out)
{
    enum err err = __real_node_open(config, report, node_out);
    node = err == OK ? *node_out : NULL;
    return err;
}

/* ---- a further kind of request, and of record ---- */

static struct node_request request;
static bool asks;
static uint64_t asked_ns;

static void on_answered(struct node_request *done, enum node_outcome outcome, struct bytes reply)
{
    struct codec_reader reader = {.rest = reply};
    struct answer_failure failure = {0};
    (void)done;
    asks = false;
    if (outcome != NODE_REPLIED) return;
    if (codec_get_u8(&reader) == FORWARD_DONE) {
        log_info("next: a record of a further kind is written", "level=%u", node_level(node));
    } else if (forward_get_failure(&reader, &failure)) {
        log_info("next: refused", "why=\"%s\"", failure.text);
    }
}

/* Only what is sent for a test is sent before its level: the answer must say that it is not supported. */
void __wrap_op_turn(struct op_host *host)
{
    __real_op_turn(host);
    uint64_t now_ns = host->turn_ns(host->ctx);
    if (asks || now_ns - asked_ns < NEXT_MS * UINT64_C(1000000)) return;
    asked_ns = now_ns;
    struct buffer body = {0};
    /* NOLINTNEXTLINE(clang-analyzer-optin.core.EnumCastOutOfRange): this release does not know the kind */
    forward_put_head(&body, (enum forward_kind)NEXT_KIND);
    request = (struct node_request){.done = on_answered, .read_only = true};
    uint16_t range = (uint16_t)(now_ns / NEXT_MS / 1000000 % node_ranges(host->node) + 1);
    asks =
        !body.failed && node_request_start(host->node, &request, range, buffer_view(&body)) == OK;
    buffer_deinit(&body);
}

static bool write_record(struct op_host *host, struct node_execution *execution)
{
    enum { RECORD_SIZE = 64 };
    if (node_admit(host->node, RECORD_SIZE) != OK) return false;
    node_txn_begin(host->node);
    uint8_t *at = node_put_in(
        host->node, execution->range, NEXT_BUCKET, bytes_of_text("next"), sizeof(uint64_t), 0);
    if (at != NULL) store_u64(at, node_wall_ns(host->node, &(uint64_t){0}) < 0);
    execution->ticket = node_txn_commit(host->node);
    codec_put_u8(execution->reply, FORWARD_DONE);
    return true;
}

bool __wrap_op_execute(struct op_host *host, struct node_execution *execution)
{
    struct bytes body = execution->body;
    bool next = body.size >= 2 && body.at[0] == FORWARD_VERSION && body.at[1] == NEXT_KIND;
    if (!next) return __real_op_execute(host, execution);
    if (node_level(host->node) >= NEXT_LEVEL) return write_record(host, execution);
    return execution_fail(execution, ANSWER_WRONG, "the level does not allow it yet");
}
