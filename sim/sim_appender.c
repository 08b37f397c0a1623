#include <stdio.h>
#include <stdlib.h>

#include "sim/serial.h"
#include "sim/sim_actor.h"
#include "sim/sim_command.h"

/* Appenders: clients whose transactions append to and read several lists. sim/serial.h checks their history.
 *
 * The keys of one transaction share a hash tag, and several tags are in use, so only real time orders transactions of
 * different ranges. Where the scenario `spans`, half of the transactions mix the tags, and get CROSSSLOT only if an
 * operator may have spread the bucket. A key is replaced by a fresh one when its list is long. At the end every key is
 * read once more. */

enum { APPENDERS = 6, TAGS = 3, KEYS_EACH = 3, APPENDS_MAX = 24, OPERATIONS_MAX = 4 };

enum form {
    FORM_COMMAND, /* a single command */
    FORM_MULTI,
    FORM_WATCH, /* WATCH and read some keys; then MULTI, which may be empty */
    FORM_SCRIPT,
    FORM_UNDECLARED, /* a script that declares one key at most; drawn where the scenario `spans` */
    FORMS
};

#define SCRIPT                                                                                     \
    "local replies = {}\n"                                                                         \
    "for i = 1, #ARGV / 2 do\n"                                                                    \
    "  local key = ARGV[#ARGV / 2 + i]\n"                                                          \
    "  replies[i] = ARGV[i] == '' and redis.call('lrange', key, 0, -1)\n"                          \
    "    or redis.call('rpush', key, ARGV[i])\n"                                                   \
    "end\n"                                                                                        \
    "return replies"

struct list_operation {
    uint32_t number; /* in the history */
    char key[KEY_BYTES];
    char value[12]; /* empty: it reads */
};

struct appender {
    bool busy;
    bool final; /* it reads `final_key` */
    bool sent; /* the command that commits is under way */
    bool spans; /* its keys may have different tags */
    enum form form;
    uint32_t transaction;
    uint32_t count, watched; /* operations; the first of them, which read before MULTI */
    struct list_operation operations[OPERATIONS_MAX];
};

struct appenders {
    struct serial *history;
    struct {
        uint32_t key, appends;
    } slots[TAGS][KEYS_EACH]; /* the keys in use; a key's tag is its number modulo TAGS */
    uint32_t keys_made[TAGS];
    bool finishing;
    uint32_t final_key; /* the next to be read at the end */
    struct appender at[APPENDERS];
};

static void *open_appenders(struct sim_cluster *cluster)
{
    struct appenders *all = calloc(1, sizeof *all);
    (void)cluster;
    ASSERT(all != NULL);
    all->history = serial_new();
    for (uint32_t i = 0; i < TAGS * KEYS_EACH; i++)
        all->slots[i % TAGS][all->keys_made[i % TAGS]++].key = i;
    return all;
}

static void close_appenders(void *state)
{
    struct appenders *all = state;
    serial_free(all->history);
    free(all);
}

/* No key has this number or a higher one. */
static uint32_t keys_end(const struct appenders *all)
{
    uint32_t most = 0;
    for (int i = 0; i < TAGS; i++)
        most = all->keys_made[i] > most ? all->keys_made[i] : most;
    return most * TAGS;
}

/* ---- sending ---- */

static void add_operation(struct appenders *all, struct appender *own, uint32_t key, bool reads)
{
    struct list_operation *operation = &own->operations[own->count++];
    *operation = (struct list_operation){
        .number = (reads ? serial_read : serial_append)(all->history, own->transaction, key)};
    snprintf(operation->key, sizeof operation->key, "list%u{%u}", key, key % TAGS);
    if (!reads) snprintf(operation->value, sizeof operation->value, "%u", operation->number);
}

static void draw_transaction(
    struct appenders *all, struct appender *own, struct prng *prng, bool may_span)
{
    uint32_t tag = (uint32_t)prng_below(prng, TAGS);
    own->form = (enum form)prng_below(prng, may_span ? FORMS : FORM_UNDECLARED);
    own->spans = may_span && own->form != FORM_COMMAND && prng_chance(prng, 1, 2);
    uint32_t count = own->form == FORM_COMMAND ? 1 : 2 + (uint32_t)prng_below(prng, 3);
    if (own->form == FORM_WATCH) own->watched = 1 + (uint32_t)prng_below(prng, count);
    for (uint32_t i = 0; i < count; i++) {
        uint64_t slot = prng_below(prng, KEYS_EACH);
        if (own->spans) tag = (uint32_t)prng_below(prng, TAGS);
        bool reads = i < own->watched || prng_chance(prng, 1, 2);
        add_operation(all, own, all->slots[tag][slot].key, reads);
        if (reads || ++all->slots[tag][slot].appends < APPENDS_MAX) continue;
        all->slots[tag][slot].key = all->keys_made[tag]++ * TAGS + tag;
        all->slots[tag][slot].appends = 0;
    }
}

static void send_operation(struct actor *actor, const struct list_operation *operation)
{
    if (operation->value[0] == '\0') {
        actor_send(actor, (const char *[]){"LRANGE", operation->key, "0", "-1", NULL});
    } else {
        actor_send(actor, (const char *[]){"RPUSH", operation->key, operation->value, NULL});
    }
}

static void send_script(struct actor *actor, const struct appender *own)
{
    char count[12];
    const char *words[3 + 3 * OPERATIONS_MAX + 1] = {"EVAL", SCRIPT, count};
    uint32_t declared = own->form == FORM_SCRIPT ? own->count : 1;
    if (own->form == FORM_UNDECLARED && own->spans) declared = own->transaction % 2;
    snprintf(count, sizeof count, "%u", declared);
    for (uint32_t i = 0; i < own->count; i++) {
        if (i < declared) words[3 + i] = own->operations[i].key;
        words[3 + declared + i] = own->operations[i].value;
        words[3 + declared + own->count + i] = own->operations[i].key;
    }
    actor_send(actor, words);
}

static void send_opening(struct actor *actor, const struct appender *own)
{
    const char *words[1 + OPERATIONS_MAX + 1] = {"WATCH"};
    for (uint32_t i = 0; i < own->watched; i++)
        words[1 + i] = own->operations[i].key;
    if (own->watched > 0) actor_send(actor, words);
    for (uint32_t i = 0; i < own->watched; i++)
        send_operation(actor, &own->operations[i]);
    actor_send(actor, (const char *[]){"MULTI", NULL});
}

static void act(struct actor *actor)
{
    struct appenders *all = actor->state;
    struct appender *own = &all->at[actor->which];
    if (!own->busy) {
        if (all->finishing && (actor->which > 0 || all->final_key == keys_end(all))) return;
        *own = (struct appender){
            .busy = true, .final = all->finishing, .transaction = serial_begin(all->history)};
        if (all->finishing) {
            add_operation(all, own, all->final_key, true);
        } else {
            draw_transaction(all, own, actor->prng, actor->cluster->nemesis.scenario.spans);
        }
        if (own->form == FORM_MULTI || own->form == FORM_WATCH) {
            send_opening(actor, own);
            return;
        }
    }
    own->sent = true;
    if (own->form >= FORM_SCRIPT) {
        send_script(actor, own);
        return;
    }
    for (uint32_t i = own->watched; i < own->count; i++)
        send_operation(actor, &own->operations[i]);
    if (own->form != FORM_COMMAND) actor_send(actor, (const char *[]){"EXEC", NULL});
}

/* ---- receiving ---- */

/* Takes the operation's reply off the front. False: it has the wrong form. */
static bool take_result(
    struct serial *history, const struct list_operation *operation, struct bytes *reply)
{
    uint32_t values[2 * APPENDS_MAX];
    struct answer_piece list, piece;
    if (operation->value[0] != '\0') return command_take(reply, ANSWER_INTEGER, &piece);
    if (!command_take(reply, ANSWER_ARRAY, &list) || list.number > (int64_t)2 * APPENDS_MAX)
        return false;
    for (int64_t i = 0; i < list.number; i++) {
        uint64_t value;
        if (!command_take(reply, ANSWER_BYTES, &piece) ||
            !bytes_decimal(piece.text, UINT32_MAX, &value))
            return false;
        values[i] = (uint32_t)value;
    }
    serial_saw(history, operation->number, values, (uint32_t)list.number);
    return true;
}

static bool take_results(struct serial *history, const struct appender *own, struct bytes reply)
{
    struct answer_piece piece;
    bool sound = own->form == FORM_COMMAND || command_take(&reply, ANSWER_ARRAY, &piece);
    for (uint32_t i = own->watched; i < own->count && sound; i++)
        sound = take_result(history, &own->operations[i], &reply);
    return sound && reply.size == 0;
}

static void end(struct actor *actor, enum serial_outcome outcome)
{
    struct appenders *all = actor->state;
    struct appender *own = &all->at[actor->which];
    own->busy = false;
    serial_end(all->history, own->transaction, outcome);
    sim_cluster_note(
        actor->cluster, "actor %u ends transaction %u", actor->which, own->transaction);
    actor->cluster->result->seen[SIM_SEEN_SERIALIZED] += outcome == SERIAL_COMMITTED;
    actor->cluster->result->seen[SIM_SEEN_SPANNING] += outcome == SERIAL_COMMITTED && own->spans;
}

static void on_last_reply(struct actor *actor, struct bytes reply)
{
    struct appenders *all = actor->state;
    struct appender *own = &all->at[actor->which];
    if (own->watched > 0 && bytes_equal(reply, bytes_of_text("*-1\r\n"))) {
        end(actor, SERIAL_ABORTED);
        return;
    }
    if (!take_results(all->history, own, reply)) actor_violation(actor, reply, "a malformed reply");
    end(actor, SERIAL_COMMITTED);
    all->final_key += own->final;
    if (prng_chance(actor->prng, 1, 20)) actor_move(actor);
}

static void on_reply(struct actor *actor, struct bytes reply)
{
    struct appenders *all = actor->state;
    struct appender *own = &all->at[actor->which];
    struct bytes rest = reply, text;
    enum answer_error error = command_take_error(&rest, &text);
    bool last = own->sent && actor->awaited == 0;
    if (error != ANSWER_SOUND) {
        bool is_spread =
            error == ANSWER_SEVERAL_RANGES && own->spans && !actor->cluster->nemesis.scenario.grows;
        if (!actor_may_get(error) && !is_spread)
            actor_violation(actor, reply, "no fault explains this error");
        if (own->sent && !last) return; /* EXEC tells the outcome */
        end(actor, last && error == ANSWER_UNKNOWN ? SERIAL_UNKNOWN : SERIAL_ABORTED);
        actor_move(actor);
    } else if (last) {
        on_last_reply(actor, reply);
    } else if (!own->sent && actor->awaited > 0 && actor->awaited <= own->watched &&
        !take_result(all->history, &own->operations[own->watched - actor->awaited], &rest)) {
        actor_violation(actor, reply, "a malformed reply");
    }
}

static void on_close(struct actor *actor)
{
    const struct appender *own = &((struct appenders *)actor->state)->at[actor->which];
    if (own->busy) end(actor, own->sent ? SERIAL_UNKNOWN : SERIAL_ABORTED);
}

static bool finish(struct sim_cluster *cluster, void *state)
{
    struct appenders *all = state;
    char why[400];
    all->finishing = true;
    if (all->final_key < keys_end(all)) return false;
    if (serial_check(all->history, why, sizeof why) != SERIAL_OK)
        sim_cluster_violation(cluster, "the history is not strictly serializable: %s", why);
    return true;
}

const struct actor_kind appenders_kind = {.count = APPENDERS,
    .think_ms = 20,
    .open = open_appenders,
    .close = close_appenders,
    .act = act,
    .on_reply = on_reply,
    .on_close = on_close,
    .finish = finish};
