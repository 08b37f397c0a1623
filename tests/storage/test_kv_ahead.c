#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "storage/kv/kv.h"
#include "storage/lmdb/lmdb_pages.h"
#include "tests/lib/bare_lmdb.h"

/* A walk over data that is not in memory does not wait for each page, whatever pages the memory of the machine has. */

enum { PAGE = 4096 };

/* All of this process, LMDB too, asks the functions below, which answer as a machine with pages of this size does. */
static size_t memory_page = PAGE;

long sysconf(int name)
{
    static long (*real)(int);
    if (name == _SC_PAGESIZE) return (long)memory_page;
    if (real == NULL) *(void **)&real = dlsym(RTLD_NEXT, "sysconf");
    return real(name);
}

static bool is_refused(const void *at)
{
    if ((uintptr_t)at % memory_page == 0) return false;
    errno = EINVAL;
    return true;
}

int madvise(void *at, size_t size, int advice)
{
    return is_refused(at) ? -1 : (int)syscall(SYS_madvise, at, size, advice);
}

int mincore(void *at, size_t size, unsigned char *there)
{
    return is_refused(at) ? -1 : (int)syscall(SYS_mincore, at, size, there);
}

struct store {
    char parent[64];
    char folder[80];
    struct kv *kv;
};

static void open_store(struct store *store, bool create)
{
    struct kv_config config = {.folder = store->folder, .ranges = 2, .create = create};
    cr_assert_eq(kv_lmdb.open(&config, &store->kv), OK);
}

static struct bytes key_of(unsigned number, uint8_t at[8])
{
    store_u64_be(at, number);
    return bytes_of(at, 8);
}

static void fill(struct store *store, unsigned keys, size_t size)
{
    uint8_t *bytes = malloc(size);
    struct kv_write *write;
    memset(bytes, 'x', size);
    strcpy(store->parent, "/var/tmp/duramen-ahead-XXXXXX");
    cr_assert_not_null(mkdtemp(store->parent));
    snprintf(store->folder, sizeof store->folder, "%s/db", store->parent);
    open_store(store, true);
    cr_assert_eq(kv_lmdb.write_begin(store->kv, &write), OK);
    /* every second key first, the others later: the leaves are not in the order of keys */
    for (unsigned i = 0; i < keys; i++) {
        uint8_t at[8];
        struct value value = {.bytes = bytes_of(bytes, size), .version = 1};
        unsigned number = i < keys / 2 ? 2 * i : 2 * (i - keys / 2) + 1;
        cr_assert_eq(kv_lmdb.put(write, 1, key_of(number, at), &value), OK);
    }
    cr_assert_eq(kv_lmdb.commit(write), OK);
    free(bytes);
    kv_lmdb.close(store->kv);
}

/* A page in a map stays in memory; so no one has the file open. Returns its pages. */
static size_t forget_pages(const struct store *store)
{
    char path[100];
    struct stat status;
    snprintf(path, sizeof path, "%s/data.mdb", store->folder);
    int file = open(path, O_RDONLY);
    cr_assert(file >= 0 && fstat(file, &status) == 0);
    cr_assert_eq(posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED), 0);
    close(file);
    return (size_t)status.st_size / PAGE;
}

static long waits(void)
{
    struct rusage usage;
    cr_assert_eq(getrusage(RUSAGE_THREAD, &usage), 0);
    return usage.ru_majflt;
}

static void walk(struct store *store, unsigned keys)
{
    struct kv_read *read;
    void *cursor;
    struct bytes key;
    struct value value;
    cr_assert_eq(kv_lmdb.read_begin(store->kv, &read), OK);
    cr_assert_eq(kv_lmdb.cursor_open(read, 1, &cursor), OK);
    enum err err = kv_lmdb.cursor_seek(cursor, bytes_of(NULL, 0), &key, &value);
    for (unsigned number = 0; number < keys; number++) {
        uint8_t at[8];
        cr_assert_eq(err, OK);
        cr_assert(bytes_equal(key, key_of(number, at)));
        err = kv_lmdb.cursor_next(cursor, &key, &value);
    }
    cr_assert_eq(err, ERR_NOT_FOUND);
    kv_lmdb.cursor_close(cursor);
    kv_lmdb.read_end(read);
}

static void remove_store(const struct store *store)
{
    const char *const names[] = {"db/data.mdb", "db/lock.mdb", "db", ""};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        char path[128];
        snprintf(path, sizeof path, "%s/%s", store->parent, names[i]);
        cr_assert_eq(remove(path), 0);
    }
}

static void expect_few_waits(unsigned keys, size_t size)
{
    struct store store = {0};
    fill(&store, keys, size);
    size_t pages = forget_pages(&store);
    open_store(&store, false);
    long before = waits();
    walk(&store, keys);
    long waited = waits() - before;
    cr_assert_lt(waited, (long)pages / 8, "%ld waits for %zu pages", waited, pages);
    kv_lmdb.close(store.kv);
    remove_store(&store);
}

Test(kv_ahead, small_values_are_read_before_the_walk_comes_to_them)
{
    expect_few_waits(60000, 100);
}

Test(kv_ahead, a_large_value_is_read_in_one_piece)
{
    expect_few_waits(60, 200000);
    expect_few_waits(2, 16 << 20);
}

Test(kv_ahead, larger_pages_of_memory_change_nothing)
{
    memory_page = 64 << 10;
    expect_few_waits(60000, 100);
    expect_few_waits(60, 200000);
}

static void put_again(struct store *store, unsigned keys)
{
    struct kv_write *write;
    cr_assert_eq(kv_lmdb.write_begin(store->kv, &write), OK);
    for (unsigned number = 0; number < keys; number++) {
        uint8_t at[8];
        struct value value = {.bytes = bytes_of("new", 3), .version = 2};
        cr_assert_eq(kv_lmdb.put(write, 1, key_of(number, at), &value), OK);
    }
    cr_assert_eq(kv_lmdb.commit(write), OK);
}

Test(kv_ahead, a_store_moves_between_machines_with_other_pages)
{
    enum { KEYS = 5000 };
    static const size_t machines[] = {16 << 10, PAGE, 64 << 10, PAGE};
    struct store store = {0};
    memory_page = 64 << 10;
    fill(&store, KEYS, 300);
    for (size_t i = 0; i < sizeof machines / sizeof *machines; i++) {
        memory_page = machines[i];
        open_store(&store, false);
        walk(&store, KEYS);
        put_again(&store, KEYS);
        walk(&store, KEYS);
        kv_lmdb.close(store.kv);
    }
    remove_store(&store);
}

Test(kv_ahead, an_empty_store_is_as_lmdb_makes_it)
{
    enum { MAP_SIZE = 32, HEADS = 2 * PAGE }; /* the one thing that LMDB takes from its caller */
    static uint8_t ours[HEADS], theirs[HEADS];
    char folder[] = "/tmp/duramen-head-XXXXXX", path[64];
    cr_assert_not_null(mkdtemp(folder));
    bare_lmdb_create(folder, false);
    snprintf(path, sizeof path, "%s/data.mdb", folder);
    int file = open(path, O_RDWR);
    cr_assert_eq(read(file, theirs, HEADS), HEADS);
    bool made;
    cr_assert_eq(lmdb_pages_create(file, &made), OK);
    cr_assert_not(made);
    cr_assert_eq(ftruncate(file, 0), 0);
    cr_assert_eq(lmdb_pages_create(file, &made), OK);
    cr_assert(made);
    cr_assert_eq(pread(file, ours, HEADS, 0), HEADS);
    for (size_t page = 0; page < HEADS; page += PAGE)
        memset(theirs + page + MAP_SIZE, 0, 8);
    cr_assert_arr_eq(ours, theirs, HEADS);
    close(file);
    cr_assert(remove(path) == 0 && remove(folder) == 0);
}

/* Programs that did not know larger pages left this behind, and called it damaged. */
Test(kv_ahead, what_nobody_has_used_is_made_anew)
{
    struct store store = {.parent = "/tmp/duramen-anew-XXXXXX"};
    char path[100];
    cr_assert_not_null(mkdtemp(store.parent));
    snprintf(store.folder, sizeof store.folder, "%s/db", store.parent);
    cr_assert_eq(mkdir(store.folder, 0700), 0);
    memory_page = 16 << 10;
    bare_lmdb_create(store.folder, true);
    snprintf(path, sizeof path, "%s/damaged", store.folder);
    close(open(path, O_CREAT | O_WRONLY, 0600));
    open_store(&store, true);
    put_again(&store, 1000);
    kv_lmdb.close(store.kv);
    open_store(&store, true);
    walk(&store, 1000);
    kv_lmdb.close(store.kv);
    remove_store(&store);
}
