#include "cluster/node/backup/salvage.h"

#include "cluster/node/node_internal.h"

/* A follower learns of a commit after the client does, so the entries that it has not applied may be acknowledged
 * writes. The others among them have an unknown outcome, which allows them too. */
static enum err add_log(const struct group *group, struct image *image, struct backup_range *offer)
{
    const struct entry *entry;
    while ((entry = entries_get(&group->entries, offer->index + 1)) != NULL) {
        ASSERT(entry->term >= offer->term);
        offer->index = entry->index;
        offer->term = entry->term;
        struct bytes data = bytes_of(entry->data, entry->size);
        if (!group_takes_effect(group, entry->term, entry->kind, data, group->raft.last)) continue;
        struct bytes effects = entry_effects(entry->kind, data);
        TRY(image_add_entry(image, entry->index, effects, entry->index <= group->whole_from));
        offer->hash = effects_hash(offer->hash, entry->index, effects);
    }
    return offer->index >= group->whole_from ? OK : ERR_GAP;
}

/* In a large cluster, most members have range 0 only as a copy, which has no term. */
static enum err add_table_copy(struct node *node, struct image *image, struct backup_range *offer)
{
    uint8_t clear[EFFECT_HEADER];
    offer->index = node->membership.copied;
    for (uint16_t bucket = META_BUCKET; bucket <= (uint16_t)MEMBER_BUCKET; bucket++) {
        (void)effect_encode(
            clear, &(struct effect){.kind = EFFECT_CLEAR_BUCKET, .bucket = bucket}, 0);
        TRY(image_add_entry(image, offer->index, bytes_of(clear, sizeof clear), false));
    }
    struct bytes effects = bytes_skip(buffer_view(&node->membership.copy), sizeof offer->index);
    return image_add_entry(image, offer->index, effects, false);
}

bool salvage_offer(
    struct node *node, struct image *image, uint16_t range, struct backup_range *offer_out)
{
    const struct group *group = node->host.groups[range];
    if (!image_has(image, range)) return false;
    *offer_out = (struct backup_range){.wall_ms = node->now_ms,
        .entries = image_estimate(image, range),
        .flags = BACKUP_RANGE_IN_DOUBT};
    bool has_replica = group != NULL && group->raft.last > 0 && health_trusts_data(group->health);
    if (range == META_RANGE && node->membership.copy.size > 0 &&
        (!has_replica || node->membership.copied > group->raft.last))
        return add_table_copy(node, image, offer_out) == OK;
    if (!has_replica) return false;
    offer_out->index = group->applied;
    offer_out->term = group->applied_term;
    offer_out->hash = group->hash;
    if (group->damage != DAMAGE_NONE) offer_out->flags |= SALVAGE_DAMAGED;
    const struct raft_config *config = &group->raft.config;
    bool is_member = raft_config_is_voter(config, node->config.number) ||
        raft_config_is_learner(config, node->config.number);
    if (range != META_RANGE && (group->stale_ns != 0 || !is_member))
        offer_out->flags |= BACKUP_RANGE_GONE;
    enum err err = add_log(group, image, offer_out);
    if (err != OK) {
        log_warn("this replica is incomplete or damaged, and is left out of the salvage",
            "range=%u error=%s", range, err_name(err));
    }
    return err == OK;
}

/* A damaged value would end the backup. Among replicas in doubt, Raft's rule for votes decides. */
static bool is_better(const struct backup_range *offer, const struct backup_range *best)
{
    enum { FLAWS = SALVAGE_DAMAGED | BACKUP_RANGE_IN_DOUBT };
    if ((offer->flags & FLAWS) != (best->flags & FLAWS))
        return (offer->flags & FLAWS) < (best->flags & FLAWS);
    if (offer->term != best->term && offer->term != 0 && best->term != 0)
        return offer->term > best->term;
    return offer->index > best->index;
}

bool salvage_choose(struct backup_range *best, const struct backup_range *offer)
{
    bool has_replica = (best->flags & offer->flags & BACKUP_RANGE_GONE) == 0;
    bool is_chosen = best->index == 0 || is_better(offer, best);
    if (is_chosen) *best = *offer;
    if (has_replica) best->flags &= (uint8_t)~BACKUP_RANGE_GONE;
    return is_chosen;
}
