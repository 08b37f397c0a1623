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
}

int salvage_conclude(const struct backup_losses *losses, const char *name)
{
    salvage_warn(losses);
    if (losses->gone.count == 0) return CLI_DONE;
    return cli_fail("ranges_gone",
        "no node that answers has %s; %s has the other ranges, and `duramen restore "
        "--allow-lost-ranges` restores them",
        losses->gone.text, name);
}

json_t *salvage_add_json(json_t *result, const struct backup_losses *losses)
{
    if (losses->is_salvaged) {
        json_object_set_new(result, "salvaged",
            json_pack("{si si}", "ranges_in_doubt", (int)losses->in_doubt.count, "ranges_gone",
                (int)losses->gone.count));
    }
    return result;
}
