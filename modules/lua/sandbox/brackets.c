/* Debian builds Lua 5.1 with LUA_COMPAT_LSTR, so its lexer refuses "[[" inside a long string or comment that begins
 * with "[[". Redis accepts that. The lexer does accept it between brackets with equal signs, so such a string or
 * comment gets those: [[a [[ b]] becomes [=[a [[ b]=]. Values and line numbers stay the same. */
#include "modules/lua/sandbox/script_internal.h"

/* A long string, or the body of a long comment. Offsets are into the text. */
struct long_string {
    size_t level; /* equal signs in each of its brackets */
    size_t start,
        end; /* of the content; `end` is the text's size if the closing bracket is missing */
};

static size_t count_signs(struct bytes text, size_t at)
{
    size_t count = 0;
    while (at + count < text.size && text.at[at + count] == '=')
        count++;
    return count;
}

/* A long bracket such as "[==[" or "]]" is at this offset. `sign` says which of the two. */
static bool is_bracket(struct bytes text, size_t at, uint8_t sign, size_t *level_out)
{
    if (at >= text.size || text.at[at] != sign) return false;
    *level_out = count_signs(text, at + 1);
    return at + 1 + *level_out < text.size && text.at[at + 1 + *level_out] == sign;
}

/* Returns the offset of the last byte of the quoted string or line comment at `at`; `at` if there is none. */
static size_t skip_quote_or_comment(struct bytes text, size_t at)
{
    uint8_t first = text.at[at];
    size_t level;
    if (first == '"' || first == '\'') {
        for (at++; at < text.size && text.at[at] != first; at++)
            at += text.at[at] == '\\';
    } else if (first == '-' && at + 1 < text.size && text.at[at + 1] == '-' &&
        !is_bracket(text, at + 2, '[', &level)) {
        while (at < text.size && text.at[at] != '\n' && text.at[at] != '\r')
            at++;
    }
    return at;
}

/* Finds the first one from `at` on, which must be between two tokens. */
static bool find_long_string(struct bytes text, size_t at, struct long_string *found_out)
{
    size_t level = 0, closing;
    while (at < text.size && !is_bracket(text, at, '[', &level))
        at = skip_quote_or_comment(text, at) + 1;
    if (at >= text.size) return false;
    size_t start = at + level + 2, end = start;
    while (end < text.size && !(is_bracket(text, end, ']', &closing) && closing == level))
        end++;
    *found_out = (struct long_string){.level = level, .start = start, .end = end};
    return true;
}

/* Returns 0 if the content has no "[[", or else a level that no bracket inside the content can have. */
static size_t level_for(struct bytes content)
{
    bool nests = false;
    size_t run = 0, longest = 0;
    for (size_t i = 0; i < content.size; i++) {
        nests |= i > 0 && content.at[i - 1] == '[' && content.at[i] == '[';
        run = content.at[i] == '=' ? run + 1 : 0;
        if (run > longest) longest = run;
    }
    return nests ? longest + 1 : 0;
}

/* Copies the text from `from` up to `to`, and adds so many equal signs. */
static void copy_with_signs(
    struct interpreter *interpreter, struct bytes text, size_t from, size_t to, size_t signs)
{
    scratch_add(interpreter, bytes_of(text.at + from, to - from));
    memset(scratch_extend(interpreter, signs), '=', signs);
}

struct bytes brackets_rewrite(struct interpreter *interpreter, struct bytes text)
{
    struct long_string found;
    size_t copied = 0;
    meter_spend(&interpreter->meter, text.size / 4);
    for (size_t at = 0; find_long_string(text, at, &found); at = found.end + found.level + 2) {
        if (found.level > 0) continue;
        size_t level = level_for(bytes_of(text.at + found.start, found.end - found.start));
        if (level == 0) continue;
        if (copied == 0) scratch_begin(interpreter);
        copy_with_signs(interpreter, text, copied, found.start - 1, level);
        copied = found.start - 1;
        if (found.end == text.size) break;
        copy_with_signs(interpreter, text, copied, found.end + 1, level);
        copied = found.end + 1;
    }
    if (copied == 0) return text;
    scratch_add(interpreter, bytes_skip(text, copied));
    return buffer_view(&interpreter->scratch);
}
