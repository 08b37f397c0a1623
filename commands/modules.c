#include "commands/families.h"
#include "exec/call/build.h"
#include "exec/call/crossings.h"
#include "exec/call/leaf_hints.h"
#include "exec/call/module.h"
#include "exec/call/part_store.h"
#include "exec/call/waiter.h"
#include "exec/call/watch.h"
#include "exec/dispatch/key_counts.h"
#include "exec/dispatch/once.h"
#include "modules/acl/rights.h"
#include "modules/acl/users_news.h"
#include "modules/buckets/auto_gather.h"
#include "modules/buckets/coordinator.h"
#include "modules/buckets/databases.h"
#include "modules/buckets/layout.h"
#include "modules/buckets/quota_requests.h"
#include "modules/buckets/reclaim.h"
#include "modules/buckets/regroup_range.h"
#include "modules/buckets/together.h"
#include "modules/changefeed/tail.h"
#include "modules/directory/own.h"
#include "modules/jobs/job.h"
#include "modules/leaderless/leaderless.h"
#include "modules/lua/eval.h"
#include "modules/migration/migration.h"
#include "modules/pubsub/messages.h"
#include "modules/quota/quota.h"
#include "modules/restore/fill.h"
#include "modules/restore/log_fetch.h"
#include "modules/search/search.h"

/* The list of modules, in the order of their turns.
 *
 * Users and quotas have their turns before the timers, which resume clients: a resumed client runs its commands under
 * the newest permissions and quotas. The changefeed's record of a flush is the first of its transaction. */
static struct module *const in_turn_order[] = {&users_module, &quota_module, &timer_module,
    &watch_module, &pubsub_module, &directory_module, &leaderless_module, &clear_module,
    &job_module, &changefeed_module, &lua_module, &cursor_module, &key_counts_module, &chore_module,
    &build_module, &restore_module, &log_fetch_module, &together_module, &quota_request_module,
    &layout_module, &auto_gather_module, &databases_module, &reclaim_module, &coordinator_module,
    &mover_module, &regroup_range_module, &leaf_hints_module, &migration_module, &search_module,
    &crossings_module, &once_module, &hyperloglog_module};

/* The modules that have a close(). A module closes before those that it uses. */
static const struct module *const in_closing_order[] = {&quota_module, &pubsub_module,
    &changefeed_module, &clear_module, &leaderless_module, &job_module, &lua_module,
    &directory_module, &cursor_module, &key_counts_module, &watch_module, &users_module,
    &auto_gather_module, &databases_module, &coordinator_module, &mover_module, &leaf_hints_module,
    &restore_module, NULL};

void modules_register(void)
{
    exec_hooks = (struct exec_hooks){.check_permission = rights_check,
        .put_user = rights_put_user,
        .get_user = rights_get_user,
        .release_user = user_release,
        .sees_all_keys = sight_has_all_keys,
        .sees_key = sight_has_key,
        .sees_keys_after = sight_resumes,
        .may_keep_waiting = rights_recheck,
        .scope_id = rights_scope_id,
        .run_within_quota = quota_run,
        .quota_tend = quota_tend_due,
        .quota_is_open = quota_is_open,
        .quota_is_awaited = quota_is_awaited,
        .quota_note_garbage = quota_note_garbage,
        .quota_has_room = quota_has_room,
        .quota_refusal = quota_refusal,
        .may_publish = messages_may_publish,
        .put_mark = outbox_put_mark,
        .abandon = outbox_abandon,
        .published = outbox_ran,
        .take_messages = outbox_take,
        .notify = outbox_notify,
        .notify_put = outbox_note_put,
        .notify_delete = outbox_note_delete,
        .notify_emptied = outbox_note_emptied,
        .notify_hash = outbox_note_hash,
        .index_command = search_index_command,
        .index_before_commit = search_index_before_commit,
        .refresh_databases = databases_refresh,
        .gather = auto_gather,
        .confirm_spread = together_check,
        .is_restoring = fill_is_locked,
        .is_filling = fill_is_filling,
        .lacks_pages = fill_lacks_pages};
    modules_set_closing_order(in_closing_order);
    for (size_t i = 0; i < sizeof in_turn_order / sizeof *in_turn_order; i++) {
        module_register(in_turn_order[i]);
    }
}
