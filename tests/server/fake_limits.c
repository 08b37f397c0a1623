#include "base/check.h"
#include "cluster/node/backup/past.h"
#include "cluster/node/backup/whole_values.h"
#include "cluster/node/buckets/bucket.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/read/prefetch.h"
#include "cluster/node/read/read.h"
#include "cluster/node/read/read_index.h"
#include "cluster/node/txn/marks.h"
#include "cluster/node/txn/txn.h"
#include "tests/server/fake_node.h"

/* The fake node has no large transactions, no long commands, no estimated counts and no reads at followers.
 * A test sets the clock of its deadlines. */

uint64_t node_awake_ns(const struct node *node)
{
    return node->awake_ns;
}

void node_txn_allow_large(struct node *node)
{
    (void)node;
}

void node_txn_keep_last(struct node *node)
{
    (void)node;
}

void node_txn_compact(struct node *node, struct node_savepoint *savepoint)
{
    (void)node;
    (void)savepoint;
}

bool node_txn_overdraw(struct node *node, size_t size, uint32_t times)
{
    (void)node, (void)size, (void)times;
    return true;
}

bool node_txn_end_overdraft(struct node *node)
{
    (void)node;
    return true;
}

size_t node_txn_limit(const struct node *node)
{
    (void)node;
    return 32 << 20;
}

const char *node_txn_refusal(const struct node *node)
{
    (void)node;
    return "the write is too large";
}

enum limit node_txn_limit_setting(const struct node *node)
{
    (void)node;
    return LIMIT_NONE;
}

enum write_wait node_write_wait(const struct node *node, uint16_t range)
{
    (void)node;
    (void)range;
    return WRITE_WAIT_MEMTABLE;
}

size_t node_request_max(const struct node *node)
{
    (void)node;
    return NODE_REQUEST_SHORT;
}

bool node_command_goes_on(struct node *node, const char *name, bool is_script)
{
    (void)node;
    (void)name;
    (void)is_script;
    return false;
}

void node_command_ended(struct node *node)
{
    (void)node;
}

const struct long_command *node_long_command(const struct node *node, uint16_t number)
{
    (void)node;
    (void)number;
    return NULL;
}

enum err node_kill_script(struct node *node, bool again)
{
    (void)node;
    (void)again;
    return ERR_NOT_FOUND;
}

bool node_is_draining(const struct node *node)
{
    (void)node;
    return false;
}

bool node_is_delayed(const struct node *node)
{
    (void)node;
    return false;
}

bool node_was_delayed_by(const struct node *node, uint16_t number)
{
    return node_is_delayed_by(node, number);
}

bool node_is_delayed_by(const struct node *node, uint16_t number)
{
    (void)node;
    (void)number;
    return false;
}

bool node_script_is_interrupted(const struct node *node)
{
    (void)node;
    return false;
}

bool node_script_is_killed(const struct node *node)
{
    (void)node;
    return false;
}

bool node_txn_take_gc_task(struct node *node, struct node_gc_task *task_out)
{
    (void)node;
    (void)task_out;
    return false;
}

bool node_txn_has_made(const struct node *node, uint16_t range, const uint8_t id[VALUE_ID_SIZE])
{
    (void)node;
    (void)range;
    (void)id;
    return false;
}

/* The fake node never runs out of bucket ids. */

bool node_lacks_ids(const struct node *node)
{
    (void)node;
    return false;
}

void node_end_reclaim(struct node *node, bool may_have_ids)
{
    (void)node;
    (void)may_have_ids;
    UNREACHABLE();
}

bool node_database_may_lose_id(const struct node *node, uint16_t bucket)
{
    (void)node;
    (void)bucket;
    UNREACHABLE();
}

enum err node_databases_close(
    struct node *node, const struct bucket_set *databases, uint32_t *closing_out)
{
    (void)node;
    (void)databases;
    *closing_out = 0;
    return ERR_UNSUPPORTED;
}

enum err node_databases_drop(struct node *node, uint32_t closing, const struct bucket_set *kept)
{
    (void)node;
    (void)closing;
    (void)kept;
    return ERR_UNSUPPORTED;
}

enum err node_range_vouch(struct node *node, uint16_t range, uint32_t closing)
{
    (void)node;
    (void)range;
    (void)closing;
    return ERR_UNSUPPORTED;
}

void node_stays_add_buckets(const struct node *node, uint16_t range, struct bucket_set *set)
{
    (void)node;
    (void)range;
    (void)set;
}

bool node_may_patch_key(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *value)
{
    (void)node, (void)range, (void)bucket, (void)key, (void)value;
    return false;
}

uint8_t *node_rewrite_as(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *value, const struct value *old)
{
    (void)old;
    return node_put_as(node, range, bucket, key, value);
}

bool node_admit_renewal(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *old)
{
    return node_may_patch_key(node, range, bucket, key, old);
}

bool node_renew(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *value)
{
    (void)node, (void)range, (void)bucket, (void)key, (void)value;
    UNREACHABLE();
}

void node_expect_past(struct node *node)
{
    (void)node;
}

bool node_counted_keys(struct node *node, uint16_t bucket)
{
    (void)bucket;
    return node_counted(node);
}

uint64_t node_estimate(struct node *node, uint16_t only_range, uint16_t bucket, uint64_t count)
{
    (void)node, (void)only_range, (void)bucket;
    return count;
}

bool node_counted_roughly(struct node *node)
{
    return node_counted(node);
}

bool node_leads(const struct node *node, uint16_t range)
{
    return node_serves(node, range);
}

uint64_t node_lead_changes(const struct node *node)
{
    (void)node;
    return 0;
}

uint64_t node_next_read_round(const struct node *node)
{
    (void)node;
    return 1;
}

uint32_t node_next_read_round_size(const struct node *node)
{
    (void)node;
    return 0;
}

enum read_index_state node_read_index(const struct node *node, uint16_t range, uint64_t round)
{
    (void)node, (void)range, (void)round;
    return READ_INDEX_UNUSABLE;
}

bool node_read_round_is_open(const struct node *node, uint64_t round)
{
    (void)node, (void)round;
    UNREACHABLE();
}

void node_ask_read_index(struct node *node, uint16_t range)
{
    (void)node, (void)range;
}

int64_t node_read_index_time_ms(const struct node *node, uint16_t range)
{
    (void)node, (void)range;
    UNREACHABLE();
}

/* ---- no bucket has a search index ---- */

bool node_txn_has_marks(const struct node *node)
{
    (void)node;
    return false;
}

struct key_mark node_txn_first_mark(const struct node *node)
{
    (void)node;
    UNREACHABLE();
}

void node_txn_take_mark(struct node *node)
{
    (void)node;
    UNREACHABLE();
}

void node_txn_drop_marks(struct node *node)
{
    (void)node;
}

void node_txn_mark_only_expiry(struct node *node, struct bytes key)
{
    (void)node, (void)key;
}

bool node_txn_flag_stale(struct node *node, uint16_t bucket)
{
    (void)node, (void)bucket;
    UNREACHABLE();
}

bool node_txn_has_written_catalog(const struct node *node)
{
    (void)node;
    return false;
}

uint64_t node_catalog_epoch(const struct node *node)
{
    (void)node;
    return 0;
}

bool node_replace_spreads(const struct node *node, uint16_t bucket, uint16_t source)
{
    (void)node, (void)bucket, (void)source;
    return false;
}

void node_keep_alive(struct node *node)
{
    (void)node;
}

uint64_t node_prefetch_bucket_bytes(struct node *node, uint16_t range, uint16_t bucket)
{
    (void)node, (void)range, (void)bucket;
    return 0;
}
