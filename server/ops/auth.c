/* Passwords.
 *
 * At rest there is an argon2id string. Checking one takes milliseconds on purpose, which a loop that serves
 * everybody must not spend: a worker thread does it, one at a time, from a short queue. What was verified once is
 * remembered as a keyed hash (BLAKE2b under a key drawn at start), so that the same secret costs about a
 * microsecond from then on; that is what makes it bearable to send it with each HTTP request. Comparisons
 * take the same time whatever differs.
 *
 * Guessing is limited per source address by a bucket of tokens: a wrong password costs one, ten are
 * there at first, one comes back each second. Without a token nothing is checked at all, not even against what is
 * remembered, or guessing would go on at full speed there. Checks in flight count as if they were wrong
 * already. Those of the same secret share one check, so a pool of clients that logs in at once is one
 * guess.
 *
 * Many addresses together can ask for more checks than there is time for. The newest is then checked first, and the
 * oldest gives up its place in the queue: who comes when a flood is over, or thin, is served at once, and nobody
 * waits for what is left of it.
 *
 * Cost: 3 passes over 8 MiB, about 10 ms. That is meant for long random secrets; see docs/SECURITY.md. */

#include <sodium.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/text.h"
#include "base/thread.h"
#include "server/ops/server.h"

enum {
    PASSWORD_MAX = 1024,
    JOBS_MAX = 64,
    WAITERS_MAX = 4096,
    SOURCES = 512, /* power of two */
    PROBES = 8,
    BURST = 10,
    DIGEST = 32,
};
#define REFILL_NS UINT64_C(1000000000) /* one token */

struct waiter {
    struct waiter *next;
    void (*on_done)(void *ctx, enum auth_result result);
    void *ctx;
};

struct job {
    struct list_link link; /* in `todo` */
    struct job *next; /* in `done` */
    uint8_t digest[DIGEST];
    uint32_t source;
    struct waiter *waiters; /* the loop's; the worker does not look at it */
    enum auth_result result;
    size_t size;
    char password[];
};

struct source {
    bool used;
    uint32_t address;
    uint32_t in_flight;
    uint32_t missing; /* tokens: BURST - missing are there */
    uint64_t filled_ns;
};

struct auth {
    struct server *server;
    struct thread thread;
    struct list todo; /* newest first; under the lock, as is `done` */
    struct job *done;
    uint32_t waiters;
    struct job *pending[JOBS_MAX]; /* the loop's view of all jobs */
    uint8_t key[crypto_generichash_KEYBYTES];
    bool remembered;
    uint8_t verified[DIGEST];
    struct source sources[SOURCES];
};

enum err auth_hash(const char *password, char *out, size_t size)
{
    if (size < crypto_pwhash_STRBYTES) return ERR_TOO_LARGE;
    if (strlen(password) > PASSWORD_MAX) return ERR_TOO_LARGE;
    if (sodium_init() < 0) return ERR_IO;
    if (crypto_pwhash_str(out, password, strlen(password), 3, 8 << 20) != 0) return ERR_NOMEM;
    return OK;
}

/* Nobody sees blanks around a password: a file may have them, and then some clients send them and others do not. A hash
 * may have been made with them. */
static bool is_right(const char *hash, const struct job *job)
{
    struct bytes given = bytes_of(job->password, job->size), seen = text_trim(given);
    return crypto_pwhash_str_verify(hash, (const char *)given.at, given.size) == 0 ||
        (seen.size > 0 && seen.size < given.size &&
            crypto_pwhash_str_verify(hash, (const char *)seen.at, seen.size) == 0);
}

static bool work(void *ctx)
{
    struct auth *auth = ctx;
    struct job *job = LIST_HEAD_OF(&auth->todo, struct job, link);
    if (job == NULL) return false;
    list_remove(&job->link);
    thread_unlock(&auth->thread);
    const struct server_config *config = &auth->server->config;
    bool right = is_right(config->password_hash, job) ||
        (config->older_password_hash != NULL && is_right(config->older_password_hash, job));
    job->result = right ? AUTH_OK : AUTH_WRONG;
    thread_lock(&auth->thread);
    job->next = auth->done;
    auth->done = job;
    loop_wake(auth->server->loop);
    return true;
}

bool auth_required(const struct server *server)
{
    return server->config.password_hash != NULL;
}

enum err auth_open(struct server *server)
{
    server->auth = NULL;
    if (!auth_required(server)) return OK;
    if (sodium_init() < 0) return ERR_IO;
    struct auth *auth = calloc(1, sizeof *auth);
    if (auth == NULL) return ERR_NOMEM;
    auth->server = server;
    randombytes_buf(auth->key, sizeof auth->key);
    struct thread_config config = {.name = "password", .step = work, .ctx = auth};
    if (thread_start(&auth->thread, config) != OK) {
        free(auth);
        return ERR_NOMEM;
    }
    server->auth = auth;
    return OK;
}

/* Nobody waits for this job from now on who does not already. */
static void forget(struct auth *auth, const struct job *job)
{
    for (uint32_t i = 0; i < JOBS_MAX; i++) {
        if (auth->pending[i] == job) auth->pending[i] = NULL;
    }
}

/* The job is over; frees it. */
static void tell(struct auth *auth, struct job *job, enum auth_result result)
{
    struct waiter *waiter = job->waiters;
    /* first: who is told may ask for the same again at once, and must not be added to this job */
    forget(auth, job);
    job->waiters = NULL;
    while (waiter != NULL) {
        struct waiter *next = waiter->next;
        auth->waiters--;
        if (result != AUTH_OK) auth->server->counters.auth_failures++;
        waiter->on_done(waiter->ctx, result);
        free(waiter);
        waiter = next;
    }
    sodium_memzero(job, sizeof *job + job->size);
    free(job);
}

void auth_close(struct server *server)
{
    struct auth *auth = server->auth;
    if (auth == NULL) return;
    thread_stop(&auth->thread);
    /* nobody is left waiting for an answer that will not come */
    for (uint32_t i = 0; i < JOBS_MAX; i++) {
        struct job *job = auth->pending[i];
        if (job != NULL) tell(auth, job, AUTH_BUSY);
    }
    server->auth = NULL;
    sodium_memzero(auth, sizeof *auth);
    free(auth);
}

/* The source's bucket, refilled up to now. A full table forgets who has been quiet longest. */
static struct source *source_find(struct auth *auth, uint32_t address)
{
    struct server *server = auth->server;
    uint64_t now = server->io.clock.monotonic_ns(server->io.clock.ctx);
    uint32_t start = (address * UINT32_C(2654435761)) >> 16;
    struct source *place = NULL;
    for (uint32_t i = 0; i < PROBES; i++) {
        struct source *source = &auth->sources[(start + i) & (SOURCES - 1)];
        if (source->used && source->address == address) {
            uint64_t tokens = (now - source->filled_ns) / REFILL_NS;
            if (tokens > 0) {
                source->filled_ns += tokens * REFILL_NS;
                source->missing -= tokens < source->missing ? (uint32_t)tokens : source->missing;
            }
            return source;
        }
        bool better = place == NULL || (place->used && !source->used) ||
            (place->used && source->used && source->in_flight == 0 &&
                (place->in_flight > 0 || source->filled_ns < place->filled_ns));
        if (better) place = source;
    }
    *place = (struct source){.used = true, .address = address, .filled_ns = now};
    return place;
}

static bool wait_for(struct auth *auth, struct job *job,
    void (*on_done)(void *ctx, enum auth_result result), void *ctx)
{
    struct waiter *waiter = auth->waiters < WAITERS_MAX ? malloc(sizeof *waiter) : NULL;
    if (waiter == NULL) return false;
    *waiter = (struct waiter){.next = job->waiters, .on_done = on_done, .ctx = ctx};
    job->waiters = waiter;
    auth->waiters++;
    return true;
}

/* The oldest check that has not begun gives up its place; auth_poll() tells those who wait for it. */
static void make_room(struct auth *auth)
{
    thread_lock(&auth->thread);
    struct job *job = CONTAINER_OR_NULL(auth->todo.last, struct job, link);
    if (job != NULL) {
        list_remove(&job->link);
        job->result = AUTH_BUSY;
        job->next = auth->done;
        auth->done = job;
        forget(auth, job);
    }
    thread_unlock(&auth->thread);
    loop_wake(auth->server->loop);
}

static enum auth_result check(struct auth *auth, struct bytes password, uint32_t source_address,
    void (*on_done)(void *ctx, enum auth_result result), void *ctx)
{
    if (password.size == 0 || password.size > PASSWORD_MAX) return AUTH_WRONG;
    struct source *source = source_find(auth, source_address);
    if (source->missing >= BURST) return AUTH_LIMITED;

    uint8_t digest[DIGEST];
    crypto_generichash(
        digest, sizeof digest, password.at, password.size, auth->key, sizeof auth->key);
    if (auth->remembered && sodium_memcmp(digest, auth->verified, sizeof digest) == 0)
        return AUTH_OK;

    uint32_t slot = JOBS_MAX;
    for (uint32_t i = 0; i < JOBS_MAX; i++) {
        struct job *job = auth->pending[i];
        if (job == NULL) {
            slot = i;
        } else if (sodium_memcmp(digest, job->digest, sizeof digest) == 0) {
            return wait_for(auth, job, on_done, ctx) ? AUTH_WAIT : AUTH_BUSY;
        }
    }
    if (source->missing + source->in_flight >= BURST) return AUTH_LIMITED;
    if (slot == JOBS_MAX) {
        make_room(auth);
        for (slot = 0; slot < JOBS_MAX && auth->pending[slot] != NULL; slot++) {
        }
        if (slot == JOBS_MAX) return AUTH_BUSY;
    }
    struct job *job = calloc(1, sizeof *job + password.size);
    if (job == NULL) return AUTH_BUSY;
    if (!wait_for(auth, job, on_done, ctx)) {
        free(job);
        return AUTH_BUSY;
    }
    memcpy(job->digest, digest, sizeof digest);
    memcpy(job->password, password.at, password.size);
    job->size = password.size;
    job->source = source_address;
    auth->pending[slot] = job;
    source->in_flight++;
    thread_lock(&auth->thread);
    list_prepend(&auth->todo, &job->link);
    thread_wake(&auth->thread);
    thread_unlock(&auth->thread);
    return AUTH_WAIT;
}

enum auth_result auth_check(struct server *server, struct bytes password, uint32_t source,
    void (*on_done)(void *ctx, enum auth_result result), void *ctx)
{
    if (server->auth == NULL) return AUTH_OK;
    enum auth_result result = check(server->auth, password, source, on_done, ctx);
    if (result != AUTH_OK && result != AUTH_WAIT) server->counters.auth_failures++;
    return result;
}

void auth_poll(struct server *server)
{
    struct auth *auth = server->auth;
    if (auth == NULL) return;
    thread_lock(&auth->thread);
    struct job *job = auth->done;
    auth->done = NULL;
    thread_unlock(&auth->thread);
    while (job != NULL) {
        struct job *next = job->next;
        struct source *source = source_find(auth, job->source);
        if (source->in_flight > 0) source->in_flight--;
        if (job->result == AUTH_OK) {
            memcpy(auth->verified, job->digest, sizeof auth->verified);
            auth->remembered = true;
        } else if (job->result == AUTH_WRONG) {
            if (source->missing == 0) {
                source->filled_ns = server->io.clock.monotonic_ns(server->io.clock.ctx);
            }
            source->missing++;
            log_warn("wrong password", "source=%08x", job->source);
        }
        tell(auth, job, job->result);
        job = next;
    }
}
