#include "exec/call/plan.h"

#include "base/text.h"
#include "exec/call/hooks.h"

struct plan plan_refusef(const struct call *call, enum answer_error error, const char *format, ...)
{
    char text[sizeof call->host->plan_text];
    if (read_phase_gives_up()) return plan_refuse(error, "");
    TEXT_FORMAT(text, sizeof text, format);
    return plan_refuse(error, memcpy(call->host->plan_text, text, sizeof text));
}

struct plan plan_abort_exec(const struct call *call, struct plan refusal)
{
    if (call->command == NULL || !command_has(call->command, COMMAND_EXEC)) return refusal;
    return plan_refusef(call, ANSWER_DISCARDED, DISCARDED_BECAUSE "%s %s",
        answer_word(refusal.error), refusal.text);
}

struct plan plan_await_level(const struct call *call)
{
    struct op_host *host = call->host;
    uint64_t now_ns = host->turn_ns(host->ctx);
    if (host->level_due_ns == 0) host->level_due_ns = now_ns + host->deadline_ns;
    if (now_ns < host->level_due_ns) return plan_wait(RETRY_METADATA);
    return plan_refuse(ANSWER_AGAIN, JUST_STARTED_TEXT);
}

struct plan plan_await_layout(const struct call *call)
{
    if (call->execution != NULL) call->execution->awaits = NODE_AWAITS_OPENING;
    return plan_wait(RETRY_LAYOUT);
}

struct plan plan_for_access(const struct call *call, enum node_access access)
{
    if (access == NODE_ACCESS_OVERDUE) return plan_refuse(ANSWER_AGAIN, BUCKET_CLOSED_TEXT);
    return access == NODE_ACCESS_CLOSED ? plan_await_layout(call) : plan_of(PLAN_PASS);
}

struct plan plan_for_lock(struct node *node, uint16_t bucket, bool writes)
{
    enum node_lock lock = node_bucket_lock(node, bucket);
    if (lock == NODE_LOADING) {
        return plan_refuse(ANSWER_LOADING,
            "the bucket is being copied from Redis; `duramen status` shows the migration");
    }
    if (lock == NODE_UNLOCKED || !writes) return plan_of(PLAN_PASS);
    return plan_refuse(ANSWER_READ_ONLY,
        "the bucket follows a Redis; `duramen follow --promote` opens it for writes");
}

struct plan plan_for_restore(struct op_host *host, uint16_t range, uint16_t bucket, bool flushes)
{
    if ((flushes && bucket == NODE_ALL_BUCKETS) || !exec_hooks.is_restoring(host, range, bucket))
        return plan_of(PLAN_PASS);
    if (exec_hooks.is_restoring(host, range, NODE_ALL_BUCKETS)) {
        return plan_refuse(ANSWER_LOADING,
            "the cluster is being restored; if `duramen restore` has stopped, run it again, or "
            "abandon it with FLUSHALL");
    }
    if (flushes) return plan_of(PLAN_PASS);
    return plan_refuse(ANSWER_LOADING,
        "the bucket is being restored; if `duramen restore` has stopped, run it again, or flush "
        "or drop the bucket");
}

struct plan plan_for_other_bucket(const struct call *call, uint16_t bucket)
{
    if (!call->replays) PLAN_TRY(plan_for_lock(call->node, bucket, true));
    PLAN_TRY(plan_for_restore(call->host, call->range, bucket, false));
    return plan_for_access(call, node_bucket_access(call->node, bucket));
}

struct plan plan_refuse_spread(const struct call *call)
{
    const char *name = node_bucket_name(call->node, call->bucket);
    if (name == NULL || node_bucket_switched(call->node, call->bucket) == 0)
        return plan_refuse(ANSWER_SEVERAL_RANGES, SEVERAL_RANGES_TEXT);
    return plan_refusef(call, ANSWER_SEVERAL_RANGES,
        SEVERAL_RANGES_TEXT ": bucket %s has been spread; run BUCKET SET %s AUTO", name, name);
}

struct plan plan_gather(struct call *call, uint16_t other, const char *refusal)
{
    struct bucket_set buckets = {0};
    bucket_set_add(&buckets, call->bucket);
    bucket_set_add(&buckets, other);
    return exec_hooks.gather(call, &buckets, plan_refuse(ANSWER_SEVERAL_RANGES, refusal));
}
