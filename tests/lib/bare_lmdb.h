#ifndef TESTS_LIB_BARE_LMDB_H
#define TESTS_LIB_BARE_LMDB_H

#include <criterion/criterion.h>
#include <lmdb.h>

/* A store's folder as LMDB alone makes and sees it: all that tests know of that library. */

static inline void bare_lmdb_create(const char *folder, bool with_lock)
{
    MDB_env *env;
    cr_assert_eq(mdb_env_create(&env), MDB_SUCCESS);
    cr_assert_eq(mdb_env_open(env, folder, with_lock ? 0 : MDB_NOLOCK, 0600), MDB_SUCCESS);
    mdb_env_close(env);
}

/* The number of entries in a database of a closed store. With `drop` the database is removed. */
static inline size_t bare_lmdb_count(const char *folder, const char *name, bool drop)
{
    MDB_env *env;
    MDB_txn *txn;
    MDB_dbi database;
    MDB_stat stat;
    cr_assert(mdb_env_create(&env) == 0 && mdb_env_set_maxdbs(env, 1) == 0);
    cr_assert(mdb_env_open(env, folder, 0, 0600) == 0);
    cr_assert(mdb_txn_begin(env, NULL, 0, &txn) == 0);
    cr_assert(mdb_dbi_open(txn, name, 0, &database) == 0 && mdb_stat(txn, database, &stat) == 0);
    cr_assert(!drop || mdb_drop(txn, database, 1) == 0);
    cr_assert(mdb_txn_commit(txn) == 0);
    mdb_env_close(env);
    return stat.ms_entries;
}

#endif
