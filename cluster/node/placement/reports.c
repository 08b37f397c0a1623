#include <stdio.h>

#include "base/text.h"
#include "cluster/node/membership/membership_internal.h"

/* Leaders tell everybody how their ranges are doing: who has a copy, how far it is, and a hash to compare. What a node
 * says of the cluster to those who ask comes from that. */

enum {
    HEARSAY_MS = 5000, /* what is older is not passed on */
    COUNTED_MS = 1500, /* nor is an older count of keys */
    REPLICAS_TOLD = 16,
    REPORT_MAX = 72 + 16 * REPLICAS_TOLD, /* bytes */
    REPORT_CONFIG_COMMITTED = 1, /* the configuration is committed */
    REPORT_JOINT = 2,
};

/* By number, and first those who vote: there may be more copies than places. */
static uint32_t sort_in(
    struct node_replica *out, uint32_t count, const struct node_replica *replica)
{
    uint32_t at = count;
    while (at > 0 &&
        (replica->voter != out[at - 1].voter ? replica->voter
                                             : replica->number < out[at - 1].number))
        at--;
    if (at == REPLICAS_TOLD) return count;
    uint32_t kept = count < REPLICAS_TOLD ? count : REPLICAS_TOLD - 1;
    memmove(out + at + 1, out + at, (kept - at) * sizeof *out);
    out[at] = *replica;
    return kept + 1;
}

static bool is_incoming(const struct raft_config *config, uint16_t number)
{
    return config->old_count > 0 && array_has_u16(config->voters, config->voter_count, number) &&
        !array_has_u16(config->old_voters, config->old_count, number);
}

/* Whoever the configuration names, also one that the table here does not know yet: a replica that is not named gives up
 * its data. */
static uint32_t replicas_of(struct group *group, struct node_replica out[REPLICAS_TOLD])
{
    const struct raft *raft = &group->raft;
    uint16_t self = group->host->config.number;
    bool named =
        raft_config_is_voter(&raft->config, self) || raft_config_is_learner(&raft->config, self);
    uint32_t count = 0;
    if (named) {
        out[count++] = (struct node_replica){.number = self,
            .voter = raft_config_is_voter(&raft->config, self),
            .is_incoming = is_incoming(&raft->config, self),
            .local = true,
            .faulty = health_is_faulty(group->health),
            .whole = copy_is_whole(group),
            .match = raft->last};
    }
    /* the core keeps one for every other node of the configuration, whether it leads or not */
    for (uint32_t i = 0; i < raft->progress_count; i++) {
        const struct raft_progress *progress = &raft->progress[i];
        struct node_replica replica = {.number = progress->node,
            .voter = raft_config_is_voter(&raft->config, progress->node),
            .is_incoming = is_incoming(&raft->config, progress->node),
            .whole = copy_of_peer_is_whole(group, progress),
            .match = progress->match};
        count = sort_in(out, count, &replica);
    }
    return count;
}

static size_t encode(const struct range_report *report, struct index_hash hash, uint8_t *at)
{
    struct buffer out = buffer_fixed(at, REPORT_MAX);
    codec_put_u64(&out, report->term);
    codec_put_u64(&out, report->applied);
    codec_put_u64(&out, report->committed);
    codec_put_u64(&out, report->config_index);
    codec_put_u64(&out, hash.index);
    codec_put_u64(&out, hash.hash);
    codec_put_u64(&out, report->count);
    codec_put_u64(&out, report->keys);
    codec_put_u64(
        &out, (report->settled ? REPORT_CONFIG_COMMITTED : 0) | (report->joint ? REPORT_JOINT : 0));
    for (uint32_t i = 0; i < report->count; i++) {
        const struct node_replica *from = &report->replicas[i];
        codec_put_u64(&out,
            from->number | (uint64_t)from->voter << 16 | (uint64_t)from->whole << 17 |
                (uint64_t)from->is_incoming << 18);
        codec_put_u64(&out, from->match);
    }
    return out.size;
}

/* What the leader of a range says about it. */
static struct range_report report_of(struct group *group)
{
    const struct raft *raft = &group->raft;
    ASSERT(raft->role == RAFT_LEADER);
    struct range_report report = {.term = raft->term,
        .applied = group->applied,
        .committed = raft->commit,
        .config_index = raft->config_index,
        .leader = group->host->config.number,
        .settled = raft->config_index <= raft->commit,
        .joint = raft->config.old_count > 0};
    const struct lead *lead = lead_of(group);
    if (lead->keys_ns != 0 && group->host->now_ns - lead->keys_ns < (uint64_t)COUNTED_MS * 1000000)
        report.keys = lead->keys + 1;
    report.count = replicas_of(group, report.replicas);
    for (uint32_t i = 0; i < report.count; i++) {
        /* what this leader may say it has is what a restart would find */
        if (report.replicas[i].local) report.replicas[i].match = raft->persisted;
    }
    return report;
}

static size_t encode_report(struct group *group, uint8_t *at)
{
    ASSERT(group->reported <= group->raft.commit); /* what was committed stays so */
    const struct index_hash *hash = &group->hashes[group->hash_at];
    if (group->hash_index != hash->index) {
        group->hash_index = hash->index;
        memset(group->peer_hash, 0, sizeof group->peer_hash);
    }
    struct range_report report = report_of(group);
    group->reported = group->raft.commit;
    return encode(&report, *hash, at);
}

bool reports_on_address(struct node *node, const struct peer *peer, struct bytes address)
{
    char text[MEMBERS_ADDRESS_MAX];
    if (peer->addressed || address.size == 0) return true;
    /* what is behind its end is for later versions */
    const uint8_t *end = memchr(address.at, 0, address.size);
    if (end != NULL) address.size = (size_t)(end - address.at);
    if (address.size == 0 || address.size >= sizeof text) return false;
    memcpy(text, address.at, address.size);
    text[address.size] = '\0';
    membership_set_address(node, peer->number, text);
    return true;
}

/* Who is told about a range by its leader: those with a replica, those that shall have one, and those that know of
 * everything. Others read it in a digest. */
static bool concerns(const struct group *group, uint16_t number)
{
    const struct node *node = node_of(group->host);
    const struct place_range *wanted = &node->membership.placement[group->id];
    if (membership_informed(node, number) || place_has(wanted, number)) return true;
    const struct raft_config *config = &group->raft.config;
    return raft_config_is_voter(config, number) || raft_config_is_learner(config, number);
}

void reports_send(struct node *node)
{
    uint8_t bytes[REPORT_MAX];
    struct bytes address = bytes_of_text(text_or_empty(node->config.peer));
    bool told[MEMBERS_MAX] = {false};
    for (uint32_t i = 0; i < node->host.group_slots; i++) {
        if (node->membership.alone && node->host.at_rest[i]) continue; /* nobody listens */
        struct group *group = node->host.groups[i];
        if (group == NULL || group->raft.role != RAFT_LEADER) continue;
        size_t size = encode_report(group, bytes);
        for (uint32_t m = 0; m < node->membership.table.count; m++) {
            const struct member *member = &node->membership.table.at[m];
            if (member->state == MEMBER_REMOVED || member->number == node->config.number) continue;
            if (!concerns(group, member->number)) continue;
            told[m] = true;
            wire_send(
                &node->host, member->number, NET_CONTROL, WIRE_REPORT, i, bytes_of(bytes, size));
        }
    }
    /* A node that was down while members came has a table without them, and could not answer a leader among them. */
    for (uint32_t m = 0; m < node->membership.table.count; m++) {
        if (!told[m]) continue;
        wire_send(&node->host, node->membership.table.at[m].number, NET_CONTROL, WIRE_ADDRESS, 0,
            address);
    }
}

/* compares with what this replica had at the same index and tells the leader */
static void compare_hash(
    struct node *node, uint16_t from, struct group *group, uint64_t index, uint64_t hash)
{
    if (index == 0) return;
    for (int i = 0; i < HASHES_KEPT; i++) {
        if (group->hashes[i].index != index) continue;
        if (group->hashes[i].hash != hash)
            log_error("this replica differs from its leader; check this node's disk and memory",
                "range=%u index=%llu", group->id, (unsigned long long)index);
        uint64_t words[] = {index, group->hashes[i].hash};
        wire_send_words(&node->host, from, NET_CONTROL, WIRE_HASH, group->id, words, 2);
        return;
    }
}

/* A committed configuration that a leader reports is at least as new as the one here. One that is here only, from an
 * earlier term, will never be committed. */
static bool is_current(const struct group *group, const struct range_report *report)
{
    const struct raft *raft = &group->raft;
    bool undone =
        raft->config_index > raft->commit && report->term > raft_term_at(raft, raft->config_index);
    return report->config_index >= raft->config_index || undone;
}

/* A configuration that does not name this node's replica: its data goes when that stays so. */
static void look_for_self(
    struct node *node, struct group *group, const struct range_report *report, bool named)
{
    /* a change that is not committed may still be undone */
    if (named || !report->settled || !is_current(group, report)) {
        group->stale_ns = 0;
    } else if (group->stale_ns == 0) {
        group->stale_ns = node->host.now_ns;
    }
}

/* Not well-formed: false. */
static bool decode(const struct node *node, uint16_t leader, struct bytes body,
    struct range_report *report_out, struct index_hash *hash_out)
{
    struct codec_reader in = {.rest = body};
    *report_out = (struct range_report){.leader = leader, .term = codec_get_u64(&in)};
    report_out->applied = codec_get_u64(&in);
    report_out->committed = codec_get_u64(&in);
    report_out->config_index = codec_get_u64(&in);
    hash_out->index = codec_get_u64(&in);
    hash_out->hash = codec_get_u64(&in);
    uint64_t count = codec_get_u64(&in);
    report_out->keys = codec_get_u64(&in);
    uint64_t flags = codec_get_u64(&in);
    report_out->settled = (flags & REPORT_CONFIG_COMMITTED) != 0;
    report_out->joint = (flags & REPORT_JOINT) != 0;
    if (count > REPLICAS_TOLD) return false;
    while (report_out->count < count) {
        uint64_t word = codec_get_u64(&in);
        report_out->replicas[report_out->count++] = (struct node_replica){
            .number = (uint16_t)word,
            .voter = (word >> 16 & 1) != 0,
            .whole = (word >> 17 & 1) != 0,
            .is_incoming = (word >> 18 & 1) != 0,
            .match = codec_get_u64(&in),
            .local = (uint16_t)word == node->config.number,
        };
    }
    return !in.failed;
}

static bool names(const struct range_report *report, uint16_t number)
{
    for (uint32_t i = 0; i < report->count; i++) {
        if (report->replicas[i].number == number) return true;
    }
    return false;
}

bool reports_on_message(struct node *node, uint16_t from, const struct message *message)
{
    struct range_report told;
    struct index_hash hash;
    if (!wire_check(&node->host, message, 0)) return true;
    if (!decode(node, from, message->body, &told, &hash)) return false;
    struct range_report *report = &node->host.reports[message->group];
    if (told.term < report->term) return true;
    *report = told;
    report->heard_ns = node->host.now_ns;
    struct group *group = node->host.groups[message->group];
    if (group == NULL) return true;
    bool named = names(report, node->config.number);
    if (named && report->term == group->raft.term)
        compare_hash(node, from, group, hash.index, hash.hash);
    look_for_self(node, group, report, named);
    return true;
}

void reports_copy(struct node *node, uint32_t range, struct buffer *out)
{
    struct group *group = node->host.groups[range];
    bool leads = group != NULL && group->raft.role == RAFT_LEADER;
    struct range_report report = leads ? report_of(group) : node->host.reports[range];
    uint64_t age_ms = leads ? 0 : (node->host.now_ns - report.heard_ns) / 1000000;
    if (report.leader == 0 || report.count == 0 || age_ms > HEARSAY_MS) return;
    uint8_t bytes[REPORT_MAX];
    size_t size = encode(&report, (struct index_hash){0}, bytes);
    digest_add(out, (uint16_t)range, report.leader, (uint16_t)age_ms, bytes_of(bytes, size));
}

bool reports_take(
    struct node *node, uint32_t range, uint16_t leader, uint32_t age_ms, struct bytes body)
{
    struct range_report told;
    struct index_hash hash;
    if (range >= node->host.group_slots || leader == 0 || !decode(node, leader, body, &told, &hash))
        return false;
    struct range_report *report = &node->host.reports[range];
    uint64_t age_ns = (uint64_t)age_ms * 1000000;
    told.heard_ns = node->host.now_ns > age_ns ? node->host.now_ns - age_ns : 1;
    if (told.term < report->term || told.heard_ns <= report->heard_ns) return true;
    *report = told;
    struct group *group = node->host.groups[range];
    if (group != NULL) look_for_self(node, group, report, names(report, node->config.number));
    return true;
}

/* ---- what others may ask ---- */

enum node_state node_member_state(
    const struct node *node, uint16_t number, struct node_load *load_out)
{
    *load_out = load_of(node, number);
    return number == node->config.number
        ? NODE_STATE_ALIVE
        : (enum node_state)swim_state(&node->membership.swim, number);
}

static struct release program_of(const struct node *node, const struct member *member)
{
    const struct peer *peer = peer_find(node, member->number);
    if (member->number == node->config.number) return *node->config.release;
    return member->program.highest != 0 || peer == NULL ? member->program : peer->program;
}

/* Its own it knows also while a leader of an older version keeps them out of the table. */
static void describe_ports(
    const struct node *node, const struct member *member, struct node_member *to)
{
    bool own = to->number == node->config.number;
    snprintf(to->tls_resp, sizeof to->tls_resp, "%s",
        own ? text_or_empty(node->config.tls_resp) : member->tls_resp);
    snprintf(to->tls_http, sizeof to->tls_http, "%s",
        own ? text_or_empty(node->config.tls_http) : member->tls_http);
    snprintf(to->sentinel, sizeof to->sentinel, "%s",
        own ? text_or_empty(node->config.sentinel) : member->sentinel);
    snprintf(to->peer_ip, sizeof to->peer_ip, "%s",
        own ? text_or_empty(node->config.peer_ip) : member->peer_ip);
}

uint32_t node_members(const struct node *node, struct node_member *out, uint32_t max)
{
    uint32_t count = 0;
    /* in the first moments its own record is not committed yet */
    if (members_by_number(&node->membership.table, node->config.number) == NULL && max > 0) {
        struct node_member *to = &out[count++];
        *to = (struct node_member){.number = node->config.number,
            .weight = node->config.weight == 0 ? PLACE_WEIGHT_ONE : node->config.weight,
            .program = *node->config.release};
        snprintf(to->name, sizeof to->name, "%s", node->name);
        snprintf(to->peer, sizeof to->peer, "%s", text_or_empty(node->config.peer));
        snprintf(to->resp, sizeof to->resp, "%s", text_or_empty(node->config.resp));
        snprintf(to->http, sizeof to->http, "%s", text_or_empty(node->config.http));
        snprintf(to->zone, sizeof to->zone, "%s", text_or_empty(node->config.zone));
        describe_ports(node, NULL, to);
        to->load = node->load;
    }
    for (uint32_t i = 0; i < node->membership.table.count; i++) {
        const struct member *member = &node->membership.table.at[i];
        if (member->state == MEMBER_REMOVED) continue;
        if (count < max) {
            struct node_member *to = &out[count];
            *to = (struct node_member){.number = member->number,
                .weight = member->weight,
                .starts = member->incarnation,
                .program = program_of(node, member)};
            to->state = node_member_state(node, member->number, &to->load);
            snprintf(to->name, sizeof to->name, "%s", member->name);
            snprintf(to->peer, sizeof to->peer, "%s", member->peer);
            snprintf(to->resp, sizeof to->resp, "%s", member->resp);
            snprintf(to->http, sizeof to->http, "%s", member->http);
            snprintf(to->zone, sizeof to->zone, "%s", member->zone);
            describe_ports(node, member, to);
        }
        count++;
    }
    return count;
}

bool node_member_stays(const struct node *node, uint16_t number)
{
    const struct member *member = members_by_number(&node->membership.table, number);
    return member != NULL && member->state != MEMBER_LEAVING && member->state != MEMBER_REMOVED;
}

uint16_t node_joined(const struct node *node)
{
    return (uint16_t)(node->membership.table.next_number - 1);
}

bool node_member_addresses(const struct node *node, uint16_t number, bool tls,
    const char **resp_out, const char **peer_out)
{
    const struct member *member = members_by_number(&node->membership.table, number);
    if (member == NULL) return false;
    *resp_out = tls ? member->tls_resp : member->resp;
    *peer_out = member->peer;
    return true;
}

/* The others go on without this node, which has a copy for some seconds yet and hears no leader. */
static bool is_left_out(const struct group *group, const struct range_report *report)
{
    return group->raft.leader == 0 && !names(report, group->host->config.number);
}

void node_range_status(const struct node *node, uint16_t range, struct node_range *out)
{
    ASSERT(range < node->host.group_slots);
    *out = (struct node_range){.id = range, .catching_up = 1};
    struct group *group = group_of(&node->host, range);
    const struct range_report *report = &node->host.reports[range];
    /* A node that was left out has the old configuration, and may have raised the term since in vain. A replica
     * learns of a change from its log before the next report comes. */
    bool told = group != NULL && report->count > 0 && is_current(group, report) &&
        (report->term >= group->raft.term || report->config_index > group->raft.config_index);
    if (group != NULL && (group->raft.role == RAFT_LEADER || !told)) {
        out->replica_count = replicas_of(group, out->replicas);
        out->config_index = group->raft.config_index;
        out->config_committed = group->raft.config_index <= group->raft.commit;
    } else {
        out->replica_count = report->count;
        out->config_index = report->config_index;
        out->config_committed = report->settled;
        memcpy(out->replicas, report->replicas, sizeof out->replicas);
    }
    bool fresh = report->heard_ns != 0 &&
        node->host.now_ns - report->heard_ns <
            UINT64_C(5000000000) + node->membership.digest_wait_ns;
    if (group != NULL && group->raft.last > 0 && !(told && is_left_out(group, report))) {
        out->term = group->raft.term;
        out->leader = group->raft.leader;
        out->applied = group->applied;
        out->committed = group->raft.commit;
        out->changing =
            group->raft.config.old_count > 0 || group->raft.config_index > group->raft.commit;
        out->catching_up = catchup_progress(group);
    } else {
        out->term = report->term;
        out->applied = report->applied;
        out->committed = report->committed;
        out->leader = fresh ? report->leader : 0;
    }
}

uint32_t node_copies(const struct node *node)
{
    uint32_t fewest = UINT32_MAX;
    for (uint32_t range = 1; range <= node->config.ranges; range++) {
        struct node_range status;
        uint32_t voters = 0;
        node_range_status(node, (uint16_t)range, &status);
        for (uint32_t i = 0; i < status.replica_count; i++)
            voters += status.replicas[i].voter;
        if (voters < fewest) fewest = voters;
    }
    return fewest;
}

/* ---- copies that are needed ---- */

/* The decision gives up what a member has: it is replaced or renewed, or removed while it is dead. */
static bool gives_up(const struct node *node, const struct member *after)
{
    const struct member *before = members_by_number(&node->membership.table, after->number);
    if (before == NULL || !before->joined) return false;
    bool replaced =
        after->successor != before->successor || after->replaceable > before->replaceable;
    bool removed = after->state == MEMBER_LEAVING && before->state != MEMBER_LEAVING;
    return replaced || (removed && !membership_looks_alive(node, after->number));
}

/* What is known about the range now; false: too little. */
static bool range_known(
    const struct node *node, uint16_t id, struct node_range *out, bool *joint_out)
{
    node_range_status(node, id, out);
    const struct group *group = node->host.groups[id];
    if (group != NULL && group->raft.role == RAFT_LEADER) {
        *joint_out = group->raft.config.old_count > 0;
        return raft_serving(&group->raft);
    }
    const struct range_report *report = &node->host.reports[id];
    if (report->heard_ns == 0 ||
        node->host.now_ns - report->heard_ns > (uint64_t)COPY_FRESH_MS * 1000000)
        return false;
    *joint_out = report->joint;
    out->replica_count = report->count;
    memcpy(out->replicas, report->replicas, sizeof out->replicas);
    return true;
}

/* So many of the range's voters look dead that the others elect nobody, as far as this node knows: their names. */
static uint32_t lost_voters(
    const struct node *node, const struct node_range *range, const char *names_out[16])
{
    const struct group *group = node->host.groups[range->id];
    bool joint =
        node->host.reports[range->id].joint || (group != NULL && group->raft.config.old_count > 0);
    uint32_t voters = 0, dead = 0;
    for (uint32_t i = 0; i < range->replica_count; i++) {
        const struct node_replica *replica = &range->replicas[i];
        const char *name = node_member_name(node, replica->number);
        voters += replica->voter;
        if (replica->voter && name != NULL && !membership_looks_alive(node, replica->number))
            names_out[dead++] = name;
    }
    /* of two sets each needs its own majority, and one may be small */
    return joint || dead * 2 >= voters ? dead : 0;
}

/* True: detail says who has to come back before member `name` can be given up. */
static bool has_lost_majority(const struct node *node, const struct node_range *range,
    const char *name, char *detail, size_t detail_size)
{
    const char *lost[16];
    uint32_t count = lost_voters(node, range, lost);
    if (count == 0) return false;
    snprintf(detail, detail_size,
        "range %u has lost its majority; %s cannot be removed or replaced until you start one of "
        "the range's members that look dead:",
        (unsigned)range->id, name);
    for (uint32_t i = 0; i < count; i++)
        text_append(detail, detail_size, "%s %s", i == 0 ? "" : ",", lost[i]);
    return true;
}

/* Every range keeps a majority of whole copies when that of member `number` is given up. False: detail says which does
 * not, or that it is not known yet. For the meta group's leader. */
static bool copies_without(struct node *node, uint16_t number, char *detail, size_t detail_size)
{
    const char *name = node_member_name(node, number);
    if (name == NULL) name = "the node";
    for (uint32_t id = 0; id < node->host.group_slots; id++) {
        struct node_range range;
        bool joint = false;
        bool known = range_known(node, (uint16_t)id, &range, &joint);
        if (!known && has_lost_majority(node, &range, name, detail, detail_size)) return false;
        if (!known || joint) {
            return text_refuse(detail, detail_size,
                "range %u %s, so it is not known which replicas are complete; %s cannot be removed "
                "or replaced until then: try again in a moment",
                (unsigned)id,
                joint ? "is changing its replicas" : "has no leader that answered recently", name);
        }
        uint32_t voters = 0, whole = 0;
        uint16_t filling = 0;
        bool holds = false;
        for (uint32_t i = 0; i < range.replica_count; i++) {
            const struct node_replica *replica = &range.replicas[i];
            if (!replica->voter) continue;
            voters++;
            holds = holds || replica->number == number;
            if (replica->number == number) continue;
            whole += replica->whole;
            if (!replica->whole) filling = replica->number;
        }
        if (!holds || whole >= voters / 2 + 1) continue;
        const char *other = filling == 0 ? NULL : node_member_name(node, filling);
        return text_refuse(detail, detail_size,
            "without %s range %u would have %u complete replicas of %u, no majority%s%s%s", name,
            (unsigned)id, (unsigned)whole, (unsigned)voters, other == NULL ? "" : "; wait until ",
            other == NULL ? "" : other, other == NULL ? "" : " has caught up, or start it");
    }
    return true;
}

void reports_spare_copies(struct node *node, struct members_decision *decision)
{
    for (uint32_t i = 0; decision->accepted && i < decision->changed_count; i++) {
        const struct member *after = &decision->changed[i];
        char detail[MEMBERS_DETAIL_MAX];
        if (!gives_up(node, after)) continue;
        if (copies_without(node, after->number, detail, sizeof detail)) continue;
        *decision = (struct members_decision){0};
        memcpy(decision->detail, detail, sizeof detail);
    }
}
