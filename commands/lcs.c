#include <stdckdint.h>

#include "base/progress.h"
#include "commands/families.h"
#include "exec/call/collections.h"
#include "exec/call/refuse.h"

/* The longest common subsequence of two strings.
 *
 * The textbook's table has its length for each two beginnings of them. Along a row that grows by 0 or 1, so a bit is
 * enough for a cell, and a row follows from the one before by an addition, 64 cells at a time (Crochemore, Iliopoulos,
 * Pinzon and Reid 2001). In 16 MiB, and a few milliseconds, this takes strings for which Redis needs 512 MiB. */

enum { BYTE_VALUES = 256 };

struct lcs_request {
    bool only_length, indexes, with_match_length;
    int64_t match_min;
};

struct lcs {
    struct bytes first, second;
    size_t words; /* of a row */
    uint64_t
        *rows; /* one for each byte of the first; a bit for each of the second, 0 where it grows */
    size_t length;
};

/* Bytes that follow each other in both strings. */
struct match {
    size_t first, second, size;
};

static bool parse_request(struct call *call, struct lcs_request *request)
{
    *request = (struct lcs_request){0};
    for (uint32_t i = 3; i < call->argc; i++) {
        if (argument_is(call->argv[i], "len")) {
            request->only_length = true;
        } else if (argument_is(call->argv[i], "idx")) {
            request->indexes = true;
        } else if (argument_is(call->argv[i], "withmatchlen")) {
            request->with_match_length = true;
        } else if (argument_is(call->argv[i], "minmatchlen") && i + 1 < call->argc) {
            if (!integer_argument(call, call->argv[++i], &request->match_min)) return false;
        } else {
            return refuse_syntax(call);
        }
    }
    if (!request->only_length || !request->indexes) return true;
    return refuse(call, "If you want both the length and indexes, please just use IDX.");
}

static bool get_string(struct call *call, struct bytes key, struct bytes *string_out)
{
    struct value value;
    enum err found = call_get_any(call, key, &value);
    if (found == OK && !call_read_whole(call, key, &value)) return false;
    if (found == OK && value.flags != TYPE_STRING) {
        return refuse(call, "The specified keys must contain string values");
    }
    *string_out = found == OK ? value.bytes : bytes_of("", 0);
    return found != ERR_REPLIED;
}

/* `places` has a row for each value of a byte: where the second string has it. */
static void fill_rows(struct lcs *lcs, uint64_t *places)
{
    size_t words = lcs->words;
    const uint64_t *above = NULL;
    memset(places, 0, BYTE_VALUES * words * sizeof *places);
    for (size_t j = 0; j < lcs->second.size; j++)
        places[lcs->second.at[j] * words + j / 64] |= UINT64_C(1) << j % 64;
    for (size_t i = 0; i < lcs->first.size; i++) {
        progress_count(i);
        const uint64_t *equal = places + lcs->first.at[i] * words;
        uint64_t *row = lcs->rows + i * words;
        bool carry = false;
        for (size_t k = 0; k < words; k++) {
            uint64_t old = above == NULL ? UINT64_MAX : above[k], sum;
            bool carries = ckd_add(&sum, old, old & equal[k]);
            carry = ckd_add(&sum, sum, (uint64_t)carry) || carries;
            row[k] = sum | (old & ~equal[k]);
        }
        lcs->length += carry; /* it leaves a row that has one step more than the one above */
        above = row;
    }
}

static bool compute(struct call *call, struct work *work, struct lcs *lcs)
{
    if (lcs->first.size == 0 || lcs->second.size == 0) return true;
    lcs->words = (lcs->second.size + 63) / 64;
    uint64_t size = ((uint64_t)lcs->first.size + BYTE_VALUES) * lcs->words * sizeof *lcs->rows;
    if (size > VALUE_SIZE_MAX && size > call->host->work_memory / 3) {
        call->client->limit = LIMIT_CLIENT_MEMORY;
        answer_error(&call->answer, ANSWER_TOO_LARGE,
            "Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len; raise "
            "client-memory");
        return false;
    }
    lcs->rows = work_take(work, size);
    if (lcs->rows != NULL) fill_rows(lcs, lcs->rows + lcs->first.size * lcs->words);
    return lcs->rows != NULL;
}

/* Goes from a match, or from the ends of the strings, to the one before it. Among subsequences of one length this
 * finds the one that Redis does. */
static bool previous_match(const struct lcs *lcs, struct match *match)
{
    size_t i = match->first, j = match->second, size = 0;
    while (i > 0 && j > 0 && lcs->first.at[i - 1] != lcs->second.at[j - 1]) {
        bool grows = (lcs->rows[(i - 1) * lcs->words + (j - 1) / 64] >> (j - 1) % 64 & 1) == 0;
        i -= grows;
        j -= !grows;
    }
    for (; i > 0 && j > 0 && lcs->first.at[i - 1] == lcs->second.at[j - 1]; i--, j--)
        size++;
    *match = (struct match){.first = i, .second = j, .size = size};
    return size > 0;
}

static void answer_ends(struct answer *answer, size_t start, size_t size)
{
    answer_array(answer, 2);
    answer_integer(answer, (int64_t)start);
    answer_integer(answer, (int64_t)(start + size - 1));
}

static void answer_matches(
    struct answer *answer, const struct lcs *lcs, const struct lcs_request *request)
{
    struct match match = {.first = lcs->first.size, .second = lcs->second.size};
    uint64_t count = 0;
    answer_map(answer, 2);
    answer_text(answer, "matches");
    size_t place = answer_array_begin(answer);
    while (previous_match(lcs, &match)) {
        if ((int64_t)match.size < request->match_min) continue;
        answer_array(answer, request->with_match_length ? 3 : 2);
        answer_ends(answer, match.first, match.size);
        answer_ends(answer, match.second, match.size);
        if (request->with_match_length) answer_integer(answer, (int64_t)match.size);
        count++;
    }
    answer_array_end(answer, place, count);
    answer_text(answer, "len");
    answer_integer(answer, (int64_t)lcs->length);
}

static void answer_subsequence(struct answer *answer, struct work *work, const struct lcs *lcs)
{
    struct match match = {.first = lcs->first.size, .second = lcs->second.size};
    uint8_t *at = work_take(work, lcs->length);
    if (at == NULL) return;
    for (size_t end = lcs->length; previous_match(lcs, &match); end -= match.size)
        memcpy(at + end - match.size, lcs->first.at + match.first, match.size);
    answer_bytes(answer, bytes_of(at, lcs->length));
}

static void run_lcs(struct call *call)
{
    struct lcs_request request;
    struct lcs lcs = {0};
    if (!get_string(call, call->argv[1], &lcs.first)) return;
    if (!get_string(call, call->argv[2], &lcs.second)) return;
    if (!parse_request(call, &request)) return;
    struct work *work = call_work(call);
    if (work == NULL || !compute(call, work, &lcs)) return;
    if (request.indexes) {
        answer_matches(&call->answer, &lcs, &request);
    } else if (request.only_length) {
        answer_integer(&call->answer, (int64_t)lcs.length);
    } else {
        answer_subsequence(&call->answer, work, &lcs);
    }
}

const struct command commands_lcs[] = {
    {"lcs", -3, COMMAND_READ, SPECS(KEY_RANGE(1, 2, READ)), run_lcs,
        "key other-key [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]", "7.0.0",
        "O(product of the sizes)", "Find the longest common subsequence of two strings"},
    {.name = NULL},
};
