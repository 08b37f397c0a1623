#include "storage/lmdb/lmdb_version.h"

#include "storage/lmdb/kv_lmdb_internal.h"

/* lmdb_pages.c reads and writes LMDB's pages itself. They change with 0.9.90, the preview of 1.0. */
enum { FIRST_UNUSABLE = MDB_VERINT(0, 9, 90) };

static_assert(MDB_VERSION_FULL < FIRST_UNUSABLE, "Duramen needs LMDB 0.9, not LMDB 1.0");

const char *lmdb_version_if_unusable(void)
{
    int major, minor, patch;
    const char *name = mdb_version(&major, &minor, &patch);
    return MDB_VERINT(major, minor, patch) < FIRST_UNUSABLE ? NULL : name;
}
