#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <limits.h>
#include <pthread.h>
#include <time.h>

#include "base/io.h"
#include "storage/checkpoint/checkpoint.h"

/* The checkpoint's thread looks for room on the disk, and the owner asks for more meanwhile. */

static struct runs runs;
static const struct run_limits limits;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static int begun, ended, allowed = 1; /* looks */

/* The nth look begins, and ends when it may. */
static uint64_t reserve(struct kv *kv, uint64_t wanted)
{
    (void)kv;
    pthread_mutex_lock(&lock);
    int number = ++begun;
    pthread_cond_broadcast(&changed);
    while (allowed < number)
        pthread_cond_wait(&changed, &lock);
    ended++;
    pthread_cond_broadcast(&changed);
    pthread_mutex_unlock(&lock);
    return wanted;
}

static void allow(int looks)
{
    pthread_mutex_lock(&lock);
    allowed = looks;
    pthread_cond_broadcast(&changed);
    pthread_mutex_unlock(&lock);
}

static void await(const int *count, int least)
{
    enum { PATIENCE_S = 30 };
    struct timespec until;
    clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += PATIENCE_S;
    int late = 0;
    pthread_mutex_lock(&lock);
    while (*count < least && late == 0)
        late = pthread_cond_timedwait(&changed, &lock, &until);
    pthread_mutex_unlock(&lock);
    cr_assert_eq(late, 0, "nobody looks");
}

Test(checkpoint_room, what_is_asked_for_during_a_look_is_looked_for, .timeout = 60)
{
    enum { MUCH = 1 << 30 };
    struct kv_ops ops = {.reserve = reserve};
    struct clock clock = clock_real();
    struct checkpoint_config config = {.ops = &ops,
        .runs = &runs,
        .limits = &limits,
        .clock = &clock,
        .chunk_puts = 1,
        .background = true};
    struct checkpoint checkpoint;
    cr_assert_eq(checkpoint_init(&checkpoint, &config), OK);
    checkpoint_room_anew(&checkpoint, 1);
    await(&begun, 2);
    checkpoint_room_anew(&checkpoint, MUCH);
    allow(3);
    await(&ended, 3);
    checkpoint_deinit(&checkpoint);
    cr_assert_eq(checkpoint_room(&checkpoint, MUCH), OK);
}

Test(checkpoint_room, a_request_that_is_not_answered_yet_is_no_full_disk, .timeout = 60)
{
    enum { MUCH = 1 << 30 };
    struct kv_ops ops = {.reserve = reserve};
    struct clock clock = clock_real();
    struct checkpoint_config config = {.ops = &ops,
        .runs = &runs,
        .limits = &limits,
        .clock = &clock,
        .chunk_puts = 1,
        .background = true};
    struct checkpoint checkpoint;
    cr_assert_eq(checkpoint_init(&checkpoint, &config), OK);
    cr_assert_eq(checkpoint_room(&checkpoint, MUCH), ERR_AGAIN);
    cr_expect_not(checkpoint_lacks_room(&checkpoint, MUCH));
    allow(2);
    await(&ended, 2);
    checkpoint_deinit(&checkpoint);
}

static pthread_t owner;

/* Only the checkpoint's thread is held up. */
static uint64_t reserve_at_once_for_owner(struct kv *kv, uint64_t wanted)
{
    return pthread_equal(pthread_self(), owner) ? wanted : reserve(kv, wanted);
}

static void empty_stats(struct kv *kv, struct kv_stats *stats)
{
    (void)kv;
    *stats = (struct kv_stats){0};
}

static uint64_t growth(const struct kv *kv, uint64_t entries, uint64_t bytes)
{
    (void)kv;
    return entries + bytes;
}

Test(checkpoint_room, a_write_does_not_wait_for_a_reserve_that_started_small, .timeout = 60)
{
    struct kv_ops ops = {
        .reserve = reserve_at_once_for_owner, .stats = empty_stats, .growth = growth};
    struct clock clock = clock_real();
    struct checkpoint_config config = {.ops = &ops,
        .runs = &runs,
        .limits = &limits,
        .clock = &clock,
        .chunk_puts = 1,
        .background = true,
        .starts_small = true};
    struct checkpoint checkpoint;
    owner = pthread_self();
    allow(0);
    cr_assert_eq(checkpoint_init(&checkpoint, &config), OK);
    cr_expect_eq(checkpoint_room(&checkpoint, 3 << 20), OK);
    allow(INT_MAX);
    checkpoint_deinit(&checkpoint);
}
