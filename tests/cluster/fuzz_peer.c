#include <stdlib.h>

#include "base/check.h"
#include "cluster/net/packing.h"
#include "cluster/node/membership/join.h"
#include "cluster/node/node_internal.h"
#include "cluster/replica/records.h"
#include "tests/cluster/raft_view.h"

/* What members say to each other about replication and joining, and the log's records of it. Whatever the bytes are,
 * they are refused, or they mean something that is within its bounds, borrows only from them and is the same when it
 * is written and read again. The first byte chooses. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void within(struct bytes part, struct bytes whole)
{
    ASSERT(part.at >= whole.at && part.size <= whole.size);
    ASSERT((size_t)(part.at - whole.at) <= whole.size - part.size);
}

static void check_raft(struct bytes input)
{
    struct raft_message message;
    uint8_t again[WIRE_RAFT_SIZE];
    if (wire_decode_raft(input, &message) != OK) return;
    ASSERT(message.type >= RAFT_PREVOTE && message.type <= RAFT_TIMEOUT_NOW);
    /* who sent it says the connection, and what it waits for only the sender knows */
    ASSERT(message.from == 0 && message.to == 0 && !message.after_log);
    wire_encode_raft(again, &message);
    ASSERT(bytes_equal(bytes_of(again, sizeof again), bytes_of(input.at, sizeof again)));
}

static void check_packed(struct bytes input)
{
    struct buffer frame = {0}, packed = {0}, again = {0};
    if (packing_unpack(input, &frame) == OK && frame.size > 0) {
        ASSERT(packing_pack(buffer_view(&frame), &packed) && packed.size <= frame.size);
        ASSERT(packing_unpack(buffer_view(&packed), &again) == OK);
        ASSERT(bytes_equal(buffer_view(&frame), buffer_view(&again)));
    }
    buffer_deinit(&frame);
    buffer_deinit(&packed);
    buffer_deinit(&again);
}

static void check_config(struct bytes input)
{
    struct raft_config config;
    uint8_t again[RAFT_CONFIG_BYTES_MAX];
    if (raft_config_decode(input, &config) != OK) return;
    ASSERT(bytes_equal(bytes_of(again, raft_config_encode(again, &config)), input));
}

static void same_record(const struct entry_record *a, const struct entry_record *b)
{
    ASSERT(a->index == b->index && a->term == b->term && a->commit == b->commit);
    ASSERT(a->kind == b->kind && bytes_equal(a->data, b->data));
}

static void check_record(struct bytes input)
{
    struct entry_record entry, again;
    if (entry_record_decode(input, &entry) != OK) return;
    within(entry.data, input);
    size_t size = entry_record_size(entry.data.size);
    ASSERT(size == input.size);
    uint8_t *at = malloc(size);
    if (at == NULL) return;
    entry_record_encode(at, &entry);
    if (entry.data.size > 0) memcpy(at + ENTRY_RECORD_HEADER, entry.data.at, entry.data.size);
    ASSERT(entry_record_decode(bytes_of(at, size), &again) == OK);
    same_record(&entry, &again);
    free(at);
}

static void check_parts(struct bytes input)
{
    struct bytes rest = input;
    uint16_t group, group_again;
    struct entry_record entry, again;
    while (entry_part_next(&rest, &group, &entry) == OK) {
        within(entry.data, input);
        within(rest, input);
        size_t size = entry_part_size(entry.data.size);
        uint8_t *at = malloc(size);
        if (at == NULL) return;
        uint8_t *data = entry_part_encode(at, group, &entry);
        if (entry.data.size > 0) memcpy(data, entry.data.at, entry.data.size);
        struct bytes part = bytes_of(at, size);
        ASSERT(entry_part_next(&part, &group_again, &again) == OK);
        ASSERT(part.size == 0 && group == group_again);
        same_record(&entry, &again);
        free(at);
    }
}

/* A follower logs what it takes: its next start must be able to read that. */
static void check_loggable(const struct entry_run *run, uint32_t i)
{
    struct entry_record entry = {
        .index = 1, .term = run->terms[i], .kind = run->kinds[i], .data = run->data[i]};
    struct entry_record again;
    size_t size = entry_record_size(entry.data.size);
    uint8_t *at = malloc(size);
    if (at == NULL) return;
    entry_record_encode(at, &entry);
    if (entry.data.size > 0) memcpy(at + ENTRY_RECORD_HEADER, entry.data.at, entry.data.size);
    ASSERT(entry_record_decode(bytes_of(at, size), &again) == OK);
    free(at);
}

static void same_run(const struct entry_run *a, const struct entry_run *b)
{
    ASSERT(a->count == b->count && a->config_count == b->config_count);
    for (uint32_t i = 0; i < a->count; i++) {
        ASSERT(a->terms[i] == b->terms[i] && a->kinds[i] == b->kinds[i]);
        ASSERT(bytes_equal(a->data[i], b->data[i]));
        ASSERT((a->configs[i] == NULL) == (b->configs[i] == NULL));
        ASSERT_IF(a->configs[i] != NULL, raft_config_equal(a->configs[i], b->configs[i]));
    }
}

/* Input: how many entries there are, then those. */
static void check_run(struct bytes input)
{
    static struct entry_run run, again;
    if (input.size < 4) return;
    struct bytes entries = bytes_of(input.at + 4, input.size - 4);
    if (entry_run_decode(entries, load_u32(input.at), &run) != OK) return;
    ASSERT(run.count <= ENTRY_RUN_MAX && run.count <= load_u32(input.at));
    struct buffer out = {0};
    for (uint32_t i = 0; i < run.count; i++) {
        within(run.data[i], entries);
        ASSERT((run.kinds[i] == ENTRY_CONFIG) == (run.configs[i] != NULL));
        check_loggable(&run, i);
        size_t size = entry_wire_size(run.data[i].size);
        uint8_t *at = buffer_reserve(&out, size);
        ASSERT(at != NULL);
        at = entry_wire_encode(at, run.terms[i], run.kinds[i], run.data[i].size);
        if (run.data[i].size > 0) memcpy(at, run.data[i].at, run.data[i].size);
        buffer_wrote(&out, size);
    }
    ASSERT(entry_run_decode(buffer_view(&out), run.count, &again) == OK);
    same_run(&run, &again);
    buffer_deinit(&out);
}

static void check_question(struct bytes input)
{
    /* without gaps up to its last text */
    enum { SIZE = offsetof(struct join_question, identity.tls_resp) };
    struct join_question question, again;
    uint8_t bytes[JOIN_MESSAGE_MAX];
    if (join_question_decode(input, &question) != OK) return;
    size_t size = join_question_encode(bytes, &question);
    ASSERT(size <= sizeof bytes);
    ASSERT(join_question_decode(bytes_of(bytes, size), &again) == OK);
    ASSERT(memcmp(&question, &again, SIZE) == 0);
}

static void check_answer(struct bytes input)
{
    struct join_result result;
    bool refused;
    uint8_t bytes[JOIN_MESSAGE_MAX];
    if (join_answer_decode(input, &refused, &result) != OK) return;
    ASSERT(result.peer_count <= JOIN_PEERS_MAX);
    size_t size = join_answer_encode(bytes, refused, &result);
    enum { LEVEL = sizeof(uint16_t) }; /* which older nodes do not tell */
    ASSERT(size <= sizeof bytes && size - LEVEL <= input.size);
    ASSERT(refused == (load_u16(input.at) != 0));
    ASSERT(memcmp(bytes + 2, input.at + 2, size - 2 - LEVEL) == 0);
}

static void check_state(struct bytes input)
{
    uint8_t again[START_RECORD_SIZE];
    struct start_record start;
    uint64_t term;
    uint16_t vote;
    if (start_record_decode(input, &start) == OK) {
        start_record_encode(again, &start);
        ASSERT(bytes_equal(bytes_of(again, START_RECORD_SIZE), input));
    }
    if (hard_record_decode(input, &term, &vote) == OK) {
        hard_record_encode(again, term, vote);
        ASSERT(bytes_equal(bytes_of(again, HARD_RECORD_SIZE), input));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void (*const checks[])(struct bytes input) = {check_raft, check_config, check_record,
        check_parts, check_run, check_question, check_answer, check_state};
    if (size < 1) return 0;
    check_packed(bytes_of(data, size));
    checks[data[0] % (sizeof checks / sizeof *checks)](bytes_of(data + 1, size - 1));
    return 0;
}
