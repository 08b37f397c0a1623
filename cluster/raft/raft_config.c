#include "cluster/raft/raft_internal.h"

#include <string.h>

#include "base/array.h"
#include "base/codec.h"

/* Who is in the group. An entry's payload: version 1, the three counts, then the nodes as u16. */

enum { CONFIG_VERSION = 1 };

static bool is_sorted_set(const raft_node *nodes, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (nodes[i] == 0 || (i > 0 && nodes[i - 1] >= nodes[i])) return false;
    }
    return true;
}

static bool same_set(const raft_node *a, size_t a_count, const raft_node *b, size_t b_count)
{
    return a_count == b_count && (a_count == 0 || memcmp(a, b, a_count * sizeof *a) == 0);
}

bool raft_config_is_voter(const struct raft_config *config, raft_node node)
{
    return array_has_u16(config->voters, config->voter_count, node) ||
        array_has_u16(config->old_voters, config->old_count, node);
}

bool raft_config_is_learner(const struct raft_config *config, raft_node node)
{
    return array_has_u16(config->learners, config->learner_count, node);
}

bool raft_config_valid(const struct raft_config *config)
{
    if (config->voter_count == 0 || config->voter_count > RAFT_VOTERS_MAX) return false;
    if (config->old_count > RAFT_VOTERS_MAX || config->learner_count > RAFT_LEARNERS_MAX) {
        return false;
    }
    if (!is_sorted_set(config->voters, config->voter_count)) return false;
    if (!is_sorted_set(config->old_voters, config->old_count)) return false;
    if (!is_sorted_set(config->learners, config->learner_count)) return false;
    for (size_t i = 0; i < config->learner_count; i++) {
        if (raft_config_is_voter(config, config->learners[i])) return false;
    }
    return true;
}

static void put_nodes(struct buffer *out, const raft_node *nodes, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        codec_put_u16(out, nodes[i]);
    }
}

static void get_nodes(struct codec_reader *in, raft_node *nodes, size_t count, size_t capacity)
{
    codec_expect(in, count <= capacity);
    for (size_t i = 0; i < count && !in->failed; i++) {
        nodes[i] = codec_get_u16(in);
    }
}

size_t raft_config_encode(uint8_t *at, const struct raft_config *config)
{
    ASSERT(raft_config_valid(config));
    struct buffer out = buffer_fixed(at, RAFT_CONFIG_BYTES_MAX);
    codec_put_u8(&out, CONFIG_VERSION);
    codec_put_u8(&out, config->voter_count);
    codec_put_u8(&out, config->old_count);
    codec_put_u8(&out, config->learner_count);
    put_nodes(&out, config->voters, config->voter_count);
    put_nodes(&out, config->old_voters, config->old_count);
    put_nodes(&out, config->learners, config->learner_count);
    return out.size;
}

enum err raft_config_decode(struct bytes bytes, struct raft_config *config_out)
{
    struct codec_reader in = {.rest = bytes};
    if (codec_get_u8(&in) != CONFIG_VERSION) return ERR_CORRUPT;
    struct raft_config config = {0};
    config.voter_count = codec_get_u8(&in);
    config.old_count = codec_get_u8(&in);
    config.learner_count = codec_get_u8(&in);
    get_nodes(&in, config.voters, config.voter_count, RAFT_VOTERS_MAX);
    get_nodes(&in, config.old_voters, config.old_count, RAFT_VOTERS_MAX);
    get_nodes(&in, config.learners, config.learner_count, RAFT_LEARNERS_MAX);
    if (!codec_at_end(&in) || !raft_config_valid(&config)) return ERR_CORRUPT;
    *config_out = config;
    return OK;
}

static bool majority_in(
    const raft_node *nodes, size_t count, bool (*has)(void *ctx, raft_node node), void *ctx)
{
    size_t yes = 0;
    for (size_t i = 0; i < count; i++) {
        yes += has(ctx, nodes[i]);
    }
    return yes > count / 2;
}

bool raft_config_majority(
    const struct raft_config *config, bool (*has)(void *ctx, raft_node node), void *ctx)
{
    if (!majority_in(config->voters, config->voter_count, has, ctx)) return false;
    if (config->old_count == 0) return true;
    return majority_in(config->old_voters, config->old_count, has, ctx);
}

static uint64_t reached_in(const raft_node *nodes, size_t count,
    uint64_t (*value_of)(const struct raft *raft, raft_node node), const struct raft *raft)
{
    uint64_t sorted[RAFT_VOTERS_MAX + RAFT_LEARNERS_MAX];
    for (size_t i = 0; i < count; i++) {
        uint64_t value = value_of(raft, nodes[i]);
        size_t at = i;
        for (; at > 0 && sorted[at - 1] < value; at--) {
            sorted[at] = sorted[at - 1];
        }
        sorted[at] = value;
    }
    return count == 0 ? 0 : sorted[count / 2];
}

uint64_t raft_config_reached(const struct raft_config *config,
    uint64_t (*value_of)(const struct raft *raft, raft_node node), const struct raft *raft)
{
    uint64_t reached = reached_in(config->voters, config->voter_count, value_of, raft);
    if (config->old_count > 0) {
        uint64_t old = reached_in(config->old_voters, config->old_count, value_of, raft);
        if (old < reached) reached = old;
    }
    return reached;
}

void raft_config_leave(const struct raft_config *joint, struct raft_config *out)
{
    ASSERT(joint->old_count > 0);
    struct raft_config left = *joint;
    left.old_count = 0;
    memset(left.old_voters, 0, sizeof left.old_voters);
    *out = left;
}

static size_t count_missing(
    const raft_node *nodes, size_t count, const raft_node *in, size_t in_count)
{
    size_t missing = 0;
    for (size_t i = 0; i < count; i++) {
        missing += !array_has_u16(in, in_count, nodes[i]);
    }
    return missing;
}

bool raft_config_may_follow(const struct raft_config *from, const struct raft_config *to)
{
    if (from->old_count > 0) {
        return to->old_count == 0 &&
            same_set(from->voters, from->voter_count, to->voters, to->voter_count);
    }
    if (to->old_count > 0) {
        return same_set(from->voters, from->voter_count, to->old_voters, to->old_count);
    }
    return count_missing(from->voters, from->voter_count, to->voters, to->voter_count) +
        count_missing(to->voters, to->voter_count, from->voters, from->voter_count) <=
        1;
}

void raft_config_apply(struct raft *raft, const struct raft_config *config, uint64_t index)
{
    ASSERT(index > raft->config_index);
    ASSERT(raft_config_valid(config));
    raft->config_before = raft->config;
    raft->config_before_index = raft->config_index;
    raft->config = *config;
    raft->config_index = index;
    raft_progress_sync(raft);
}

void raft_config_roll_back(struct raft *raft)
{
    /* one step is enough: a leader appends a change only after the one before is committed */
    raft->config = raft->config_before;
    raft->config_index = raft->config_before_index;
    ASSERT(raft->config_index <= raft->last);
    raft_progress_sync(raft);
}

void raft_config_reset(struct raft *raft, const struct raft_config *config, uint64_t index)
{
    raft->config = *config;
    raft->config_index = index;
    raft->config_before = *config;
    raft->config_before_index = index;
    raft_progress_sync(raft);
}
