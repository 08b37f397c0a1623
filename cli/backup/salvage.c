#include "cli/backup/salvage.h"

#include <stdio.h>

#include "cli/common/cli.h"

static void warn_of(const struct backup_loss *loss, const char *what)
{
    if (loss->count == 0) return;
    fprintf(stderr, "warning: %s %s%s\n", loss->text, what,
        loss->used == 0 ? " (no bucket has keys there)" : "");
}

void salvage_warn(const struct backup_losses *losses)
{
    if (!losses->is_salvaged) return;
    fputs("warning: this backup was salvaged, so its ranges are not from a single point in time\n",
        stderr);
    warn_of(&losses->in_doubt, "had no majority, and may lack acknowledged writes");
    if (losses->in_doubt.used > 0) {
        fputs("warning: any quorum and gossip keys of such a range come from one survivor, and "
              "lack what other survivors had not yet sent to it\n",
            stderr);
    }
    if (losses->has_old_meta) {
        fputs("warning: range 0 has the users and buckets; check those that were created, changed, "
              "gathered or spread last\n",
            stderr);
    }
    warn_of(&losses->gone, losses->gone.count == 1 ? "is gone" : "are gone");
    warn_of(&losses->former, "will come back with the outdated data of a former replica");
    if (losses->lacks_functions) {
        fputs(
            "warning: the functions and scripts are lost with range 1; load them again\n", stderr);
    }
    if (!losses->lacks_meta) return;
    fputs("warning: all users are lost with range 0: in a new cluster `default` may do everything, "
          "and needs only the node's "
          "password, if that has one; create the users again before clients connect\n"
          "warning: the quotas, names and modes of buckets are lost too: named buckets and "
          "databases from 16 on come back "
          "as salvaged-ID, in mode leader or quorum\n",
        stderr);
}

int salvage_conclude(const struct backup_losses *losses, const char *name)
{
    salvage_warn(losses);
    if (losses->gone.count == 0) return CLI_DONE;
    return cli_fail("ranges_gone",
        "no node that answers has %s%s%s; %s has the other ranges, and `duramen restore "
        "--allow-lost-ranges` restores them",
        losses->gone.text, losses->lacks_meta ? ", nor the users, quotas and names of buckets" : "",
        losses->lacks_functions ? ", nor the functions" : "", name);
}

json_t *salvage_add_json(json_t *result, const struct backup_losses *losses)
{
    if (!losses->is_salvaged) return result;
    json_t *lost =
        losses->lacks_meta ? json_pack("[sss]", "users", "quotas", "bucket_names") : NULL;
    if (losses->lacks_functions && lost == NULL) lost = json_array();
    if (losses->lacks_functions) json_array_append_new(lost, json_string("functions"));
    json_object_set_new(result, "salvaged",
        json_pack("{si si so*}", "ranges_in_doubt", (int)losses->in_doubt.count, "ranges_gone",
            (int)losses->gone.count, "not_recovered", lost));
    return result;
}
