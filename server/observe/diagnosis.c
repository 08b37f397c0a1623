#include "server/observe/diagnosis.h"

#include <string.h>

#include "base/check.h"
#include "base/text.h"

enum {
    MAJORITY_PATIENCE_MS = 1000, /* a broken connection is made again; a write waits for longer */
    LEADER_PATIENCE_MS = 3000, /* two elections, or a hand-over and the report of it */
    COPY_PATIENCE_MS = 3000, /* a new leader does not know at once which copies are whole */
    COMMIT_PATIENCE_MS = 2000, /* as long as a write waits */
    NAMES_SHOWN = 4,
    NAMES_SIZE = NAMES_SHOWN * 66 + 24,
};

/* A disk is nearly full when both hold: a share alone would trouble large disks that have room for days. */
enum { NEARLY_FULL_PART = 20, FILLING_PART = 10 };
#define NEARLY_FULL_BYTES (UINT64_C(1) << 30)

/* A node reserves up to so much when it starts, and on a smaller disk all but a few MiB. */
enum { RESERVED_BYTES = 320 << 20, LEFT_BYTES = 4 << 20 };

const char *verdict_name(enum verdict_state state)
{
    static const char *const names[] = {"OK", "DEGRADED", "NO WRITES"};
    return names[state];
}

const char *verdict_label(enum verdict_state state)
{
    static const char *const labels[] = {"ok", "degraded", "no_writes"};
    return labels[state];
}

/* ---- members ---- */

typedef bool member_test(const struct diagnosis_member *member);

static bool is_up(const struct diagnosis_member *member)
{
    return member->presence == PRESENCE_UP;
}

static bool stays(const struct diagnosis_member *member)
{
    return !member->leaving;
}

static bool is_joining(const struct diagnosis_member *member)
{
    return member->joining;
}

/* One that has left, with nothing that others still need, is not. */
static bool is_missed(const struct diagnosis_member *member)
{
    return !is_up(member) && !member->joining && (stays(member) || member->missing > 0);
}

static bool is_dead(const struct diagnosis_member *member)
{
    return is_missed(member) && member->presence == PRESENCE_DEAD;
}

static bool is_silent(const struct diagnosis_member *member)
{
    return is_missed(member) && !is_dead(member);
}

static bool is_to_be_started(const struct diagnosis_member *member)
{
    return is_missed(member) && stays(member);
}

static bool gets_repaired(const struct diagnosis_member *member)
{
    return is_dead(member) && member->repair_comes;
}

static bool is_full(const struct diagnosis_member *member)
{
    return is_up(member) && member->full;
}

static bool is_stalled(const struct diagnosis_member *member)
{
    return is_up(member) && member->stalled && !member->full;
}

static bool has_less_than(const struct diagnosis_member *member, uint64_t part)
{
    return is_up(member) && !member->full && member->disk_free < member->disk_total / part;
}

/* What is not free is its own reserve, and still unused. */
static bool has_only_reserved(const struct diagnosis_member *member)
{
    return member->disk_total < RESERVED_BYTES && member->disk_free >= LEFT_BYTES &&
        member->store_bytes < member->disk_total / NEARLY_FULL_PART;
}

static bool is_nearly_full(const struct diagnosis_member *member)
{
    return has_less_than(member, NEARLY_FULL_PART) && member->disk_free < NEARLY_FULL_BYTES &&
        !has_only_reserved(member);
}

static bool is_filling(const struct diagnosis_member *member)
{
    return has_less_than(member, FILLING_PART) && !is_nearly_full(member);
}

static bool is_damaged(const struct diagnosis_member *member)
{
    return is_up(member) && member->damaged;
}

static bool has_broken(const struct diagnosis_member *member)
{
    return is_up(member) && member->broken;
}

static bool is_mended(const struct diagnosis_member *member)
{
    return is_up(member) && member->was_damaged && !member->damaged;
}

static bool is_awaited(const struct diagnosis_member *member)
{
    return member->awaited && !member->full && !member->stalled && !member->damaged;
}

static bool is_leaving(const struct diagnosis_member *member)
{
    return is_up(member) && member->leaving;
}

/* Defines the two tests for one part of the TLS files. */
#define TLS_TESTS(name, part)                                                                      \
    static bool has_untimely_##name(const struct diagnosis_member *member)                         \
    {                                                                                              \
        return is_up(member) && (member->tls_untimely >> (part) & 1) != 0;                         \
    }                                                                                              \
    static bool has_ending_##name(const struct diagnosis_member *member)                           \
    {                                                                                              \
        return is_up(member) && ((member->tls_ending & ~member->tls_untimely) >> (part) & 1) != 0; \
    }
TLS_TESTS(chain, 0)
TLS_TESTS(ca, 1)
TLS_TESTS(crl, 2)

/* Revocation lists are often valid for only a week. */
static const struct {
    member_test *untimely, *ending;
    const char *what, *setting;
    int notice_days;
} tls_parts[DIAGNOSIS_TLS_PARTS] = {
    {has_untimely_chain, has_ending_chain, "the TLS certificate", "tls-cert", 14},
    {has_untimely_ca, has_ending_ca, "a CA certificate for clients", "tls-ca", 14},
    {has_untimely_crl, has_ending_crl, "a certificate revocation list", "tls-ca", 3}};

int64_t diagnosis_tls_notice_s(unsigned part)
{
    ASSERT(part < DIAGNOSIS_TLS_PARTS);
    return tls_parts[part].notice_days * INT64_C(86400);
}

static uint32_t count_of(const struct diagnosis *diagnosis, member_test *test)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < diagnosis->member_count; i++)
        count += test(&diagnosis->members[i]);
    return count;
}

uint32_t diagnosis_copies(const struct diagnosis *diagnosis)
{
    uint32_t staying = count_of(diagnosis, stays);
    return staying < diagnosis->replicas ? staying : diagnosis->replicas;
}

/* ---- ranges ---- */

static struct diagnosis_member *member_at(const struct diagnosis *diagnosis, uint16_t index)
{
    ASSERT(index == DIAGNOSIS_NOBODY || index < diagnosis->member_count);
    return index == DIAGNOSIS_NOBODY ? NULL : &diagnosis->members[index];
}

/* A range's voters. */
struct tally {
    uint32_t voters, up, whole;
    uint32_t heard, writing; /* by its leader; and of these with a disk that takes writes */
};

static struct tally tally_of(const struct diagnosis *diagnosis, const struct diagnosis_range *range)
{
    const struct diagnosis_member *leader = member_at(diagnosis, range->leader);
    bool led_elsewhere = leader != NULL && is_up(leader) && range->leader != diagnosis->self;
    struct tally tally = {0};
    for (uint32_t i = 0; i < range->copy_count; i++) {
        const struct diagnosis_copy *copy = &range->copies[i];
        const struct diagnosis_member *member = member_at(diagnosis, copy->member);
        if (!copy->voter) continue;
        tally.voters++;
        bool up = member != NULL && is_up(member);
        /* a write needs the way to the leader only */
        bool indirect = member == NULL || member->presence == PRESENCE_INDIRECT;
        bool heard = up || (led_elsewhere && indirect && copy->whole);
        tally.up += up;
        tally.whole += up && copy->whole;
        tally.heard += heard;
        tally.writing += heard && !(up && (member->full || member->stalled));
    }
    return tally;
}

/* *patience_ms_out: for so long that may be a matter of moments, which a write outlasts. */
static enum blockage blockage_of(const struct diagnosis *diagnosis,
    const struct diagnosis_range *range, const struct tally *tally, uint64_t *patience_ms_out)
{
    const struct diagnosis_member *leader = member_at(diagnosis, range->leader);
    uint32_t majority = tally->voters / 2 + 1;
    *patience_ms_out = LEADER_PATIENCE_MS;
    if (tally->voters > 0 && tally->heard < majority) {
        *patience_ms_out = MAJORITY_PATIENCE_MS;
        return BLOCKAGE_MAJORITY;
    }
    if (tally->voters > 0 && tally->writing < majority) {
        *patience_ms_out = 0;
        return BLOCKAGE_DISK;
    }
    if (leader == NULL || !is_up(leader)) return BLOCKAGE_LEADER;
    return leader->full || leader->stalled ? BLOCKAGE_DISK : BLOCKAGE_NONE;
}

/* The same entry has waited for long, by what its leader has said at two times. */
static bool is_stuck(const struct diagnosis *diagnosis, const struct diagnosis_range *range,
    struct diagnosis_memory *memory)
{
    uint64_t said_ms = diagnosis->now_ms > range->age_ms ? diagnosis->now_ms - range->age_ms : 0;
    if (range->uncommitted != memory->uncommitted) memory->uncommitted_ms = said_ms;
    memory->uncommitted = range->uncommitted;
    return range->uncommitted != 0 && said_ms >= memory->uncommitted_ms + COMMIT_PATIENCE_MS;
}

/* Voters that were whole a moment ago, and still answer, are taken to be so: a new leader does not know at once. When
 * one comes to a range that was short of it, that has to be proven, with voters that are final: only then the range
 * survives what it should. */
static bool are_trusted(const struct diagnosis *diagnosis, const struct diagnosis_range *range,
    const struct tally *tally, struct diagnosis_memory *memory)
{
    if (tally->up > memory->up && memory->up < range->wanted) memory->whole_ms = 0;
    memory->up = tally->up;
    bool whole = tally->whole >= range->wanted || tally->whole == tally->up;
    if (whole && (memory->whole_ms != 0 || !range->changing)) memory->whole_ms = diagnosis->now_ms;
    return memory->whole_ms != 0 && diagnosis->now_ms - memory->whole_ms < COPY_PATIENCE_MS;
}

/* A copy that is on its way is missing only where the range has too few voters: else it merely replaces another. */
static void count_copies(struct diagnosis *diagnosis, const struct diagnosis_range *range,
    const struct tally *tally, bool trusted)
{
    for (uint32_t i = 0; i < range->copy_count; i++) {
        const struct diagnosis_copy *copy = &range->copies[i];
        struct diagnosis_member *member = member_at(diagnosis, copy->member);
        if (member == NULL) continue;
        bool whole = is_up(member) && copy->voter && (copy->whole || trusted);
        bool needed = copy->voter ? !trusted : tally->up < range->wanted;
        if (!whole && needed && is_up(member)) member->awaited = true;
        if (range->meta) continue;
        member->whole += whole;
        member->missing += !whole && (copy->voter || tally->voters < range->wanted);
    }
}

/* When a member dies, all others get replicas in its place. Those do not count on a node that has served before,
 * because a readiness probe would then take every node out of service at once. */
static void count_own(struct diagnosis *diagnosis, const struct diagnosis_range *range,
    const struct tally *tally, bool trusted)
{
    const char *name = diagnosis->members[diagnosis->self].name;
    bool is_short = tally->up < range->wanted;
    for (const struct diagnosis_copy *copy = range->copies;
        copy < range->copies + range->copy_count; copy++) {
        const struct diagnosis_member *member = member_at(diagnosis, copy->member);
        if (copy->member != diagnosis->self) {
            diagnosis->own_inherited +=
                is_short && copy->voter && member != NULL && strcmp(member->name, name) == 0;
        } else if (copy->voter) {
            diagnosis->own_incomplete += !copy->whole && !trusted;
        } else {
            diagnosis->own_expected +=
                is_short && (diagnosis->is_first_start || tally->voters < range->wanted);
        }
    }
}

void diagnosis_add(struct diagnosis *diagnosis, const struct diagnosis_range *range,
    struct diagnosis_memory *memory)
{
    ASSERT(diagnosis->now_ms != 0 && range->copy_count <= DIAGNOSIS_COPIES_MAX);
    struct tally tally = tally_of(diagnosis, range);
    uint64_t patience_ms;
    enum blockage blockage = blockage_of(diagnosis, range, &tally, &patience_ms);
    if (is_stuck(diagnosis, range, memory) && blockage == BLOCKAGE_NONE) {
        blockage = BLOCKAGE_COMMIT;
        patience_ms = MAJORITY_PATIENCE_MS; /* this node may have been the one that stood still */
    }
    if (blockage == BLOCKAGE_NONE) {
        memory->blocked_ms = 0;
    } else if (memory->blocked_ms == 0) {
        memory->blocked_ms = diagnosis->now_ms;
    }
    bool refuses = memory->blocked_ms != 0 && diagnosis->now_ms - memory->blocked_ms >= patience_ms;
    bool trusted = are_trusted(diagnosis, range, &tally, memory);
    bool complete = trusted && tally.up >= range->wanted;
    uint32_t whole = trusted ? tally.up : tally.whole;
    count_copies(diagnosis, range, &tally, trusted);
    if (range->meta) {
        diagnosis->meta_short = !complete;
        diagnosis->meta_refuses = refuses;
        return;
    }
    count_own(diagnosis, range, &tally, trusted);
    struct diagnosis_member *leader = member_at(diagnosis, range->leader);
    if (leader != NULL && is_up(leader) && blockage != BLOCKAGE_MAJORITY) leader->leads++;
    diagnosis->ranges++;
    diagnosis->used_ranges += !range->unused;
    diagnosis->refusing[blockage] += refuses && !range->unused;
    if (!complete) diagnosis->copies_missing += whole < range->wanted ? range->wanted - whole : 1;
}

/* ---- words ---- */

#define WAIT_ADVICE "stop no node until `duramen status --wait` says OK"

/* Adds a clause to `why` or `advice`. */
#define SAY(text, ...)                                                                             \
    (text_append(text, VERDICT_TEXT_MAX, "%s", (text)[0] == '\0' ? "" : "; "),                     \
        text_append(text, VERDICT_TEXT_MAX, __VA_ARGS__))

uint32_t verdict_next_note(struct verdict *verdict)
{
    ASSERT(verdict->note_count < VERDICT_NOTES_MAX);
    return verdict->note_count++;
}

/* Some of the members, in words. */
struct names {
    uint32_t count;
    const char *first;
    char text[NAMES_SIZE]; /* "n1, n2 and n3", "n1, n2, n3, n4 and 7 more" */
};

static struct names names_of(const struct diagnosis *diagnosis, member_test *test)
{
    struct names names = {.count = count_of(diagnosis, test)};
    uint32_t shown = 0;
    for (uint32_t i = 0; i < diagnosis->member_count && shown < NAMES_SHOWN; i++) {
        const struct diagnosis_member *member = &diagnosis->members[i];
        if (!test(member)) continue;
        if (shown++ == 0) names.first = member->name;
        const char *before = shown == 1 ? "" : shown == names.count ? " and " : ", ";
        text_append(names.text, sizeof names.text, "%s%s", before, member->name);
    }
    if (shown < names.count)
        text_append(names.text, sizeof names.text, " and %u more", names.count - shown);
    return names;
}

static const char *by_count(uint32_t count, const char *one, const char *several)
{
    return count == 1 ? one : several;
}

static void say_absent(const struct diagnosis *diagnosis, struct verdict *verdict)
{
    struct names dead = names_of(diagnosis, is_dead), silent = names_of(diagnosis, is_silent);
    struct names wanted = names_of(diagnosis, is_to_be_started);
    if (dead.count > 0)
        SAY(verdict->why, "%s %s dead or cut off", dead.text, by_count(dead.count, "is", "are"));
    if (silent.count > 0)
        SAY(verdict->why, "%s %s not answer", silent.text, by_count(silent.count, "does", "do"));
    if (wanted.count == 0) return;
    SAY(verdict->advice, "start %s again (`duramen serve --data DIR`) or check the network",
        wanted.text);
    bool lost_majority = diagnosis->refusing[BLOCKAGE_MAJORITY] > 0 || diagnosis->meta_refuses;
    if (lost_majority && count_of(diagnosis, is_up) == 1 && wanted.count > 1) {
        SAY(verdict->advice, "if they run, %s is cut off: use them instead",
            diagnosis->members[diagnosis->self].name);
    } else if (!lost_majority && dead.count > 0) {
        /* without a spare node a removal would leave too few */
        bool spare = count_of(diagnosis, stays) > diagnosis->replicas;
        SAY(verdict->advice, "if %s is lost for good, run `duramen member %s %s`%s",
            wanted.count == 1 ? "it" : "one", spare ? "remove" : "replace",
            wanted.count == 1 ? wanted.first : "NAME",
            spare ? "" : " and join a new node under that name");
    }
}

static void say_disks(const struct diagnosis *diagnosis, struct verdict *verdict)
{
    struct names names = names_of(diagnosis, is_full);
    if (names.count > 0) {
        SAY(verdict->why, names.count == 1 ? "the disk of %s is full" : "the disks of %s are full",
            names.text);
        SAY(verdict->advice, "free disk space on %s, or delete keys and run `duramen compact`",
            names.text);
    }
    names = names_of(diagnosis, is_stalled);
    if (names.count > 0) {
        SAY(verdict->why, "writes to the %s of %s hang", by_count(names.count, "disk", "disks"),
            names.text);
        SAY(verdict->advice, "check the storage of %s (`dmesg`, `iostat -x`)", names.text);
    }
    names = names_of(diagnosis, is_nearly_full);
    if (names.count > 0) {
        SAY(verdict->why,
            names.count == 1 ? "the disk of %s is nearly full" : "the disks of %s are nearly full",
            names.text);
        SAY(verdict->advice, "free disk space on %s soon, or delete keys and run `duramen compact`",
            names.text);
    }
}

static void say_damage(const struct diagnosis *diagnosis, struct verdict *verdict)
{
    struct names names = names_of(diagnosis, is_damaged);
    if (names.count > 0) {
        SAY(verdict->why, "damaged data was found on %s", names.text);
        SAY(verdict->advice,
            diagnosis_copies(diagnosis) > 1
                ? "check the disk of %s while the other copies repair it"
                : "write the keys that the log of %s names again, or restore a backup (`duramen "
                  "restore`)",
            names.text);
    }
    names = names_of(diagnosis, has_broken);
    if (names.count > 0) {
        SAY(verdict->why, "broken collections were found on %s", names.text);
        /* All replicas have the same structure, so none can repair it. */
        SAY(verdict->advice, "delete the keys that the log of %s names, and write them again",
            names.text);
    }
}

static void say_certificates(const struct diagnosis *diagnosis, struct verdict *verdict)
{
    for (unsigned part = 0; part < DIAGNOSIS_TLS_PARTS; part++) {
        struct names names = names_of(diagnosis, tls_parts[part].untimely);
        if (names.count == 0) continue;
        SAY(verdict->why, "%s on %s has expired or is not valid yet", tls_parts[part].what,
            names.text);
        SAY(verdict->advice, "renew it in %s on %s, and run `duramen config reload` there",
            tls_parts[part].setting, names.text);
    }
}

static void say_missing(const struct diagnosis *diagnosis, struct verdict *verdict)
{
    struct names awaited = names_of(diagnosis, is_awaited);
    struct names joining = names_of(diagnosis, is_joining);
    if (joining.count > 0)
        SAY(verdict->why, "%s %s joining", joining.text, by_count(joining.count, "is", "are"));
    if (awaited.count > 0)
        SAY(verdict->why, "%s %s catching up", awaited.text, by_count(awaited.count, "is", "are"));
    if (diagnosis->copies_missing > 0) {
        SAY(verdict->why, "%u of %u copies %s missing", diagnosis->copies_missing,
            diagnosis->ranges * diagnosis_copies(diagnosis),
            by_count(diagnosis->copies_missing, "is", "are"));
    } else if (verdict->why[0] == '\0') {
        SAY(verdict->why, "the list of members does not have all its copies yet");
    }
    if (diagnosis->repairs_paused && diagnosis->moves > 0) {
        SAY(verdict->advice, "copying is paused: run `duramen move resume`");
    } else if (verdict->advice[0] == '\0') {
        SAY(verdict->advice, WAIT_ADVICE);
    }
}

/* What refuses comes first, the causes after it. */
static void say_refusals(const struct diagnosis *diagnosis, struct verdict *verdict)
{
    static const char *const lacks[] = {[BLOCKAGE_MAJORITY] = "no majority",
        [BLOCKAGE_DISK] = "too few nodes have a working disk with room",
        [BLOCKAGE_LEADER] = "no leader",
        [BLOCKAGE_COMMIT] = "too few copies confirm them"};
    uint32_t refusing = verdict->ranges_refusing;
    if (refusing == diagnosis->ranges && refusing > 1) {
        SAY(verdict->why, "all %u ranges refuse writes", refusing);
    } else if (refusing == diagnosis->used_ranges && refusing < diagnosis->ranges) {
        SAY(verdict->why, "all buckets refuse writes");
    } else {
        SAY(verdict->why, "%u of %u ranges %s writes", refusing, diagnosis->used_ranges,
            by_count(refusing, "refuses", "refuse"));
    }
    if (diagnosis->refusing[BLOCKAGE_DISK] == refusing) return; /* the next clause says it */
    const char *before = " (";
    for (int blockage = BLOCKAGE_MAJORITY; blockage < BLOCKAGES; blockage++) {
        if (diagnosis->refusing[blockage] == 0) continue;
        text_append(verdict->why, VERDICT_TEXT_MAX, "%s%s", before, lacks[blockage]);
        before = ", ";
    }
    text_append(verdict->why, VERDICT_TEXT_MAX, ")");
}

static void say_well(const struct diagnosis *diagnosis, struct verdict *verdict)
{
    uint32_t up = count_of(diagnosis, is_up), copies = diagnosis_copies(diagnosis);
    if (up == 1) {
        SAY(verdict->why, "%s is up and takes writes", diagnosis->members[diagnosis->self].name);
    } else {
        SAY(verdict->why, "%s%.0u nodes are up and every range has its %u %s",
            up == 2 ? "both" : "all ", up == 2 ? 0 : up, copies,
            by_count(copies, "copy", "copies"));
    }
}

static void note_fragility(const struct diagnosis *diagnosis, struct verdict *verdict)
{
    uint32_t copies = diagnosis_copies(diagnosis), staying = count_of(diagnosis, stays);
    if (copies >= 3) return;
    if (staying <= 1) {
        NOTE(verdict,
            "a single node does not survive the loss of its disk: make backups (`duramen backup`), "
            "or add two nodes with --join");
    } else if (staying == 2 && copies == 2) {
        NOTE(verdict,
            "with two nodes, the failure of either stops all writes: add a third with --join");
    } else {
        NOTE(verdict, "with --replicas %u, the failure of any node stops writes to its ranges%s",
            copies, copies == 1 ? ", and the loss of its disk loses them" : "");
    }
}

static bool carries_on(const struct diagnosis_member *member)
{
    return is_up(member) && stays(member);
}

bool diagnosis_is_fragile(const struct diagnosis *diagnosis, char sentence_out[VERDICT_NOTE_MAX])
{
    struct names left = names_of(diagnosis, carries_on);
    if (left.count == 0 || left.count >= 3) return false;
    sentence_out[0] = '\0';
    text_append(sentence_out, VERDICT_NOTE_MAX,
        left.count == 2 ? "only two running nodes are left, %s, and the failure of either now "
                          "stops %s; add a third with --join"
                        : "only one running node is left, %s, and its failure now stops %s and may "
                          "lose the data; add two with --join",
        left.text,
        left.count == 2 && diagnosis->replicas == 1 ? "writes to its ranges" : "all writes");
    return true;
}

static void add_notes(const struct diagnosis *diagnosis, struct verdict *verdict)
{
    note_fragility(diagnosis, verdict);
    if (diagnosis->moves > 0) {
        NOTE(verdict, "%u %s %s", diagnosis->moves,
            by_count(diagnosis->moves, "replica is", "replicas are"),
            diagnosis->moves_paused ? "to be moved, and moves are paused (`duramen move resume`)"
                                    : "being moved (`duramen move list`)");
    }
    struct names names = names_of(diagnosis, is_leaving);
    if (names.count > 0)
        NOTE(verdict, "%s %s leaving the cluster", names.text, by_count(names.count, "is", "are"));
    names = names_of(diagnosis, gets_repaired);
    if (names.count > 0) {
        NOTE(verdict,
            "the replicas of %s will be rebuilt on other nodes automatically (--replace-after)",
            names.text);
    }
    names = names_of(diagnosis, is_filling);
    if (names.count > 0) NOTE(verdict, "less than a tenth of the disk is free on %s", names.text);
    names = names_of(diagnosis, is_mended);
    if (names.count > 0)
        NOTE(verdict, "damaged data was found on %s and is repaired: check the disk", names.text);
    for (unsigned part = 0; part < DIAGNOSIS_TLS_PARTS; part++) {
        names = names_of(diagnosis, tls_parts[part].ending);
        if (names.count == 0) continue;
        NOTE(verdict,
            "%s on %s has less than %d days left%s: update %s, and run `duramen config reload`",
            tls_parts[part].what, names.text, tls_parts[part].notice_days,
            tls_parts[part].ending == has_ending_ca ? ", or has expired" : "",
            tls_parts[part].setting);
    }
}

void diagnosis_conclude(const struct diagnosis *diagnosis, struct verdict *verdict_out)
{
    ASSERT(diagnosis->self < diagnosis->member_count);
    struct verdict *verdict = verdict_out;
    const char *self = diagnosis->members[diagnosis->self].name;
    *verdict = (struct verdict){.copies_missing = diagnosis->copies_missing};
    for (int blockage = 0; blockage < BLOCKAGES; blockage++)
        verdict->ranges_refusing += diagnosis->refusing[blockage];
    if (verdict->ranges_refusing > 0) {
        say_refusals(diagnosis, verdict);
    } else if (diagnosis->users_unknown) {
        verdict->ranges_refusing = diagnosis->used_ranges;
        SAY(verdict->why, "%s refuses all commands until it has got the users from the others",
            self);
    } else if (diagnosis->meta_refuses) {
        SAY(verdict->why, "members, buckets and users cannot be changed");
    }
    if (diagnosis->stopping) {
        SAY(verdict->why, "%s is stopping", self);
        SAY(verdict->advice, "use another node, or start %s again", self);
    }
    bool refuses = verdict->ranges_refusing > 0;
    bool lacks = !refuses && (diagnosis->copies_missing > 0 || diagnosis->meta_short);
    /* who is missing is not known yet, unless somebody is dead or damaged */
    bool early = lacks && diagnosis->starting &&
        count_of(diagnosis, is_dead) + count_of(diagnosis, is_damaged) == 0;
    if (early) {
        SAY(verdict->why, "%s has just started, and has not caught up with the others yet", self);
        SAY(verdict->advice, WAIT_ADVICE);
    } else {
        say_absent(diagnosis, verdict);
    }
    say_disks(diagnosis, verdict);
    say_damage(diagnosis, verdict);
    if (lacks && !early) say_missing(diagnosis, verdict);
    say_certificates(diagnosis, verdict);
    if (verdict->why[0] == '\0') {
        say_well(diagnosis, verdict);
    } else {
        verdict->state = refuses ? VERDICT_NO_WRITES : VERDICT_DEGRADED;
        if (verdict->advice[0] == '\0') {
            SAY(verdict->advice,
                "if `duramen status --wait` does not end, read the log of %s and check the network",
                self);
        }
    }
    add_notes(diagnosis, verdict);
}
