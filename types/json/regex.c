#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#include "types/json/path_tree.h"
#include "types/json/scan.h"

/* PCRE2's own match limit begins anew at each place of the subject, and does not see how far a repeat runs. So PCRE2
 * calls back before each item of a pattern, and the steps are counted here. */

enum {
    PATTERNS_KEPT = 8,
    PATTERN_MAX = 4096,
    HEAP_KIB_MAX = 32 << 10,
    BYTES_PER_STEP = 16,
    STEPS_TO_FOLD = 1 << 17, /* a range of up to a million characters, to ignore their case */
};

struct regex {
    enum term_kind kind;
    struct bytes pattern;
    pcre2_code *code; /* NULL: the pattern is invalid */
    size_t
        reach; /* characters that one item may read and then fail, so that no callout sees them */
};

struct regexes {
    bool (*spend)(void *ctx, uint64_t steps);
    void *ctx;
    pcre2_compile_context *compiling;
    pcre2_match_context *matching;
    pcre2_match_data *match;
    struct regex kept[PATTERNS_KEPT];
    size_t compiled;
    const struct regex *running;
    size_t position; /* in the subject, at the last callout */
};

static int count_steps(pcre2_callout_block *block, void *ctx)
{
    struct regexes *regexes = ctx;
    size_t at = block->current_position, reach = regexes->running->reach;
    size_t bytes = (at > regexes->position ? at - regexes->position : 0) +
        (reach < block->subject_length ? reach : block->subject_length);
    regexes->position = at;
    /* a class of characters is searched from its beginning */
    uint64_t steps = 1 + bytes * (1 + regexes->running->pattern.size / 64) / BYTES_PER_STEP;
    return regexes->spend(regexes->ctx, steps) ? 0 : PCRE2_ERROR_CALLOUT;
}

struct regexes *regexes_begin(
    struct work *work, bool (*spend)(void *ctx, uint64_t steps), void *ctx)
{
    struct regexes *regexes = work_take(work, sizeof *regexes);
    if (regexes == NULL) return NULL;
    *regexes = (struct regexes){.spend = spend,
        .ctx = ctx,
        .compiling = pcre2_compile_context_create(NULL),
        .matching = pcre2_match_context_create(NULL),
        .match = pcre2_match_data_create(1, NULL)};
    return regexes;
}

void regexes_end(struct regexes *regexes)
{
    for (size_t i = 0; i < PATTERNS_KEPT; i++)
        pcre2_code_free(regexes->kept[i].code);
    pcre2_compile_context_free(regexes->compiling);
    pcre2_match_context_free(regexes->matching);
    pcre2_match_data_free(regexes->match);
}

/* Sets the pattern's reach, and returns the steps to compile it. Both may be too high. */
static uint64_t estimate(struct regex *regex)
{
    uint64_t steps = 32 + 4 * regex->pattern.size;
    bool has_options = false, in_braces = false;
    size_t count = 0;
    for (size_t i = 0; i + 1 < regex->pattern.size; i++) {
        uint8_t byte = regex->pattern.at[i], next = regex->pattern.at[i + 1];
        has_options |= byte == '(' && next == '?';
        if (has_options && byte == '-' && (next >= 0xe0 || next == '\\')) steps += STEPS_TO_FOLD;
        in_braces = byte == '{' || (in_braces && (json_is_digit(byte) || byte <= ' '));
        count = !in_braces ? 0 : json_is_digit(byte) ? count * 10 + (byte - '0') : count;
        if (count > regex->reach) regex->reach = count;
        if (byte == '\\' && next == 'X') regex->reach = SIZE_MAX;
    }
    return steps;
}

/* False: it takes too much. */
static bool compile(struct regexes *regexes, struct regex *regex)
{
    /* `=~` follows Rust's regex crate, and the functions follow RFC 9485. Neither has backreferences. */
    uint32_t options = PCRE2_UTF | PCRE2_UCP | PCRE2_DOLLAR_ENDONLY | PCRE2_NEVER_BACKSLASH_C |
        PCRE2_NO_AUTO_CAPTURE | PCRE2_AUTO_CALLOUT |
        (regex->kind == TERM_MATCH ? PCRE2_ANCHORED | PCRE2_ENDANCHORED : 0);
    pcre2_set_newline(
        regexes->compiling, regex->kind == TERM_FINDS ? PCRE2_NEWLINE_LF : PCRE2_NEWLINE_ANYCRLF);
    if (regex->pattern.size > PATTERN_MAX || !regexes->spend(regexes->ctx, estimate(regex)))
        return false;
    int error;
    size_t offset, size = 0;
    uint32_t references = 0, behind = 0;
    regex->code = pcre2_compile(
        regex->pattern.at, regex->pattern.size, options, &error, &offset, regexes->compiling);
    if (regex->code == NULL)
        return error != PCRE2_ERROR_PATTERN_TOO_LARGE && error != PCRE2_ERROR_HEAP_FAILED;
    pcre2_pattern_info(regex->code, PCRE2_INFO_SIZE, &size);
    pcre2_pattern_info(regex->code, PCRE2_INFO_BACKREFMAX, &references);
    pcre2_pattern_info(regex->code, PCRE2_INFO_MAXLOOKBEHIND, &behind);
    if (behind > regex->reach) regex->reach = behind;
    if (references > 0) {
        pcre2_code_free(regex->code);
        regex->code = NULL;
    }
    return regexes->spend(regexes->ctx, size);
}

enum regex_result regexes_try(
    struct regexes *regexes, enum term_kind kind, struct bytes pattern, struct bytes subject)
{
    if (regexes->compiling == NULL || regexes->matching == NULL || regexes->match == NULL)
        return REGEX_TOO_COSTLY;
    struct regex *regex = regexes->kept;
    while (regex < regexes->kept + PATTERNS_KEPT &&
        (regex->kind != kind || !bytes_equal(regex->pattern, pattern)))
        regex++;
    if (regex == regexes->kept + PATTERNS_KEPT) {
        regex = &regexes->kept[regexes->compiled++ % PATTERNS_KEPT];
        pcre2_code_free(regex->code);
        *regex = (struct regex){.kind = kind, .pattern = pattern};
        if (!compile(regexes, regex)) return REGEX_TOO_COSTLY;
    }
    if (regex->code == NULL) return REGEX_NO;
    if (!regexes->spend(regexes->ctx, 2 + subject.size / BYTES_PER_STEP)) return REGEX_TOO_COSTLY;
    regexes->running = regex;
    regexes->position = 0;
    pcre2_set_callout(regexes->matching, count_steps, regexes);
    pcre2_set_match_limit(regexes->matching, UINT32_MAX);
    pcre2_set_heap_limit(regexes->matching, HEAP_KIB_MAX);
    int result =
        pcre2_match(regex->code, subject.at, subject.size, 0, 0, regexes->match, regexes->matching);
    return result >= 0 ? REGEX_YES : result == PCRE2_ERROR_NOMATCH ? REGEX_NO : REGEX_TOO_COSTLY;
}
