/* Passwords (docs/decisions/0069-guessing-is-paced.md).
 *
 * The node's own is an argon2id string at rest. Checking one takes milliseconds on purpose (3 passes over 8 MiB), which
 * a loop that serves everybody must not spend: a worker thread does it, one at a time, for the sources in turn. Once
 * the password has been given it is remembered as a keyed hash, and any other is compared with that in a microsecond.
 * Comparisons take the same time whatever differs.
 *
 * The pace. To delay only the answers to wrong passwords would stop nobody: who gets no answer at once knows enough,
 * and hangs up. So it is the verdict that waits, right or wrong. Each source has an allowance of wrong ones, and while
 * that is used up its attempts stand in a queue. A right one uses none of it, and a connection that repeats what it
 * has proved learns nothing, so it does not stand in line.
 *
 * Two things keep that queue short for those who know the password. The answer to a wrong one is held back, the longer
 * the more attempts the source has under way, so a guesser who waits for answers stays below the allowance. And the
 * queue is served from both ends in turn: who comes behind a burst is next but one, and the oldest still gets on.
 *
 * A connection has at most one attempt, which ends with it: the limits of connections bound the memory. */

#include "server/core/auth.h"

#include <arpa/inet.h>
#include <sodium.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/rate.h"
#include "base/text.h"
#include "base/thread.h"
#include "base/units.h"
#include "server/core/server.h"

enum {
    PASSWORD_MAX = 1024,
    HASHES = 2, /* the present one, and the older */
    SOURCES = 1024,
    DIGEST = 32,
    VERDICTS_BURST = 20, /* wrong ones of a source, */
    VERDICT_MS = 20, /* and then one in so long */
    MISTAKES_BURST = 10, /* of these, those that are answered at once, */
    MISTAKE_MS = 1000,
    HOLD_MS = 100, /* the others: for each attempt that the source has under way */
    HOLD_MAX_MS = 5000,
    BLAMELESS_MS = 60000, /* a source without a wrong one for so long goes first */
    POLL_MS = 5,
};

/* Nobody sees blanks around a password: a file may have them, and then some clients send them and others do not. A hash
 * may have been made with them. So a password has two forms. */
enum form { FORM_GIVEN, FORM_TRIMMED, FORMS };

struct digests {
    uint8_t of[FORMS][DIGEST];
};

/* Addresses are never forgotten, or a guesser with many would always be new: those that hash alike share a source. */
struct source {
    struct list_link link; /* in auth.waiting, while it has a queue */
    struct list queue; /* attempts without a verdict, the oldest first */
    uint32_t attempts; /* these, and those that are held */
    bool newest_next;
    uint64_t verdicts_paid_ns, mistakes_paid_ns; /* when each allowance is whole again */
};

struct auth_attempt {
    struct list_link link; /* in its source's queue, then in auth.held */
    struct auth *auth;
    struct auth_client *client;
    struct source *source;
    void (*on_done)(void *ctx, enum auth_result result);
    void *ctx;
    enum auth_basis basis;
    enum auth_result result; /* AUTH_WAIT: none yet */
    uint64_t proof, due_ns;
    struct digests digests;
    size_t size;
    char password[];
};

/* What the worker is given; under the lock. */
struct job {
    enum { JOB_NONE, JOB_GIVEN, JOB_DONE } state;
    size_t size;
    char password[PASSWORD_MAX];
    enum form matches[HASHES]; /* FORMS: neither */
};

struct auth {
    struct server *server;
    const char *hashes[HASHES]; /* NULL: none */
    struct thread thread;
    struct job job;
    struct source *checked; /* whose password the worker has; NULL: it is idle */
    struct auth_attempt *checking; /* NULL also if its client has left */
    struct digests checked_digests;
    struct list waiting; /* sources, in the order in which the worker serves them */
    struct list held; /* attempts with a verdict */
    uint64_t poll_ns; /* nothing is due before */
    uint8_t key[crypto_generichash_KEYBYTES];
    uint64_t seed;
    bool remembered[HASHES];
    uint8_t verified[HASHES][DIGEST];
    struct source sources[SOURCES];
};

/* ---- the node's password ---- */

enum err auth_hash(const char *password, char *out, size_t size)
{
    if (size < crypto_pwhash_STRBYTES) return ERR_TOO_LARGE;
    if (strlen(password) > PASSWORD_MAX) return ERR_TOO_LARGE;
    if (sodium_init() < 0) return ERR_IO;
    if (crypto_pwhash_str(out, password, strlen(password), 3, 8 << 20) != 0) return ERR_NOMEM;
    return OK;
}

bool auth_required(const struct server *server)
{
    return server->config.password_hash != NULL;
}

static enum form matching_form(const char *hash, struct bytes given)
{
    struct bytes seen = text_trim(given);
    if (hash == NULL) return FORMS;
    if (crypto_pwhash_str_verify(hash, (const char *)given.at, given.size) == 0) return FORM_GIVEN;
    bool right = seen.size > 0 && seen.size < given.size &&
        crypto_pwhash_str_verify(hash, (const char *)seen.at, seen.size) == 0;
    return right ? FORM_TRIMMED : FORMS;
}

static bool work(void *ctx)
{
    struct auth *auth = ctx;
    struct job *job = &auth->job;
    if (job->state != JOB_GIVEN) return false;
    thread_unlock(&auth->thread);
    bool found = false;
    for (size_t i = 0; i < HASHES; i++) {
        job->matches[i] =
            matching_form(found ? NULL : auth->hashes[i], bytes_of(job->password, job->size));
        found |= job->matches[i] != FORMS;
    }
    sodium_memzero(job->password, job->size);
    thread_lock(&auth->thread);
    job->state = JOB_DONE;
    loop_wake(auth->server->loop);
    return true;
}

static void take_digests(const struct auth *auth, struct bytes given, struct digests *digests_out)
{
    struct bytes seen = text_trim(given);
    uint8_t *first = digests_out->of[FORM_GIVEN], *second = digests_out->of[FORM_TRIMMED];
    crypto_generichash(first, DIGEST, given.at, given.size, auth->key, sizeof auth->key);
    if (seen.size == given.size) {
        memcpy(second, first, DIGEST);
    } else {
        crypto_generichash(second, DIGEST, seen.at, seen.size, auth->key, sizeof auth->key);
    }
}

/* AUTH_WAIT: only the worker can tell. */
static enum auth_result judge(
    const struct auth *auth, enum auth_basis basis, const struct digests *digests)
{
    if (basis != AUTH_ASK_NODE) return basis == AUTH_MATCHES ? AUTH_OK : AUTH_WRONG;
    enum auth_result result = AUTH_WRONG;
    for (size_t i = 0; i < HASHES && auth->hashes[i] != NULL; i++) {
        if (!auth->remembered[i]) result = AUTH_WAIT;
        for (size_t form = 0; form < FORMS && auth->remembered[i]; form++) {
            if (sodium_memcmp(digests->of[form], auth->verified[i], DIGEST) == 0) return AUTH_OK;
        }
    }
    return result;
}

/* ---- sources ---- */

/* Neighbours in a network of 256 addresses never share one. */
static struct source *source_of(struct auth *auth, uint32_t address)
{
    uint32_t network = ntohl(address) >> 8, host = ntohl(address) & 255;
    uint64_t start = hash64(auth->seed, bytes_of(&network, sizeof network));
    return &auth->sources[(start + host) % SOURCES];
}

/* Whether the source could be charged one more verdict within a burst of so many. */
static bool has_verdict_left(const struct source *source, uint64_t burst, uint64_t now)
{
    return rate_wait_ns(source->verdicts_paid_ns, (burst - 1) * VERDICT_MS * MILLISECOND, now) == 0;
}

static bool may_learn(const struct auth *auth, const struct source *source, uint64_t now)
{
    return auth->checked != source && has_verdict_left(source, VERDICTS_BURST, now);
}

/* The source has sent a wrong password: what it is told. */
static enum auth_result charge(struct source *source, uint64_t now)
{
    uint64_t cost_ns = MISTAKE_MS * MILLISECOND;
    rate_charge(&source->verdicts_paid_ns, VERDICT_MS * MILLISECOND, now);
    bool allowed = rate_allows(&source->mistakes_paid_ns, cost_ns, MISTAKES_BURST * cost_ns, now);
    return allowed ? AUTH_WRONG : AUTH_LIMITED;
}

static struct auth_attempt *next_of(const struct source *source)
{
    struct list_link *link = source->newest_next ? source->queue.last : source->queue.first;
    return CONTAINER_OR_NULL(link, struct auth_attempt, link);
}

/* ---- attempts ---- */

static void enqueue(struct auth *auth, struct auth_attempt *attempt, uint64_t now)
{
    struct source *source = attempt->source;
    list_append(&source->queue, &attempt->link);
    if (list_is_linked(&source->link)) return;
    uint64_t paid_ns = source->verdicts_paid_ns;
    if (paid_ns == 0 || paid_ns + BLAMELESS_MS * MILLISECOND < now) {
        list_prepend(&auth->waiting, &source->link);
    } else {
        list_append(&auth->waiting, &source->link);
    }
}

static void hold(struct auth_attempt *attempt, enum auth_result result, uint64_t now)
{
    bool held = result == AUTH_LIMITED && !attempt->client->ended;
    uint64_t hold_ms = held ? (uint64_t)attempt->source->attempts * HOLD_MS : 0;
    attempt->result = result;
    attempt->due_ns = now + (hold_ms < HOLD_MAX_MS ? hold_ms : HOLD_MAX_MS) * MILLISECOND;
    list_move_last(&attempt->auth->held, &attempt->link);
}

static enum auth_result note(
    struct auth *auth, struct auth_client *client, enum auth_result result, uint64_t proof)
{
    if (result == AUTH_OK) {
        client->proof = proof;
    } else {
        auth->server->counters.auth_failures++;
        if (result != AUTH_BUSY && client->address != NULL)
            log_warn("wrong password", "client=%s", client->address);
    }
    return result;
}

/* Frees the attempt first: who is told may ask again at once. */
static void tell(struct auth_attempt *attempt, enum auth_result result)
{
    void (*on_done)(void *ctx, enum auth_result result) = attempt->on_done;
    void *ctx = attempt->ctx;
    struct auth *auth = attempt->auth;
    if (auth->checking == attempt) auth->checking = NULL;
    list_remove(&attempt->link);
    attempt->source->attempts--;
    attempt->client->attempt = NULL;
    note(auth, attempt->client, result, attempt->proof);
    sodium_memzero(attempt, sizeof *attempt + attempt->size);
    free(attempt);
    on_done(ctx, result);
}

static void give_job(struct auth *auth, struct auth_attempt *attempt)
{
    auth->checked = attempt->source;
    auth->checking = attempt;
    auth->checked_digests = attempt->digests;
    thread_lock(&auth->thread);
    memcpy(auth->job.password, attempt->password, attempt->size);
    auth->job.size = attempt->size;
    auth->job.state = JOB_GIVEN;
    thread_wake(&auth->thread);
    thread_unlock(&auth->thread);
}

static void take_job(struct auth *auth, uint64_t now)
{
    thread_lock(&auth->thread);
    bool done = auth->job.state == JOB_DONE, right = false;
    if (done) auth->job.state = JOB_NONE;
    thread_unlock(&auth->thread);
    if (!done) return;
    for (size_t i = 0; i < HASHES; i++) {
        if (auth->job.matches[i] == FORMS) continue;
        memcpy(auth->verified[i], auth->checked_digests.of[auth->job.matches[i]], DIGEST);
        auth->remembered[i] = right = true;
    }
    struct source *source = auth->checked;
    enum auth_result result = right ? AUTH_OK : charge(source, now);
    if (auth->checking != NULL) hold(auth->checking, result, now);
    source->newest_next = !source->newest_next;
    list_move_last(&auth->waiting, &source->link);
    auth->checked = NULL;
    auth->checking = NULL;
    auth->poll_ns = 0;
}

/* Gives as many verdicts as the source may have now. */
static void serve(struct auth *auth, struct source *source, uint64_t now)
{
    struct auth_attempt *attempt;
    while ((attempt = next_of(source)) != NULL && may_learn(auth, source, now)) {
        enum auth_result result = judge(auth, attempt->basis, &attempt->digests);
        if (result == AUTH_WAIT) {
            if (auth->checked == NULL) give_job(auth, attempt);
            return;
        }
        hold(attempt, result == AUTH_OK ? AUTH_OK : charge(source, now), now);
        source->newest_next = !source->newest_next;
    }
    if (attempt == NULL) list_remove(&source->link);
}

bool auth_is_idle(const struct server *server)
{
    const struct auth *auth = server->auth;
    return auth == NULL || (auth->waiting.count == 0 && auth->held.count == 0 && !auth->checked);
}

void auth_poll(struct server *server)
{
    struct auth *auth = server->auth;
    if (auth_is_idle(server)) return;
    uint64_t now = server_clock_ns(server);
    if (auth->checked != NULL) take_job(auth, now);
    if (now < auth->poll_ns) return;
    auth->poll_ns = now + POLL_MS * MILLISECOND;
    LIST_EACH (&auth->waiting, struct source, link, source)
        serve(auth, source, now);
    struct list due = {0};
    LIST_EACH (&auth->held, struct auth_attempt, link, attempt) {
        if (attempt->due_ns > now && !server->shutdown.stopping) continue;
        list_move_last(&due, &attempt->link);
    }
    while (due.count > 0) {
        struct auth_attempt *attempt = LIST_HEAD_OF(&due, struct auth_attempt, link);
        tell(attempt, attempt->result);
    }
}

static void poll_soon(struct auth *auth)
{
    auth->poll_ns = 0;
    loop_wake(auth->server->loop);
}

/* Never 0. */
static uint64_t proof_of(const struct auth *auth, const struct auth_claim *claim)
{
    uint64_t user, password;
    crypto_shorthash((uint8_t *)&user, claim->user.at, claim->user.size, auth->key);
    crypto_shorthash((uint8_t *)&password, claim->password.at, claim->password.size,
        auth->key + crypto_shorthash_KEYBYTES);
    return (user ^ password) | 1;
}

enum auth_result auth_check(struct server *server, struct auth_client *client,
    struct auth_claim claim, void (*on_done)(void *ctx, enum auth_result result), void *ctx)
{
    struct auth *auth = server->auth;
    struct digests digests = {0};
    ASSERT(client->attempt == NULL);
    if (claim.basis == AUTH_ASK_NODE) {
        if (!auth_required(server)) return AUTH_OK;
        if (claim.password.size == 0 || claim.password.size > PASSWORD_MAX) {
            claim.basis = AUTH_DIFFERS;
        } else {
            take_digests(auth, claim.password, &digests);
        }
    }
    uint64_t proof = proof_of(auth, &claim);
    enum auth_result result = judge(auth, claim.basis, &digests);
    if (result == AUTH_OK && proof == client->proof) return AUTH_OK;

    uint64_t now = server_clock_ns(server);
    struct source *source = source_of(auth, client->source);
    if (source->queue.count > 0 || !may_learn(auth, source, now)) result = AUTH_WAIT;
    if (result == AUTH_WRONG) result = charge(source, now);
    if (result == AUTH_OK || result == AUTH_WRONG) return note(auth, client, result, proof);

    size_t size = claim.basis == AUTH_ASK_NODE ? claim.password.size : 0;
    struct auth_attempt *attempt = malloc(sizeof *attempt + size);
    if (attempt == NULL) return note(auth, client, AUTH_BUSY, proof);
    *attempt = (struct auth_attempt){.auth = auth,
        .client = client,
        .source = source,
        .on_done = on_done,
        .ctx = ctx,
        .basis = claim.basis,
        .result = AUTH_WAIT,
        .proof = proof,
        .digests = digests,
        .size = size};
    if (size > 0) memcpy(attempt->password, claim.password.at, size);
    client->attempt = attempt;
    source->attempts++;
    if (result == AUTH_LIMITED) {
        hold(attempt, result, now);
    } else {
        enqueue(auth, attempt, now);
        if (source->queue.count == 1) poll_soon(auth);
    }
    if (client->ended) auth_hurry(server, client);
    return AUTH_WAIT;
}

void auth_hurry(struct server *server, struct auth_client *client)
{
    struct auth *auth = server->auth;
    struct auth_attempt *attempt = client->attempt;
    client->ended = true;
    if (attempt == NULL || attempt == auth->checking) return;
    if (attempt->result == AUTH_WAIT) {
        const struct source *source = attempt->source;
        uint64_t now = server_clock_ns(server);
        bool crowded = source->queue.count > VERDICTS_BURST && source->mistakes_paid_ns > now;
        if (!crowded && has_verdict_left(source, VERDICTS_BURST / 2, now)) return;
        hold(attempt, AUTH_LIMITED, 0);
    }
    attempt->due_ns = 0;
    poll_soon(auth);
}

void auth_cancel(struct auth_client *client)
{
    if (client->attempt != NULL) tell(client->attempt, AUTH_BUSY);
}

/* ---- beginning and end ---- */

enum err auth_open(struct server *server)
{
    server->auth = NULL;
    if (sodium_init() < 0) return ERR_IO;
    struct auth *auth = calloc(1, sizeof *auth);
    if (auth == NULL) return ERR_NOMEM;
    auth->server = server;
    auth->hashes[0] = server->config.password_hash;
    auth->hashes[1] = server->config.older_password_hash;
    randombytes_buf(auth->key, sizeof auth->key);
    randombytes_buf(&auth->seed, sizeof auth->seed);
    struct thread_config config = {.name = "password", .step = work, .ctx = auth};
    if (auth_required(server) && thread_start(&auth->thread, config) != OK) {
        free(auth);
        return ERR_NOMEM;
    }
    server->auth = auth;
    return OK;
}

void auth_close(struct server *server)
{
    struct auth *auth = server->auth;
    if (auth == NULL) return;
    ASSERT(auth->held.count == 0 && auth->checking == NULL);
    thread_stop(&auth->thread);
    server->auth = NULL;
    sodium_memzero(auth, sizeof *auth);
    free(auth);
}
