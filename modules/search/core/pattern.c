/* Matches words and tags against a pattern. A query may try a whole dictionary, so nothing here allocates, and a word
 * that does not match is given up early. */

#define _GNU_SOURCE
#include "modules/search/core/query.h"

enum { BYTES_PER_STEP = 16 };

static inline int32_t character_take(struct bytes *text)
{
    return text->at[0] < 0x80 ? bytes_take(text, 1).at[0] : code_point_take(text);
}

/* After a mismatch only the last star needs to take more: what an earlier one could take, it can take too. */
static bool wildcard_matches(struct search *search, struct bytes pattern, struct bytes text)
{
    struct bytes behind_star = {}, behind_taken = {};
    for (size_t turns = 1; text.size > 0; turns++) {
        if (turns % BYTES_PER_STEP == 0 && !search_spend(search, 1)) return false;
        if (pattern.size > 0 && pattern.at[0] == '*') {
            behind_star = pattern = bytes_skip(pattern, 1);
            behind_taken = text;
            if (pattern.size == 0) return true;
            continue;
        }
        if (pattern.size > 0) {
            bool is_any = pattern.at[0] == '?';
            if (pattern.at[0] == '\\' && pattern.size > 1) pattern = bytes_skip(pattern, 1);
            int32_t wanted = character_take(&pattern);
            if (character_take(&text) == wanted || is_any) continue;
        }
        if (behind_star.at == NULL) return false;
        (void)character_take(&behind_taken);
        pattern = behind_star;
        text = behind_taken;
    }
    size_t stars = 0;
    while (stars < pattern.size && pattern.at[stars] == '*')
        stars++;
    return search_spend(search, stars / BYTES_PER_STEP) && stars == pattern.size;
}

static int64_t character_count(struct bytes text)
{
    int64_t count = 0;
    for (; text.size > 0; count++)
        (void)character_take(&text);
    return count;
}

/* Returns whether Levenshtein's distance is at most `edits`. `surplus` is how many more characters `left` has. Equal
 * characters at the front never need an edit, so three edits have at most 27 paths, which is cheaper than a table. */
static bool is_within_edits(struct bytes left, struct bytes right, int64_t surplus, int edits)
{
    if (surplus > edits || -surplus > edits) return false;
    while (left.size > 0 && right.size > 0) {
        struct bytes left_rest = left, right_rest = right;
        if (character_take(&left_rest) != character_take(&right_rest)) {
            return edits > 0 &&
                (is_within_edits(left_rest, right_rest, surplus, edits - 1) ||
                    is_within_edits(left_rest, right, surplus - 1, edits - 1) ||
                    is_within_edits(left, right_rest, surplus + 1, edits - 1));
        }
        left = left_rest;
        right = right_rest;
    }
    return true;
}

static bool fuzzy_matches(struct search *search, const struct pattern *pattern, struct bytes text)
{
    enum { CHARACTER_SIZE_MAX = 4 };
    size_t slack = (size_t)pattern->edits * CHARACTER_SIZE_MAX;
    if (text.size > pattern->text.size + slack || pattern->text.size > text.size + slack)
        return false;
    return search_spend(search, pattern->edits * (text.size / BYTES_PER_STEP + 1)) &&
        is_within_edits(pattern->text, text, character_count(pattern->text) - character_count(text),
            pattern->edits);
}

bool pattern_matches(struct search *search, const struct pattern *pattern, struct bytes text)
{
    struct bytes wanted = pattern->text;
    if (!search_spend(search, 1 + text.size / BYTES_PER_STEP / 4)) return false;
    switch (pattern->kind) {
    case PATTERN_EXACT:
        return bytes_equal(text, wanted);
    case PATTERN_PREFIX:
        return bytes_have_prefix(text, wanted);
    case PATTERN_SUFFIX:
        return text.size >= wanted.size &&
            bytes_equal(bytes_skip(text, text.size - wanted.size), wanted);
    case PATTERN_INFIX:
        return wanted.size == 0 ||
            (text.size >= wanted.size &&
                memmem(text.at, text.size, wanted.at, wanted.size) != NULL);
    case PATTERN_WILDCARD:
        return wildcard_matches(search, wanted, text);
    case PATTERN_FUZZY:
        return fuzzy_matches(search, pattern, text);
    }
    return false;
}

struct bytes pattern_prefix(const struct pattern *pattern)
{
    struct bytes text = pattern->text;
    size_t size = pattern->kind == PATTERN_EXACT || pattern->kind == PATTERN_PREFIX ? text.size : 0;
    while (pattern->kind == PATTERN_WILDCARD && size < text.size && text.at[size] != '*' &&
        text.at[size] != '?' && text.at[size] != '\\')
        size++;
    return bytes_of(text.at, size);
}
