#include "cluster/map/members.h"

#include <stdio.h>

#include "base/check.h"
#include "base/codec.h"

/* The table itself and its stored form; what may change in it is decided in members_decide.c. */

enum { VERSION = 1, VERSION_WEIGHT = 2, FIXED = 1 + 1 + 2 + 2 + 2 + 8 + 8 + MEMBERS_STORE_ID };
enum { FLAG_JOINED = 1, FLAG_REPLACEABLE = 2, FLAG_DROPPED = 4 };
/* Records that came later: u8 version | u8 0 | u16[3] | of a program u64 start | u8 size | text. Programs before 0.3.0
 * tell a member's record by what it has, not by the key; the 0 is where that has its state. */
enum { PROGRAM_HEAD = 16 };

_Static_assert(MEMBER_JOINING > 0, "none passes for a member's record");
_Static_assert(PROGRAM_HEAD + RELEASE_VERSION_MAX + 2 * MEMBERS_TLS_MAX + MEMBERS_ADDRESS_MAX <=
        MEMBERS_VALUE_MAX,
    "a program's record fits");

_Static_assert(
    FIXED + 7 + MEMBERS_NAME_MAX + 3 * MEMBERS_ADDRESS_MAX + MEMBERS_ZONE_MAX <= MEMBERS_VALUE_MAX,
    "the largest record fits");

void members_init(struct members *members)
{
    memset(members, 0, sizeof *members);
    members->next_number = 1;
    members->replicas = 3;
    members->level = members->goal = RELEASE_FIRST;
}

/* ---- stored form ---- */

void members_key(uint16_t number, char key_out[MEMBERS_KEY_MAX])
{
    snprintf(key_out, MEMBERS_KEY_MAX, "%s%05u", META_NODE_PREFIX, (unsigned)number);
}

void members_program_key(uint16_t number, char key_out[MEMBERS_KEY_MAX])
{
    snprintf(key_out, MEMBERS_KEY_MAX, "%s%05u", META_PROGRAM_PREFIX, (unsigned)number);
}

/* 0: it is no such key. */
static uint16_t number_of_key(struct bytes key, const char *kind)
{
    size_t begin = strlen(kind);
    uint64_t number;
    if (key.size != begin + 5 || memcmp(key.at, kind, begin) != 0) return 0;
    return bytes_decimal(bytes_skip(key, begin), UINT16_MAX, &number) ? (uint16_t)number : 0;
}

/* Reads a string that must not contain control characters. */
static void get_printable(struct codec_reader *in, size_t capacity, char *string_out)
{
    codec_get_string(in, capacity, string_out);
    for (const char *at = string_out; !in->failed && *at != '\0'; at++)
        codec_expect(in, (uint8_t)*at >= 0x20 && *at != 0x7f);
}

size_t member_encode(const struct member *member, uint8_t *at)
{
    ASSERT(member->number != 0 && member->number != UINT16_MAX);
    ASSERT(member->state >= MEMBER_JOINING && member->state <= MEMBER_REMOVED);
    ASSERT(member->weight >= PLACE_WEIGHT_LEAST && member->weight <= PLACE_WEIGHT_MOST);
    struct buffer out = buffer_fixed(at, MEMBERS_VALUE_MAX);
    bool weighted = member->weight != PLACE_WEIGHT_ONE;
    codec_put_u8(&out, weighted ? VERSION_WEIGHT : VERSION);
    codec_put_u8(&out, member->state);
    codec_put_u16(&out,
        (member->joined ? FLAG_JOINED : 0) | (member->replaceable ? FLAG_REPLACEABLE : 0) |
            (member->dropped ? FLAG_DROPPED : 0));
    codec_put_u16(&out, member->number);
    codec_put_u16(&out, member->successor);
    codec_put_u64(&out, member->incarnation);
    codec_put_u64(&out, member->boot);
    codec_put_bytes(&out, bytes_of(member->store_id, MEMBERS_STORE_ID));
    codec_put_string(&out, member->name, MEMBERS_NAME_MAX);
    codec_put_string(&out, member->peer, MEMBERS_ADDRESS_MAX);
    codec_put_string(&out, member->resp, MEMBERS_ADDRESS_MAX);
    codec_put_string(&out, member->http, MEMBERS_ADDRESS_MAX);
    codec_put_string(&out, member->zone, MEMBERS_ZONE_MAX);
    if (weighted) codec_put_u16(&out, member->weight);
    return out.size;
}

enum err member_decode(struct bytes value, struct member *member_out)
{
    struct codec_reader in = {.rest = value};
    uint8_t version = codec_get_u8(&in);
    if (version > VERSION_WEIGHT) return ERR_MISMATCH;
    struct member member = {.state = codec_get_u8(&in)};
    uint16_t flags = codec_get_u16(&in);
    member.joined = (flags & FLAG_JOINED) != 0;
    member.replaceable = (flags & FLAG_REPLACEABLE) != 0;
    member.dropped = flags == FLAG_DROPPED && member.state == MEMBER_REMOVED;
    member.number = codec_get_u16(&in);
    member.successor = codec_get_u16(&in);
    member.incarnation = codec_get_u64(&in);
    member.boot = codec_get_u64(&in);
    codec_get_copy(&in, MEMBERS_STORE_ID, member.store_id);
    get_printable(&in, MEMBERS_NAME_MAX, member.name);
    get_printable(&in, MEMBERS_ADDRESS_MAX, member.peer);
    get_printable(&in, MEMBERS_ADDRESS_MAX, member.resp);
    get_printable(&in, MEMBERS_ADDRESS_MAX, member.http);
    get_printable(&in, MEMBERS_ZONE_MAX, member.zone);
    /* A member of weight one keeps the first version's record, which has no weight. */
    member.weight = version == VERSION ? PLACE_WEIGHT_ONE : codec_get_u16(&in);
    codec_expect(&in, version == (member.weight == PLACE_WEIGHT_ONE ? VERSION : VERSION_WEIGHT));
    codec_expect(&in, member.weight >= PLACE_WEIGHT_LEAST && member.weight <= PLACE_WEIGHT_MOST);
    codec_expect(&in, member.state >= MEMBER_JOINING && member.state <= MEMBER_REMOVED);
    codec_expect(&in, member.dropped || (flags & ~(FLAG_JOINED | FLAG_REPLACEABLE)) == 0);
    codec_expect(&in, member.number != 0 && member.number != UINT16_MAX && member.name[0] != '\0');
    if (!codec_at_end(&in)) return ERR_CORRUPT;
    *member_out = member;
    return OK;
}

size_t members_cluster_encode(uint16_t next_number, uint8_t replicas, uint8_t *at)
{
    ASSERT(next_number != 0);
    ASSERT(replicas >= 1 && replicas <= MEMBERS_REPLICAS_MAX);
    struct buffer out = buffer_fixed(at, MEMBERS_VALUE_MAX);
    codec_put_u8(&out, VERSION);
    codec_put_u8(&out, replicas);
    codec_put_u16(&out, next_number);
    codec_put_u32(&out, 0);
    return out.size;
}

/* Begins the record of a program or of the level. */
static struct buffer put_later(uint8_t *at, uint16_t first, uint16_t second, uint16_t third)
{
    struct buffer out = buffer_fixed(at, MEMBERS_VALUE_MAX);
    codec_put_u8(&out, VERSION);
    codec_put_u8(&out, 0);
    codec_put_u16(&out, first);
    codec_put_u16(&out, second);
    codec_put_u16(&out, third);
    return out;
}

/* Reads what put_later() writes. Newer versions may append fields to these records. */
static enum err take_later(struct codec_reader *in, uint16_t numbers_out[3])
{
    uint8_t version = codec_get_u8(in);
    (void)codec_get_u8(in);
    for (int i = 0; i < 3; i++)
        numbers_out[i] = codec_get_u16(in);
    codec_expect(in, version != 0);
    return version > VERSION ? ERR_MISMATCH : OK;
}

size_t member_program_encode(const struct member *member, uint8_t *at)
{
    const struct release *program = &member->program;
    struct buffer out = put_later(at, program->lowest, program->highest, member->prepared);
    codec_put_u64(&out, member->incarnation);
    codec_put_string(&out, program->version, RELEASE_VERSION_MAX);
    bool has_sentinel = member->sentinel[0] != '\0' || member->peer_ip[0] != '\0';
    if (member->tls_resp[0] != '\0' || member->tls_http[0] != '\0' || has_sentinel) {
        codec_put_string(&out, member->tls_resp, MEMBERS_TLS_MAX);
        codec_put_string(&out, member->tls_http, MEMBERS_TLS_MAX);
    }
    if (has_sentinel) codec_put_string(&out, member->sentinel, MEMBERS_ADDRESS_MAX);
    if (member->peer_ip[0] != '\0') codec_put_string(&out, member->peer_ip, MEMBERS_ADDRESS_MAX);
    return out.size;
}

/* These addresses are optional: anything but valid strings means that the member has none. */
static void take_addresses(struct codec_reader in, struct member *member)
{
    char resp[MEMBERS_TLS_MAX] = "", http[MEMBERS_TLS_MAX] = "", sentinel[MEMBERS_ADDRESS_MAX] = "";
    char peer_ip[MEMBERS_ADDRESS_MAX] = "";
    get_printable(&in, sizeof resp, resp);
    get_printable(&in, sizeof http, http);
    if (in.failed) return;
    memcpy(member->tls_resp, resp, sizeof resp);
    memcpy(member->tls_http, http, sizeof http);
    get_printable(&in, sizeof sentinel, sentinel);
    if (!in.failed) memcpy(member->sentinel, sentinel, sizeof sentinel);
    get_printable(&in, sizeof peer_ip, peer_ip);
    if (!in.failed) memcpy(member->peer_ip, peer_ip, sizeof peer_ip);
}

/* What is known of an earlier start does not hold for this one. */
static enum err apply_program(struct members *members, uint16_t number, const struct bytes *value)
{
    struct codec_reader in = {.rest = value != NULL ? *value : bytes_of("", 0)};
    struct release program = {0};
    uint16_t numbers[3];
    TRY(take_later(&in, numbers));
    program.lowest = numbers[0];
    program.highest = numbers[1];
    uint64_t incarnation = codec_get_u64(&in);
    get_printable(&in, RELEASE_VERSION_MAX, program.version);
    if (value != NULL && (in.failed || program.lowest > program.highest)) return ERR_CORRUPT;
    for (uint32_t i = 0; i < members->count; i++) {
        struct member *member = &members->at[i];
        bool meant =
            member->number == number && (value == NULL || incarnation == member->incarnation);
        if (!meant) continue;
        member->program = program;
        member->prepared = numbers[2];
        memset(member->tls_resp, 0, MEMBERS_TLS_MAX);
        memset(member->tls_http, 0, MEMBERS_TLS_MAX);
        memset(member->sentinel, 0, MEMBERS_ADDRESS_MAX);
        memset(member->peer_ip, 0, MEMBERS_ADDRESS_MAX);
        take_addresses(in, member);
    }
    return OK;
}

size_t members_level_encode(uint16_t level, uint16_t goal, const char *needs, uint8_t *at)
{
    ASSERT(level >= RELEASE_FIRST && goal >= level);
    struct buffer out = put_later(at, level, goal, 0);
    codec_put_string(&out, needs, RELEASE_VERSION_MAX);
    return out.size;
}

static enum err apply_level(struct members *members, const struct bytes *value)
{
    uint16_t numbers[3];
    char needs[RELEASE_VERSION_MAX] = "";
    if (value == NULL) return ERR_CORRUPT;
    struct codec_reader in = {.rest = *value};
    TRY(take_later(&in, numbers));
    get_printable(&in, sizeof needs, needs);
    if (in.failed || numbers[0] < members->level || numbers[1] < numbers[0]) return ERR_CORRUPT;
    members->level = numbers[0];
    members->goal = numbers[1];
    memcpy(members->needs, needs, sizeof needs);
    return OK;
}

static enum err apply_cluster(struct members *members, const struct bytes *value)
{
    if (value == NULL) return ERR_CORRUPT;
    struct codec_reader in = {.rest = *value};
    uint8_t version = codec_get_u8(&in);
    if (version > VERSION) return ERR_MISMATCH;
    uint8_t replicas = codec_get_u8(&in);
    uint16_t next_number = codec_get_u16(&in);
    if (version == 0 || codec_get_u32(&in) != 0 || !codec_at_end(&in)) return ERR_CORRUPT;
    if (replicas < 1 || replicas > MEMBERS_REPLICAS_MAX || next_number == 0) return ERR_CORRUPT;
    members->replicas = replicas;
    members->next_number = next_number;
    return OK;
}

static enum err apply_member(struct members *members, uint16_t number, const struct bytes *value)
{
    struct member member;
    if (value != NULL) {
        TRY(member_decode(*value, &member));
        if (member.number != number) return ERR_CORRUPT;
    }
    uint32_t at = 0;
    while (at < members->count && members->at[at].number < number)
        at++;
    bool known = at < members->count && members->at[at].number == number;
    if (value != NULL && !known && members->count == MEMBERS_MAX) return ERR_FULL;
    struct member *place = &members->at[at];
    if (value != NULL && !known) {
        memmove(place + 1, place, (members->count - at) * sizeof *place);
        members->count++;
    } else if (value == NULL && known) {
        memmove(place, place + 1, (members->count - at - 1) * sizeof *place);
        members->count--;
        memset(&members->at[members->count], 0, sizeof *place);
    }
    if (value == NULL) return OK;
    if (known && place->incarnation == member.incarnation) {
        member.program = place->program;
        member.prepared = place->prepared;
        memcpy(member.tls_resp, place->tls_resp, MEMBERS_TLS_MAX);
        memcpy(member.tls_http, place->tls_http, MEMBERS_TLS_MAX);
        memcpy(member.sentinel, place->sentinel, MEMBERS_ADDRESS_MAX);
        memcpy(member.peer_ip, place->peer_ip, MEMBERS_ADDRESS_MAX);
    }
    *place = member;
    return OK;
}

enum err members_apply(
    struct members *members, uint64_t index, struct bytes key, const struct bytes *value)
{
    uint16_t member = number_of_key(key, META_NODE_PREFIX),
             program = number_of_key(key, META_PROGRAM_PREFIX);
    enum err err = ERR_NOT_FOUND;
    if (member != 0) {
        err = apply_member(members, member, value);
    } else if (program != 0) {
        err = apply_program(members, program, value);
    } else if (bytes_equal(key, bytes_of_text(META_CLUSTER_KEY))) {
        err = apply_cluster(members, value);
    } else if (bytes_equal(key, bytes_of_text(META_LEVEL_KEY))) {
        err = apply_level(members, value);
    } else if (bytes_equal(key, bytes_of_text(META_COMMANDED_KEY))) {
        members->commanded = value != NULL;
        err = OK;
    }
    if (err == OK) members->epoch = index;
    return err;
}

/* ---- who is who ---- */

const struct member *members_by_number(const struct members *members, uint16_t number)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->at[i].number == number) return &members->at[i];
    }
    return NULL;
}

const struct member *members_by_name(const struct members *members, const char *name)
{
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *member = &members->at[i];
        if (member->state == MEMBER_REMOVED || member->successor != 0) continue;
        if (strcmp(member->name, name) == 0) return member;
    }
    return NULL;
}

const struct member *members_by_store(
    const struct members *members, const uint8_t store_id[MEMBERS_STORE_ID])
{
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *member = &members->at[i];
        if (!member->dropped && memcmp(member->store_id, store_id, MEMBERS_STORE_ID) == 0)
            return member;
    }
    return NULL;
}

uint32_t members_present(const struct members *members)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < members->count; i++)
        count += members->at[i].state != MEMBER_REMOVED;
    return count;
}

/* Equal numbers for equal zones: the place of the first member there. `firsts`: those found so far. */
static uint16_t zone_of(
    const struct members *members, uint32_t index, uint16_t firsts[MEMBERS_MAX], uint32_t *count)
{
    const char *zone = members->at[index].zone;
    for (uint32_t i = 0; i < *count; i++) {
        if (strcmp(members->at[firsts[i]].zone, zone) == 0) return firsts[i];
    }
    firsts[(*count)++] = (uint16_t)index;
    return (uint16_t)index;
}

/* Places in the table of those that may hold replicas. */
static uint32_t find_placeable(const struct members *members, uint16_t out[MEMBERS_MAX])
{
    static const uint8_t states[] = {MEMBER_MEMBER, MEMBER_DOWN};
    uint32_t count = 0;
    for (uint32_t pass = 0; pass < 2; pass++) {
        for (uint32_t i = 0; i < members->count; i++) {
            if (members->at[i].state != states[pass] || !members->at[i].joined) continue;
            if (pass == 1 && count >= members->replicas) break;
            out[count++] = (uint16_t)i;
        }
    }
    return count;
}

uint32_t members_placeable(const struct members *members, uint16_t numbers_out[MEMBERS_MAX])
{
    uint32_t count = find_placeable(members, numbers_out);
    for (uint32_t i = 0; i < count; i++)
        numbers_out[i] = members->at[numbers_out[i]].number;
    return count;
}

/* Whose place the member takes: the last one before it that ever started. -1: nobody's. `replaced`: all that have a
 * successor, in the order of the table. */
static int predecessor(const struct members *members, uint32_t index,
    const uint16_t replaced[MEMBERS_MAX], uint32_t count)
{
    uint16_t heir = members->at[index].number;
    /* numbers only grow, so whoever was before one of these comes later in this loop */
    for (uint32_t i = count; i > 0; i--) {
        const struct member *before = &members->at[replaced[i - 1]];
        if (before->successor != heir) continue;
        if (before->joined) return replaced[i - 1];
        heir = before->number;
    }
    return -1;
}

uint32_t members_places(const struct members *members, struct place_node out[MEMBERS_MAX])
{
    uint16_t places[MEMBERS_MAX], firsts[MEMBERS_MAX], replaced[MEMBERS_MAX];
    uint32_t count = find_placeable(members, places), zones = 0, replaced_count = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->at[i].successor != 0) replaced[replaced_count++] = (uint16_t)i;
    }
    for (uint32_t i = 0; i < members->count && replaced_count > 0; i++) {
        if (members->at[i].state != MEMBER_JOINING) continue;
        int before = predecessor(members, i, replaced, replaced_count);
        if (before >= 0 && members->at[before].state == MEMBER_LEAVING)
            places[count++] = (uint16_t)before;
    }
    for (uint32_t i = 0; i < count; i++) {
        const struct member *member = &members->at[places[i]];
        int before = predecessor(members, places[i], replaced, replaced_count);
        out[i] = (struct place_node){.number = member->number,
            .replaces = before < 0 ? 0 : members->at[before].number,
            .zone = zone_of(members, places[i], firsts, &zones),
            .weight = member->weight};
    }
    return count;
}

void members_after(const struct members *members, const struct members_decision *decision,
    struct members *after_out)
{
    *after_out = *members;
    char key[MEMBERS_KEY_MAX];
    uint8_t value[MEMBERS_VALUE_MAX];
    enum err err = OK;
    if (decision->erased != 0) {
        members_key(decision->erased, key);
        err = members_apply(after_out, members->epoch, bytes_of_text(key), NULL);
    }
    for (uint32_t i = 0; i < decision->changed_count && err == OK; i++) {
        const struct member *member = &decision->changed[i];
        struct bytes bytes = bytes_of(value, member_encode(member, value));
        members_key(member->number, key);
        err = members_apply(after_out, members->epoch, bytes_of_text(key), &bytes);
    }
    ASSERT(err == OK); /* the decision made room */
    if (!decision->cluster_changed) return;
    after_out->next_number = decision->next_number;
    after_out->replicas = decision->replicas;
}
