#define _GNU_SOURCE
#include "bench/ask.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "bench/target.h"

enum {
    SCAN_KEY_SIZE = 5 + KEY_SIZE + 2, /* $16 CRLF key CRLF */
    SCAN_HEAD_SIZE = 32,
    FENCE_SIZE = 64,
    MEMBER_SIZE = 5 + KEY_SIZE + 3 + 2, /* $19 CRLF {key}0 CRLF */
    JOB_SIZE = 128 + JOB_KEYS * MEMBER_SIZE, /* without the value; the transaction is shorter */
};

enum { STEPS_MAX = JOB_KEYS + 2 };

/* An operation's steps: each is sent when the one before is answered. */
static const uint8_t steps[OPERATION_COUNT][STEPS_MAX + 1] = {
    [OPERATION_GET] = {ASK_GET},
    [OPERATION_SET] = {ASK_SET},
    [OPERATION_INSERT] = {ASK_SET},
    [OPERATION_SCAN] = {ASK_SCAN},
    [OPERATION_RMW] = {ASK_GET, ASK_SET},
    [OPERATION_WATCH] = {ASK_WATCH, ASK_GET, ASK_COMMIT},
    [OPERATION_OWN] = {ASK_OWN, ASK_FENCED_GET, ASK_FENCED_SET, ASK_RELEASE},
    [OPERATION_INCR] = {ASK_INCR},
    [OPERATION_JOB] = {ASK_JOB},
    [OPERATION_TRIPS] = {ASK_WATCH_ALL, ASK_MEMBER, ASK_MEMBER, ASK_MEMBER, ASK_MEMBER, ASK_MEMBER,
        ASK_MEMBER, ASK_MEMBER, ASK_MEMBER, ASK_MEMBER, ASK_MEMBER, ASK_COMMIT_TWO},
    [OPERATION_ADD] = {ASK_ELEMENT},
    [OPERATION_READ] = {ASK_ELEMENT},
    [OPERATION_POP] = {ASK_ELEMENT},
    [OPERATION_QUEUE] = {ASK_ELEMENT, ASK_ELEMENT},
};

enum ask ask_of(const struct slot *slot)
{
    return (enum ask)steps[slot->operation][slot->step];
}

const struct collection_command *ask_command(
    const struct bench_options *options, const struct slot *slot)
{
    if (slot->operation != OPERATION_QUEUE) return options->commands[slot->operation];
    return slot->step == 0 ? &queue_adder : options->commands[OPERATION_POP];
}

static uint8_t *build_scan(uint8_t *at, const struct slot *slot)
{
    at += snprintf((char *)at, SCAN_HEAD_SIZE, "*%u\r\n$4\r\nMGET\r\n", slot->span + 1);
    for (uint32_t i = 0; i < slot->span; i++) {
        uint8_t *key = at + 5;
        memcpy(at, "$16\r\n", 5);
        key_write(key, slot->key + i);
        memcpy(key + KEY_SIZE, "\r\n", 2);
        at += SCAN_KEY_SIZE;
    }
    return at;
}

static uint8_t *build_set(struct asker *asker, uint8_t *at, const struct slot *slot)
{
    if (asker->prefilled != OPERATION_SET) {
        memcpy(at, asker->set_template, asker->set_size);
    }
    key_patch(at + asker->set_digits, slot->key);
    if (asker->options->random_values) {
        value_fill(at + asker->set_value, asker->options->value_size, &asker->values);
    }
    return at + asker->set_size;
}

static uint8_t *build_get(struct asker *asker, uint8_t *at, const struct slot *slot)
{
    if (asker->prefilled != OPERATION_GET) {
        memcpy(at, asker->get_template, asker->get_size);
    }
    key_patch(at + asker->get_digits, slot->key);
    return at + asker->get_size;
}

/* FENCE with the command behind it, whose own count of arguments makes way. */
static uint8_t *build_fenced(struct asker *asker, uint8_t *at, const struct slot *slot, bool set)
{
    enum { COUNT_SIZE = 4 }; /* *3 CRLF */
    char epoch[24];
    char head[FENCE_SIZE];
    int digits = snprintf(epoch, sizeof epoch, "%llu", (unsigned long long)slot->epoch);
    int size = snprintf(
        head, sizeof head, "*%d\r\n$5\r\nFENCE\r\n$%d\r\n%s\r\n", set ? 5 : 4, digits, epoch);
    uint8_t *command = at + size - COUNT_SIZE;
    uint8_t *end = set ? build_set(asker, command, slot) : build_get(asker, command, slot);
    memcpy(at, head, (size_t)size);
    return end;
}

static uint8_t *build_about_key(uint8_t *at, const char *command, const char *prefix, uint64_t key)
{
    at += snprintf(
        (char *)at, FENCE_SIZE, "*2\r\n$%zu\r\n%s\r\n$16\r\n%s", strlen(command), command, prefix);
    key_patch(at, key);
    return (uint8_t *)stpcpy((char *)at + KEY_DIGITS, "\r\n");
}

/* One of the keys that are used together. */
static uint8_t *build_member(uint8_t *at, const struct slot *slot, uint32_t index)
{
    at = (uint8_t *)stpcpy((char *)at, "$19\r\n{key:");
    key_patch(at, slot->key);
    return at + KEY_DIGITS + snprintf((char *)at + KEY_DIGITS, MEMBER_SIZE, "}%u\r\n", index);
}

static uint8_t *build_members(uint8_t *at, const struct slot *slot)
{
    for (uint32_t i = 0; i < JOB_KEYS; i++)
        at = build_member(at, slot, i);
    return at;
}

static uint8_t *build_value(struct asker *asker, uint8_t *at)
{
    size_t size = asker->options->value_size;
    memcpy(at, asker->expected, asker->expected_head);
    at += asker->expected_head;
    memcpy(at, asker->set_template + asker->set_value, size + 2);
    if (asker->options->random_values) value_fill(at, size, &asker->values);
    return at + size + 2;
}

static uint8_t *build_job(struct asker *asker, uint8_t *at, const struct slot *slot)
{
    at += snprintf((char *)at, JOB_SIZE,
        "*%d\r\n$3\r\nJOB\r\n$3\r\nRUN\r\n$%zu\r\n" TARGET_JOB "\r\n$4\r\nKEYS\r\n$2\r\n%d\r\n",
        JOB_KEYS + 7, strlen(TARGET_JOB), JOB_KEYS);
    at = (uint8_t *)stpcpy((char *)build_members(at, slot), "$4\r\nARGS\r\n");
    return build_value(asker, at);
}

static uint8_t *build_commit_two(struct asker *asker, uint8_t *at, const struct slot *slot)
{
    at = (uint8_t *)stpcpy((char *)at, "*1\r\n$5\r\nMULTI\r\n");
    for (uint32_t i = 0; i < 2; i++) {
        at = (uint8_t *)stpcpy((char *)at, "*3\r\n$3\r\nSET\r\n");
        at = build_value(asker, build_member(at, slot, i));
    }
    return (uint8_t *)stpcpy((char *)at, "*1\r\n$4\r\nEXEC\r\n");
}

static uint8_t *build_element(struct asker *asker, uint8_t *at, const struct slot *slot)
{
    const struct collection_command *command = ask_command(asker->options, slot);
    struct collection_shape shape = options_shape(asker->options);
    if (command == asker->options->loader)
        return collection_load_request(at, command, shape, slot->key, &asker->values);
    return collection_request(
        at, command, shape, slot->key, slot->start_ns / 1000000, &asker->values);
}

uint8_t *asker_build(struct asker *asker, uint8_t *at, const struct slot *slot)
{
    enum ask ask = ask_of(slot);
    switch (ask) {
    case ASK_GET:
        return build_get(asker, at, slot);
    case ASK_SET:
        return build_set(asker, at, slot);
    case ASK_SCAN:
        return build_scan(at, slot);
    case ASK_INCR:
        return build_about_key(at, "INCR", "num:", slot->key); /* other keys have no numbers */
    case ASK_WATCH:
        return build_about_key(at, "WATCH", "key:", slot->key);
    case ASK_COMMIT:
        at = (uint8_t *)stpcpy((char *)at, "*1\r\n$5\r\nMULTI\r\n");
        at = build_set(asker, at, slot);
        return (uint8_t *)stpcpy((char *)at, "*1\r\n$4\r\nEXEC\r\n");
    case ASK_OWN:
        return build_about_key(at, "OWN", "key:", slot->key);
    case ASK_RELEASE:
        return build_about_key(at, "OWN.RELEASE", "key:", slot->key);
    case ASK_FENCED_GET:
    case ASK_FENCED_SET:
        return build_fenced(asker, at, slot, ask == ASK_FENCED_SET);
    case ASK_JOB:
        return build_job(asker, at, slot);
    case ASK_WATCH_ALL:
        at += snprintf((char *)at, JOB_SIZE, "*%d\r\n$5\r\nWATCH\r\n", JOB_KEYS + 1);
        return build_members(at, slot);
    case ASK_MEMBER:
        at = (uint8_t *)stpcpy((char *)at, "*2\r\n$3\r\nGET\r\n");
        return build_member(at, slot, slot->step - 1u);
    case ASK_COMMIT_TWO:
        return build_commit_two(asker, at, slot);
    case ASK_ELEMENT:
        return build_element(asker, at, slot);
    case ASK_NOTHING:
        break;
    }
    UNREACHABLE();
}

bool asker_init(struct asker *asker, const struct worker *worker)
{
    const struct bench_options *options = worker->crew->options;
    size_t value_size = options->value_size;
    asker->options = options;
    struct prng content;
    prng_init(&content, worker->crew->mix->seed);
    enum { EXPECTED_SIZE = 32 };
    size_t template_size = value_size + 128;
    asker->set_template = malloc(template_size);
    asker->expected = malloc(EXPECTED_SIZE);
    if (asker->set_template == NULL || asker->expected == NULL) return false;
    int head = snprintf((char *)asker->set_template, template_size,
        "*3\r\n$3\r\nSET\r\n$16\r\nkey:000000000000\r\n$%zu\r\n", value_size);
    asker->set_digits = strlen("*3\r\n$3\r\nSET\r\n$16\r\nkey:");
    asker->set_value = (size_t)head;
    value_fill(asker->set_template + head, value_size, &content);
    memcpy(asker->set_template + (size_t)head + value_size, "\r\n", 2);
    asker->set_size = (size_t)head + value_size + 2;
    if (options->wait > 0) {
        char *behind = (char *)asker->set_template + asker->set_size;
        asker->set_size += (size_t)snprintf(behind, template_size - asker->set_size,
            "*3\r\n$4\r\nWAIT\r\n$1\r\n%u\r\n$1\r\n0\r\n", options->wait);
    }
    asker->get_size = (size_t)snprintf((char *)asker->get_template, sizeof asker->get_template,
        "*2\r\n$3\r\nGET\r\n$16\r\nkey:000000000000\r\n");
    asker->get_digits = strlen("*2\r\n$3\r\nGET\r\n$16\r\nkey:");
    asker->expected_head =
        (size_t)snprintf((char *)asker->expected, EXPECTED_SIZE, "$%zu\r\n", value_size);
    /* new members must be new to a server that has seen this seed before */
    uint64_t salt = options->elements > 0 ? worker->crew->begin_ns : 0;
    prng_init(&asker->values, worker->crew->mix->seed + 77 + worker->index + salt);

    /* what stands before or behind a SET in other requests is shorter than FENCE */
    size_t request_max = asker->set_size + asker->get_size + FENCE_SIZE;
    const uint32_t *parts = worker->crew->mix->parts;
    if (parts[OPERATION_JOB] + parts[OPERATION_TRIPS] > 0) request_max = 2 * value_size + JOB_SIZE;
    if (parts[OPERATION_SCAN] > 0) {
        size_t scan = SCAN_HEAD_SIZE + (size_t)worker->workload.scan_max * SCAN_KEY_SIZE;
        request_max = scan > request_max ? scan : request_max;
    }
    if (options->elements > 0) {
        request_max = collection_request_max(
            options_shape(options), options->commands[OPERATION_ADD] == options->loader);
    }
    asker->scratch = malloc(request_max * options->pipeline);
    if (asker->scratch == NULL) return false;

    int only = worker->workload.only;
    asker->prefilled = -1;
    if (only == OPERATION_GET || only == OPERATION_SET || only == OPERATION_INSERT) {
        bool get = only == OPERATION_GET;
        size_t size = get ? asker->get_size : asker->set_size;
        for (uint32_t i = 0; i < options->pipeline; i++) {
            memcpy(
                asker->scratch + i * size, get ? asker->get_template : asker->set_template, size);
        }
        asker->prefilled = get ? OPERATION_GET : OPERATION_SET;
    }
    return true;
}

void asker_deinit(struct asker *asker)
{
    free(asker->set_template);
    free(asker->expected);
    free(asker->scratch);
}
