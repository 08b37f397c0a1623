#include "cluster/node/keepalive.h"

#include "base/text.h"
#include "base/units.h"
#include "cluster/node/membership/membership_internal.h"

/*   WORKING  u64 ns that the receiver adds to its deadlines | u64 ms | u32 number | u32 killed | u8 is_script | name
 *   KILL     u64 number of the command */

enum {
    GAP_MS_MAX =
        1000, /* between two keepalives; of a longer gap the rest was no work, but a stall */
    REPORT_MS = 1000,
    /* Each turn has two steps. An odd count lets local clients and forwarded RPCs take turns to run first, so that
     * long commands of one kind cannot starve the other. */
    DRAIN_STEPS = 3,
    TRANSFER_NS_PER_BYTE = 500, /* on the slowest link that postpones timeouts in full */
};

static void tell_peers(struct node *node, uint64_t worked_ns)
{
    const struct long_command *command = &node->keepalive.command;
    struct buffer body = BUFFER_ON_STACK(32 + NODE_COMMAND_NAME_SIZE);
    codec_put_u64(&body, worked_ns);
    codec_put_u64(&body, command->ms);
    codec_put_u32(&body, command->number);
    codec_put_u32(&body, command->killed);
    codec_put_u8(&body, command->is_script);
    codec_put_text(&body, bytes_of_text(command->name));
    PEER_EACH (node, peer) {
        if (peer->up && node_level(node) >= LEVEL_LARGE)
            wire_send(&node->host, peer->number, NET_CONTROL, WIRE_WORKING, 0, buffer_view(&body));
    }
}

/* Moves the node's monotonic time to the present, and returns how much of the step counts as work. */
static uint64_t take_work(struct node *node)
{
    uint64_t worked_ns = host_clock_ns(&node->host) - node->host.now_ns;
    if (worked_ns > GAP_MS_MAX * MILLISECOND) worked_ns = GAP_MS_MAX * MILLISECOND;
    stalls_read_clock(node, false); /* the store may be the caller, and hold its writer lock */
    stalls_add_work(node, worked_ns, ANY_LEADER);
    node->host.busy_ns += worked_ns;
    node->keepalive.command.ms += worked_ns / MILLISECOND;
    for (uint32_t i = 0; i < node->host.group_slots; i++) {
        uint64_t *heard_ns = &node->host.reports[i].heard_ns;
        if (*heard_ns != 0) *heard_ns += worked_ns; /* newer reports wait to be read */
    }
    return worked_ns;
}

static bool is_due(const struct node *node)
{
    return host_clock_ns(&node->host) - node->host.now_ns >= NODE_KEEPALIVE_MS * MILLISECOND;
}

static void send_raft_keepalives(struct node *node)
{
    for (uint32_t i = 0; i < node->host.group_slots; i++) {
        if (node->host.groups[i] != NULL) group_send_keepalives(node->host.groups[i]);
    }
    wire_hurry(&node->host);
}

void node_keep_alive(struct node *node)
{
    if (!is_due(node) || node->host.failed) return;
    uint64_t worked_ns = take_work(node);
    send_raft_keepalives(node);
    tell_peers(node, worked_ns);
    peers_flush(node, true);
}

/* This node's Raft clock leaves out most of a pause (host_tick()), but the election timers of its peers have run on.
 * So the next regular heartbeat could come too late, especially if this turn is slow too. */
void keepalive_turn_begin(struct node *node)
{
    uint64_t before_ns = node->keepalive.turn_ns;
    stalls_read_clock(node, true);
    node->keepalive.turn_ns = node->host.now_ns;
    if (node->host.now_ns - before_ns < NODE_KEEPALIVE_MS * MILLISECOND) return;
    if (node->membership.alone || node->host.opening || node->host.failed) return;
    send_raft_keepalives(node);
    peers_flush(node, true);
}

bool node_command_goes_on(struct node *node, const char *name, bool is_script)
{
    struct long_command *command = &node->keepalive.command;
    if (command->name[0] == '\0') {
        uint64_t ran_ns = host_clock_ns(&node->host) - node->keepalive.turn_ns;
        if (ran_ns < NODE_KEEPALIVE_MS * MILLISECOND) return false;
        command->number++;
        command->ms = 0;
        node->keepalive.is_interrupted = false;
        node->keepalive.drain_steps = DRAIN_STEPS;
    }
    text_copy(command->name, sizeof command->name, bytes_of_text(name));
    command->is_script = is_script;
    node_keep_alive(node);
    if (node->host.now_ns >= node->membership.report_ns && !node->membership.alone) {
        node->membership.report_ns = node->host.now_ns + REPORT_MS * MILLISECOND;
        reports_send(node);
        loads_send(node);
    }
    return true;
}

void node_command_ended(struct node *node)
{
    ASSERT(!node->host.drafting);
    node->keepalive.command.name[0] = '\0';
    node->keepalive.command.is_script = false;
    tell_peers(node, take_work(node));
    node_turn_begin(node);
}

void keepalive_drain_step(struct node *node)
{
    struct node_keepalive *self = &node->keepalive;
    if (self->drain_steps == 0) return;
    if (self->command.name[0] == '\0' && --self->drain_steps == 0) stays_send_keepalives(node);
    if (node->config.wake != NULL) node->config.wake(node->config.ctx);
}

void keepalive_note_transfer(struct replica_host *host)
{
    struct node *node = node_of(host);
    uint64_t passed_ns = host->now_ns - node->keepalive.transfer_ns;
    if (passed_ns < NODE_KEEPALIVE_MS * MILLISECOND) return;
    node->keepalive.transfer_ns = host->now_ns;
    uint64_t step_ns = node->config.entry_bytes * (uint64_t)TRANSFER_NS_PER_BYTE;
    if (passed_ns > step_ns) passed_ns = step_ns; /* the rest was a pause between transfers */
    stalls_add_work(node, passed_ns, ANY_LEADER);
    tell_peers(node, passed_ns);
}

bool keepalive_on_message(struct node *node, struct peer *peer, const struct message *message)
{
    struct codec_reader in = {.rest = message->body};
    struct long_command *own = &node->keepalive.command, told = {0};
    uint64_t number = codec_get_u64(&in);
    if (message->type == WIRE_KILL) {
        if (own->is_script && number == own->number) own->killed = own->number;
        return !in.failed;
    }
    told.ms = codec_get_u64(&in);
    told.number = codec_get_u32(&in);
    told.killed = codec_get_u32(&in);
    told.is_script = codec_get_u8(&in) != 0;
    text_copy(told.name, sizeof told.name, codec_get_text(&in));
    if (in.failed) return false;
    peer->command = told;
    peer->working_ns = node->host.now_ns;
    if (told.name[0] != '\0') peer->busy_ns = node->host.now_ns;
    stalls_add_work(node, number, peer->number);
    swim_heard(&node->membership.swim, peer->number);
    return true;
}

/* ---- SCRIPT KILL ---- */

static bool runs_script(const struct node *node, const struct peer *peer)
{
    return node_long_command(node, peer->number) != NULL && peer->command.is_script;
}

enum err node_kill_script(struct node *node, bool again)
{
    struct node_keepalive *self = &node->keepalive;
    if (!again && self->command.is_script) {
        self->command.killed = self->command.number;
        return OK;
    }
    PEER_EACH (node, peer) {
        if (!again && runs_script(node, peer)) {
            self->victim = peer->number;
            self->victim_command = peer->command.number;
            again = true;
        }
        if (!again || peer->number != self->victim) continue;
        if (peer->command.killed == self->victim_command) return OK;
        if (!runs_script(node, peer) || peer->command.number != self->victim_command) break;
        wire_send_words(
            &node->host, peer->number, NET_CONTROL, WIRE_KILL, 0, &self->victim_command, 1);
        return ERR_AGAIN;
    }
    return ERR_NOT_FOUND;
}

void node_interrupt_script(struct node *node)
{
    ASSERT(node->keepalive.command.is_script);
    if (node_script_is_killed(node)) return;
    node->keepalive.command.killed = node->keepalive.command.number;
    node->keepalive.is_interrupted = true;
}
