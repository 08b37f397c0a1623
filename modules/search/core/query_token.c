/* The tokens of a query, and their values. Punctuation that the grammar does not use only separates tokens, so the
 * comma of `[1,2]` and the semicolons between attributes never reach the parser. */

#include "modules/search/core/query_internal.h"

#include <stdlib.h>

/* Returns 0 behind the end, which is no part of any token. */
static uint8_t byte_at(struct bytes text, size_t at)
{
    return at < text.size ? text.at[at] : 0;
}

static bool is_word_byte(uint8_t byte)
{
    return byte > ' ' && byte != 0x7f && !is_separator(byte);
}

static bool is_one_of(uint8_t byte, const char *set)
{
    return byte != 0 && strchr(set, byte) != NULL;
}

/* The functions named *_end() return `at` if no such thing begins there. */
static size_t word_end(struct bytes text, size_t at)
{
    while (is_word_byte(byte_at(text, at)))
        at += text.at[at] == '\\' && at + 1 < text.size ? 2 : 1;
    return at;
}

/* Dots may join the words of a field's name, as in LangChain's metadata.year. */
static size_t name_end(struct bytes text, size_t at)
{
    size_t end = word_end(text, at);
    while (end > at && byte_at(text, end) == '.' && is_word_byte(byte_at(text, end + 1)))
        end = word_end(text, end + 1);
    return end;
}

static size_t digits_end(struct bytes text, size_t at)
{
    while (byte_at(text, at) >= '0' && byte_at(text, at) <= '9')
        at++;
    return at;
}

static size_t number_end(struct bytes text, size_t at)
{
    size_t first = at + (byte_at(text, at) == '-'), end = digits_end(text, first);
    bool follows_word = at > 0 && is_word_byte(text.at[at - 1]); /* in v1.5 the dot separates */
    if (byte_at(text, end) == '.' && digits_end(text, end + 1) > end + 1 &&
        (end > first || !follows_word))
        end = digits_end(text, end + 1);
    if (end == first) return at;
    if (is_one_of(byte_at(text, end), "eE")) {
        size_t exponent = end + 1 + is_one_of(byte_at(text, end + 1), "+-");
        if (digits_end(text, exponent) > exponent) end = digits_end(text, exponent);
    }
    return is_word_byte(byte_at(text, end)) ? at : end;
}

static size_t quoted_end(struct bytes text, size_t at)
{
    for (size_t i = at + 1; i < text.size; i += text.at[i] == '\\' ? 2 : 1) {
        if (text.at[i] == text.at[at]) return i + 1;
    }
    return at;
}

static bool token_set(
    struct token *token, int kind, struct bytes text, size_t first, size_t last, size_t end)
{
    token->kind = kind;
    token->text = bytes_of(text.at + first, last - first);
    token->end = end;
    return true;
}

/* Reads a token that stars may surround. */
static bool read_term(const struct parser *parser, size_t at, struct token *token)
{
    struct bytes text = parser->text;
    uint8_t byte = byte_at(text, at);
    size_t end;
    /* An apostrophe within a word opens no quotation. */
    bool is_single =
        byte == '\'' && !parser->is_dialect_1 && (at == 0 || !is_word_byte(text.at[at - 1]));
    if ((byte == '"' || is_single) && (end = quoted_end(text, at)) > at) {
        return token_set(
            token, is_single ? TOKEN_SINGLE_QUOTED : TOKEN_QUOTED, text, at + 1, end - 1, end);
    }
    if (byte == '$' && (end = word_end(text, at + 1)) > at + 1)
        return token_set(token, TOKEN_PARAMETER, text, at + 1, end, end);
    if ((end = number_end(text, at)) > at || (end = word_end(text, at)) > at)
        return token_set(token, TOKEN_WORD, text, at, end, end);
    return false;
}

/* Replaces the token with the one that begins at `at`. False: none does. */
static bool read_token(const struct parser *parser, size_t at, struct token *token)
{
    struct bytes text = parser->text;
    uint8_t byte = text.at[at], next = byte_at(text, at + 1);
    size_t end;
    if (byte == 'w' && next == '\'' && !parser->is_dialect_1 &&
        (end = quoted_end(text, at + 1)) > at + 1)
        return token_set(token, TOKEN_WILDCARD, text, at + 2, end - 1, end);
    if (read_term(parser, at + (byte == '*'), token)) {
        if (byte == '*') token->affix = PATTERN_SUFFIX;
        if (byte_at(text, token->end) != '*') return true;
        token->affix = byte == '*' ? PATTERN_INFIX : PATTERN_PREFIX;
        token->end++;
        return true;
    }
    if (byte == '@' && (end = name_end(text, at + 1)) > at + 1)
        return token_set(token, TOKEN_FIELD, text, at + 1, end, end);
    if (byte == '=' && next == '>') /* Redis shows the two bytes behind the `=` */
        return token_set(token, TOKEN_ARROW, text, at + 1, at + 2 + (at + 2 < text.size), at + 2);
    if (token->kind == TOKEN_FIELD && !parser->is_dialect_1 &&
        is_one_of(byte, next == '=' ? "<>=!" : "<>")) {
        end = at + 1 + (next == '=');
        return token_set(token, TOKEN_COMPARISON, text, at, end, end);
    }
    if (!is_one_of(byte, "(){}[]|-~:%*\"")) return false;
    token->kind = byte;
    token->end = at + 1;
    return true;
}

struct token token_peek(const struct parser *parser)
{
    struct token token = parser->token;
    token.affix = PATTERN_EXACT;
    for (size_t at = token.end; at < parser->text.size; at++) {
        if (!search_spend(parser->search, 1)) break;
        if (!read_token(parser, at, &token)) continue;
        token.offset = at;
        if (search_spend(parser->search, (token.end - at) / 16)) return token;
    }
    /* An error at the end names the offset of the last token. */
    token.kind = TOKEN_END;
    token.end = parser->text.size;
    return token;
}

struct token token_take(struct parser *parser)
{
    struct token token = parser->token;
    parser->token = token_peek(parser);
    return token;
}

bool token_accept(struct parser *parser, int kind)
{
    if (parser->token.kind != kind) return false;
    (void)token_take(parser);
    return true;
}

bool token_expect(struct parser *parser, int kind)
{
    if (token_accept(parser, kind)) return true;
    (void)syntax_error(parser);
    return false;
}

bool token_is_word(const struct parser *parser, const char *word)
{
    return parser->token.kind == TOKEN_WORD && parser->token.affix == PATTERN_EXACT &&
        bytes_is_word(parser->token.text, word);
}

struct clause *syntax_error(struct parser *parser)
{
    (void)search_refuse(parser->search, "Syntax error at offset %zu near %.*s",
        parser->token.offset, SHOWN(parser->token.text));
    parser->token.kind = TOKEN_END;
    return NULL;
}

static int by_name(const void *left, const void *right)
{
    return bytes_compare(
        ((const struct parameter *)left)->name, ((const struct parameter *)right)->name);
}

void parameters_sort(struct parser *parser, struct arguments given)
{
    size_t count = given.count / 2;
    if (count == 0 || !search_spend(parser->search, count * 4)) return;
    struct parameter *at = work_take_zeroed(parser->search->work, count, sizeof *at);
    if (at == NULL) return;
    for (size_t i = 0; i < count; i++)
        at[i] = (struct parameter){given.at[2 * i], given.at[2 * i + 1]};
    qsort(at, count, sizeof *at, by_name);
    for (size_t i = 1; i < count; i++) {
        if (bytes_equal(at[i - 1].name, at[i].name))
            (void)search_refuse(parser->search, "Duplicate parameter `%.*s`", SHOWN(at[i].name));
    }
    parser->parameters = at;
    parser->parameter_count = count;
}

struct bytes token_value(struct parser *parser, struct token token)
{
    if (token.kind != TOKEN_PARAMETER) return token.text;
    struct parameter wanted = {.name = token.text}, *found = NULL;
    if (parser->parameter_count > 0) {
        found =
            bsearch(&wanted, parser->parameters, parser->parameter_count, sizeof wanted, by_name);
    }
    if (found == NULL) {
        (void)search_refuse(parser->search, "No such parameter `%.*s`", SHOWN(token.text));
    } else if (search_spend(parser->search, found->value.size / 16)) {
        return found->value;
    }
    return bytes_of("", 0);
}

struct bytes value_take(struct parser *parser)
{
    int kind = parser->token.kind;
    if ((kind == TOKEN_WORD || (kind == TOKEN_PARAMETER && !parser->is_dialect_1)) &&
        parser->token.affix == PATTERN_EXACT)
        return token_value(parser, token_take(parser));
    (void)syntax_error(parser);
    return bytes_of("", 0);
}

struct bytes unescape(struct parser *parser, struct bytes text, bool drops_all)
{
    if (text.size == 0 || memchr(text.at, '\\', text.size) == NULL) return text;
    uint8_t *at = work_take(parser->search->work, text.size);
    size_t size = 0;
    if (at == NULL) return bytes_of("", 0);
    for (size_t i = 0; i < text.size; i++) {
        uint8_t next = byte_at(text, i + 1);
        if (text.at[i] == '\\' && i + 1 < text.size &&
            (drops_all || !is_word_byte(next) || is_one_of(next, "\\_")))
            i++;
        at[size++] = text.at[i];
    }
    return bytes_of(at, size);
}
