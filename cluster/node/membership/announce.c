#include <stdio.h>

#include "base/text.h"
#include "base/units.h"
#include "cluster/node/membership/join.h"
#include "cluster/node/membership/membership_internal.h"

/* Members find each other, and newcomers are let in. A process says where it is and which start of its folder it is,
 * until the table has that; who must not go on is told so with a sentence. */

enum {
    ANNOUNCE_MS = 1000,
    ALONE_MS = 5000,
    ANSWER_SLOTS = 64,
    ANSWER_NUMBER = 0xff40, /* addresses of nodes that ask to join */
    HINT_NUMBER = 0xff80, /* addresses where members may be */
    /* message.flags */
    ANNOUNCE_REFUSAL = 1,
    ANNOUNCE_DROPPED = 2,
};

struct members_identity own_identity(const struct node *node)
{
    const struct node_config *config = &node->config;
    struct members_identity identity = {.starts = config->starts,
        .weight = config->weight,
        .program = *config->release,
        .prepared = node->membership.prepared};
    memcpy(identity.store_id, config->store_id, 16);
    snprintf(identity.name, sizeof identity.name, "%s", node->name);
    snprintf(identity.zone, sizeof identity.zone, "%s", text_or_empty(config->zone));
    snprintf(identity.peer, sizeof identity.peer, "%s", text_or_empty(config->peer));
    snprintf(identity.resp, sizeof identity.resp, "%s", text_or_empty(config->resp));
    snprintf(identity.http, sizeof identity.http, "%s", text_or_empty(config->http));
    snprintf(identity.tls_resp, sizeof identity.tls_resp, "%s", text_or_empty(config->tls_resp));
    snprintf(identity.tls_http, sizeof identity.tls_http, "%s", text_or_empty(config->tls_http));
    snprintf(identity.sentinel, sizeof identity.sentinel, "%s", text_or_empty(config->sentinel));
    snprintf(identity.peer_ip, sizeof identity.peer_ip, "%s", text_or_empty(config->peer_ip));
    return identity;
}

/* the record says what this process can; not while a leader of an older version writes it */
static bool program_is_told(const struct node *node)
{
    const struct member *self = members_by_number(&node->membership.table, node->config.number);
    const struct release *release = node->config.release;
    return self != NULL && self->program.lowest == release->lowest &&
        self->program.highest == release->highest && self->prepared == node->membership.prepared &&
        strcmp(self->program.version, release->version) == 0 &&
        strcmp(self->tls_resp, text_or_empty(node->config.tls_resp)) == 0 &&
        strcmp(self->tls_http, text_or_empty(node->config.tls_http)) == 0 &&
        strcmp(self->sentinel, text_or_empty(node->config.sentinel)) == 0 &&
        strcmp(self->peer_ip, text_or_empty(node->config.peer_ip)) == 0;
}

bool node_is_announced(const struct node *node)
{
    const struct member *self = members_by_number(&node->membership.table, node->config.number);
    return self != NULL && self->joined && self->incarnation == node->config.starts.count &&
        self->boot == own_boot(node) && strcmp(self->peer, text_or_empty(node->config.peer)) == 0 &&
        strcmp(self->resp, text_or_empty(node->config.resp)) == 0 &&
        strcmp(self->http, text_or_empty(node->config.http)) == 0;
}

bool node_is_dropped(const struct node *node)
{
    return node->membership.dropped;
}

void send_to_address(struct node *node, const char *address, struct message message)
{
    const struct net *net = &node->config.io->net;
    uint16_t slot = (uint16_t)(ANSWER_NUMBER + node->membership.joiner_slot++ % ANSWER_SLOTS);
    if (net->set_peer(net->ctx, slot, address) == OK) message_send(net, slot, &message);
}

/* no word of the meta group's leader for a while: perhaps the others go on without this node and cannot tell it */
static bool left_alone(const struct node *node)
{
    const struct group *meta = node->host.groups[META_RANGE];
    if (meta != NULL && meta->raft.role == RAFT_LEADER) return false;
    if (!membership_informed(node, node->config.number)) {
        uint64_t silent_ns = node->host.now_ns - node->host.reports[META_RANGE].heard_ns;
        return silent_ns > (uint64_t)ALONE_MS * 1000000 + node->membership.digest_wait_ns;
    }
    return meta != NULL && meta->raft.now_ms - meta->raft.heard_ms > ALONE_MS;
}

void announce_to_peer(struct node *node, const struct peer *peer)
{
    uint8_t bytes[JOIN_MESSAGE_MAX];
    if (peer->confirms && program_is_told(node)) return;
    struct join_question own = {.identity = own_identity(node)};
    wire_send(&node->host, peer->number, NET_CONTROL, WIRE_ANNOUNCE, node->config.number,
        bytes_of(bytes, join_question_encode(bytes, &own)));
}

/* Asks at the addresses of --join, too, as long as the others are not found: all may have moved. */
static void ask_hints(struct node *node, bool wanted, struct bytes question)
{
    const struct net *net = &node->config.io->net;
    const char *const *hints = node->config.hints;
    if (hints == NULL || (!wanted && !node->membership.hinted)) return;
    node->membership.hinted = wanted;
    struct message message = {
        .type = WIRE_ANNOUNCE, .group = node->config.number, .body = question};
    for (uint16_t i = 0; i < JOIN_SEEDS_MAX && hints[i] != NULL; i++) {
        uint16_t number = HINT_NUMBER + i;
        if (net->set_peer(net->ctx, number, wanted ? hints[i] : NULL) == OK && wanted)
            message_send(net, number, &message);
    }
}

static void decide_self(struct node *node)
{
    ASSERT(node_serves(node, META_RANGE));
    struct members_identity identity = own_identity(node);
    struct members_decision decision;
    bool first = members_by_number(&node->membership.table, node->config.number) == NULL;
    if (first) {
        members_decide_found(
            &node->membership.table, &identity, (uint8_t)node->config.replicas, &decision);
    } else {
        members_decide_restart(&node->membership.table, node->config.number, &identity, &decision);
    }
    if (!decision.accepted) log_warn(decision.detail, "node=%s", node->name);
    (void)membership_propose(node, &decision);
}

/* Members accept this node's connections, and none has ever sent it anything. */
static void warn_if_unreachable(struct node *node)
{
    enum { FIRST_S = 5, EVERY_S = 60 };
    bool is_connected = false;
    PEER_EACH (node, peer) {
        if (peer->heard_ns != 0) return;
        is_connected |= peer->up;
    }
    if (!is_connected || ++node->membership.unreached_s % EVERY_S != FIRST_S) return;
    log_error("this node reaches other members, but they cannot reach it at the address that it "
              "advertises; check --advertise-peer or --peer, and firewalls",
        "peer=%s", text_or_empty(node->config.peer));
}

void announce_tick(struct node *node)
{
    /* A founder is not ready without its own record, so it does not spend its turn while it cannot propose that. */
    const struct group *meta = node->host.groups[META_RANGE];
    bool founding = node->membership.table.count == 0 && node->config.number == 1;
    if (node->host.now_ns < node->membership.announce_ns ||
        (founding && (!node_serves(node, META_RANGE) || meta->raft.last != meta->applied)))
        return;
    node->membership.announce_ns = node->host.now_ns + ANNOUNCE_MS * MILLISECOND;
    bool told = node_is_announced(node), lost = left_alone(node), known = program_is_told(node);
    if (!(told && known) && node_serves(node, META_RANGE)) decide_self(node);
    if (node->config.io->net.ctx == NULL) return;
    uint8_t bytes[JOIN_MESSAGE_MAX];
    struct join_question own = {.identity = own_identity(node)};
    struct bytes question = bytes_of(bytes, join_question_encode(bytes, &own));
    PEER_EACH (node, peer) {
        if (!peer->addressed) continue;
        bool leads = peer->number == membership_leader(node);
        if (!told || lost || !peer->confirms || (!known && leads))
            wire_send(&node->host, peer->number, NET_CONTROL, WIRE_ANNOUNCE, node->config.number,
                question);
    }
    ask_hints(node, !told || lost, question);
    warn_if_unreachable(node);
}

/* Tells a process that it must not go on. `boot`: the one that is meant; 0: whoever is there. What an earlier process
 * has said may come late, and the answer then finds its successor. */
static void refuse_restart(
    struct node *node, uint16_t number, uint64_t boot, const char *address, const char *why)
{
    const struct member *member = members_by_number(&node->membership.table, number);
    if (member != NULL && member->dropped) {
        send_to_address(node, address,
            (struct message){.type = WIRE_ANNOUNCE, .flags = ANNOUNCE_DROPPED, .group = number});
        return;
    }
    struct peer *peer = peer_of(node, number);
    bool again = peer != NULL && boot != 0 && peer->refused_boot == boot;
    if (!again)
        log_warn(
            "a node is refused", "member=%s why=\"%s\"", host_label(&node->host, number).text, why);
    if (peer != NULL) peer->refused_boot = boot;
    struct buffer out = BUFFER_ON_STACK(8 + MEMBERS_DETAIL_MAX);
    codec_put_u64(&out, boot);
    codec_put_bytes(&out, bytes_of_text(why));
    struct bytes body = buffer_view(&out);
    send_to_address(node, address, (struct message){WIRE_ANNOUNCE, ANNOUNCE_REFUSAL, number, body});
}

void announce_refuse_self(struct node *node, const char *format, ...)
{
    if (node->membership.refused) return;
    node->membership.refused = true;
    TEXT_FORMAT(node->membership.refusal, sizeof node->membership.refusal, format);
    log_error("the cluster refuses this node", "why=\"%s\"", node->membership.refusal);
}

static void note_address(
    struct node *node, uint16_t number, const struct members_identity *identity)
{
    struct peer *peer = peer_of(node, number);
    if (peer == NULL || identity->peer[0] == '\0' || identity->starts.count <= peer->address_start)
        return;
    peer->address_start = identity->starts.count;
    snprintf(peer->address, sizeof peer->address, "%s", identity->peer);
    membership_set_address(node, number, peer->address);
}

/* Where a member is that the table does not have there yet: if all have moved, not everybody has found everybody. */
static void pass_on(struct node *node, uint16_t number, struct bytes question)
{
    PEER_EACH (node, peer) {
        if (!peer->addressed || peer->number == number) continue;
        wire_send(&node->host, peer->number, NET_CONTROL, WIRE_ANNOUNCE, number, question);
    }
}

/* A start is told of that the process which runs now does not have behind it. Those who know of it do not even talk to
 * that process, so it would wait for them for ever. */
static void end_copy(
    struct node *node, uint16_t number, const struct members_identity *told, const char *why)
{
    ASSERT(number != node->config.number);
    const struct peer *peer = peer_of(node, number);
    const struct member *member = members_by_number(&node->membership.table, number);
    uint64_t known = member != NULL ? member->incarnation : 0;
    if (peer != NULL && peer->started > known) known = peer->started;
    bool old_story = told->starts.count < known;
    /* a program that does not fit says nothing of the next process on its folder */
    char unfit[MEMBERS_DETAIL_MAX];
    bool fits = members_understand(&node->membership.table, &told->program, unfit);
    uint64_t boot = fits ? 0 : told->starts.boots[0];
    if (!old_story)
        refuse_restart(node, number, boot, member != NULL ? member->peer : told->peer, why);
}

static void on_hearsay(struct node *node, uint32_t number, const struct members_identity *identity)
{
    struct members_decision decision = {0};
    if (number == 0 || number > NODE_NUMBERS_MAX || number == node->config.number) return;
    if (!starts_take(node, (uint16_t)number, identity, &decision)) {
        end_copy(node, (uint16_t)number, identity, decision.detail);
        return;
    }
    note_address(node, (uint16_t)number, identity);
    if (node_serves(node, META_RANGE)) (void)membership_propose(node, &decision);
}

/* A process may have ended before a leader noted its start: whoever confirmed it says so until the table has it. Else
 * those who were away take an older copy of the folder for the newest, and those who know refuse it, for ever. */
void announce_starts(struct node *node)
{
    uint16_t leader = membership_leader(node);
    PEER_EACH (node, peer) {
        struct join_question question;
        if (peer->question.size == 0) continue;
        struct bytes body = buffer_view(&peer->question);
        const struct member *member = members_by_number(&node->membership.table, peer->number);
        bool told = join_question_decode(body, &question) != OK ||
            (member != NULL &&
                (member->state == MEMBER_REMOVED ||
                    member->incarnation >= question.identity.starts.count));
        if (told) {
            buffer_deinit(&peer->question);
            continue;
        }
        starts_keep(node, peer);
        if (leader == node->config.number) {
            on_hearsay(node, peer->number, &question.identity);
        } else if (leader != 0) {
            wire_send(&node->host, leader, NET_CONTROL, WIRE_ANNOUNCE, peer->number, body);
        }
    }
}

static void note_program(struct node *node, struct peer *peer, const struct release *program)
{
    const char *own = node->config.release->version;
    bool news = !peer->program_heard || strcmp(peer->program.version, program->version) != 0;
    if (news && strcmp(program->version, own) != 0)
        log_info(
            "a member runs another version; new features stay off until all members are upgraded",
            "member=%s version=%s own=%s", host_label(&node->host, peer->number).text,
            program->version[0] != '\0' ? program->version : "older", own);
    peer->program = *program;
    peer->program_heard = true;
}

bool announce_on_message(struct node *node, struct peer *peer, const struct message *message)
{
    uint16_t from = peer->number;
    struct join_question question;
    const struct members_identity *identity = &question.identity;
    if (message->flags == ANNOUNCE_DROPPED) {
        node->membership.dropped |= message->group == node->config.number;
        return true;
    }
    if (message->flags == ANNOUNCE_REFUSAL) {
        /* the answer: this process must not go on */
        struct codec_reader in = {.rest = message->body};
        uint64_t boot = codec_get_u64(&in);
        if (message->group != node->config.number || in.failed) return true;
        if (boot != 0 && boot != own_boot(node)) return true;
        announce_refuse_self(node, "%.*s", (int)in.rest.size, (const char *)in.rest.at);
        return true;
    }
    if (join_question_decode(message->body, &question) != OK) return false;
    if (message->group != from) {
        on_hearsay(node, message->group, identity);
        return true;
    }
    const struct member *member = members_by_number(&node->membership.table, from);
    /* that a member is gone stays true: everybody who knows may say it */
    bool gone = member != NULL && (member->state == MEMBER_REMOVED || member->successor != 0);
    if (gone) {
        refuse_restart(node, from, 0, identity->peer,
            member->successor != 0 ? "another node has taken its place"
                                   : "it was removed from the cluster; start with an empty data "
                                     "directory and --join to come back");
        return true;
    }
    struct members_decision decision = {0};
    if (!starts_take(node, from, identity, &decision)) {
        refuse_restart(node, from, identity->starts.boots[0], identity->peer, decision.detail);
        return true;
    }
    note_address(node, from, identity);
    note_program(node, peer, &identity->program);
    if (member == NULL || strcmp(member->peer, identity->peer) != 0)
        pass_on(node, from, message->body);
    buffer_reset(&peer->question, JOIN_MESSAGE_MAX);
    /* without memory for it the next question, or another peer, tells */
    (void)!buffer_append(&peer->question, message->body.at, message->body.size);
    starts_confirm(node, peer);
    if (node_serves(node, META_RANGE)) (void)membership_propose(node, &decision);
    return true;
}

/* ---- joining ---- */

static void answer_join(struct node *node, const struct members_identity *identity,
    const struct members_decision *decision, bool later)
{
    struct join_result result = {
        .later = later,
        .number = decision->number,
        .ranges = node->config.ranges,
        .replicas = node->membership.table.replicas,
        .level = node->membership.table.goal,
    };
    memcpy(result.store_id, identity->store_id, 16);
    memcpy(result.cluster_id, node->config.cluster_id, 16);
    const struct member *member = members_by_number(&node->membership.table, decision->number);
    if (decision->accepted && member == NULL) return; /* it will ask again */
    if (!decision->accepted && !later)
        log_warn("a node may not join", "name=%s why=\"%s\"", identity->name, decision->detail);
    if (member != NULL) snprintf(result.name, sizeof result.name, "%s", member->name);
    snprintf(result.detail, sizeof result.detail, "%.190s", decision->detail);
    for (uint32_t i = 0; i < node->membership.table.count && result.peer_count < JOIN_PEERS_MAX;
         i++) {
        const struct member *known = &node->membership.table.at[i];
        if (known->state == MEMBER_REMOVED || known->number == decision->number) continue;
        struct join_peer *peer = &result.peers[result.peer_count++];
        peer->number = known->number;
        snprintf(peer->address, sizeof peer->address, "%s", known->peer);
    }
    uint8_t bytes[JOIN_MESSAGE_MAX];
    struct bytes body = bytes_of(bytes, join_answer_encode(bytes, !decision->accepted, &result));
    send_to_address(node, identity->peer, (struct message){.type = WIRE_JOIN_REPLY, .body = body});
}

/* Who asks for a new number has no process under the old one. If there is one, the folder that asks is a copy. */
static bool runs_elsewhere(struct node *node, uint16_t number, struct members_decision *decision)
{
    const struct peer *peer = peer_of(node, number);
    bool runs = number == node->config.number ||
        swim_state(&node->membership.swim, number) == SWIM_ALIVE || (peer != NULL && peer->up);
    if (!runs) return false;
    *decision = (struct members_decision){0};
    const char *name = node_member_name(node, number);
    snprintf(decision->detail, sizeof decision->detail,
        "%s is running; a damaged copy of its data directory must not take its place",
        name != NULL ? name : "that member");
    return true;
}

/* The answer would go to that member. Either it has died a moment ago, then the newcomer is let in when that is
 * known; or the address is wrong. */
static bool address_taken(struct node *node, const struct members_identity *identity)
{
    for (uint32_t i = 0; i < node->membership.table.count; i++) {
        const struct member *member = &node->membership.table.at[i];
        if (member->state == MEMBER_REMOVED || strcmp(member->peer, identity->peer) != 0) continue;
        if (memcmp(member->store_id, identity->store_id, sizeof identity->store_id) == 0) continue;
        if (!membership_looks_alive(node, member->number)) continue;
        log_warn("a node asks to join with the address of a running member; give it another --peer "
                 "address",
            "peer=%s member=%s", identity->peer, member->name);
        return true;
    }
    return false;
}

static void echo(struct node *node, const struct join_question *question)
{
    enum { WARN_EVERY = 16 }; /* requests: about five seconds */
    const struct members_identity *identity = &question->identity;
    if (question->unanswered % WARN_EVERY == 0) {
        log_warn(
            "a node asks to join, but gets no answers at the address that it advertises; check "
            "its --advertise-peer or --peer, and firewalls",
            "name=%s peer=%s", identity->name, identity->peer);
    }
    uint8_t bytes[JOIN_MESSAGE_MAX];
    struct bytes body = bytes_of(bytes, join_echo_encode(bytes, question));
    send_to_address(node, identity->peer, (struct message){.type = WIRE_JOIN_REPLY, .body = body});
}

/* The name belongs to a node that was admitted and has not started. Soon that node has started, or is dropped. */
static bool awaits_name(const struct node *node, const struct members_identity *identity,
    struct members_decision *decision)
{
    const struct member *holder = members_by_name(&node->membership.table, identity->name);
    if (holder == NULL || !membership_may_drop(node, holder) ||
        memcmp(holder->store_id, identity->store_id, MEMBERS_STORE_ID) == 0)
        return false;
    snprintf(decision->detail, sizeof decision->detail,
        "another node was admitted as %s; the name is free in a moment unless that node starts",
        holder->name);
    return true;
}

bool announce_on_join(struct node *node, const struct message *message)
{
    struct join_question question;
    const struct members_identity *identity = &question.identity;
    if (join_question_decode(message->body, &question) != OK) return false;
    uint16_t leader = membership_leader(node);
    /* an older leader would admit the node without an echo */
    bool may_forward = question.unanswered == 0 || node_level(node) >= LEVEL_DROP_JOINS;
    if (may_forward && leader != 0 && leader != node->config.number) {
        wire_send(&node->host, leader, NET_CONTROL, WIRE_JOIN, 0, message->body);
        if (node_reaches(node, leader)) return true;
    }
    /* also without a leader, so that the node can tell a lost majority from a wrong address */
    if (question.unanswered != 0) echo(node, &question);
    if (question.unanswered != 0 || !node_serves(node, META_RANGE) ||
        members_by_number(&node->membership.table, node->config.number) == NULL)
        return true;
    uint16_t numbers[MEMBERS_MAX];
    struct members_alive alive = membership_alive(node, numbers);
    struct members_decision decision;
    if (question.rejoin_number != 0 && !runs_elsewhere(node, question.rejoin_number, &decision)) {
        struct members_identity old = *identity;
        memcpy(old.store_id, question.rejoin_store_id, 16);
        members_decide_rejoin(&node->membership.table, question.rejoin_number, &old,
            identity->store_id, alive, &decision);
    } else if (question.rejoin_number == 0) {
        members_decide_join(&node->membership.table, identity, question.replace, alive, &decision);
        if (membership_is_changed(&decision) && address_taken(node, identity)) return true;
    }
    /* the operator has had the holder of the name replaced; if it seems alive, that is of a moment ago: ask again */
    const struct member *holder = members_by_name(&node->membership.table, identity->name);
    bool ending = holder != NULL && holder->replaceable && question.rejoin_number == 0;
    if (!decision.accepted && ending && membership_looks_alive(node, holder->number)) return true;
    reports_spare_copies(node, &decision);
    enum err gathered =
        membership_is_changed(&decision) ? regroup_before_join(node, decision.detail) : OK;
    if (gathered != OK) {
        decision.accepted = false;
        decision.number = 0;
    }
    if (membership_is_changed(&decision)) {
        /* the answer comes to the next question, when this is committed */
        if (membership_propose(node, &decision) != 0)
            log_info("a node joins", "name=%s number=%u", identity->name, decision.number);
        return true;
    }
    bool later = gathered == ERR_AGAIN ||
        (!decision.accepted && question.rejoin_number == 0 &&
            awaits_name(node, identity, &decision));
    answer_join(node, identity, &decision, later);
    return true;
}
