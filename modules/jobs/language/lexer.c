#include "modules/jobs/language/lexer.h"

#include <ctype.h>
#include <stdlib.h>

#include "base/text.h"

static bool is_word_byte(uint8_t byte)
{
    return isalnum(byte) || byte == '_';
}

static void skip_blanks(struct lexer *lexer)
{
    bool comment = false;
    while (lexer->rest.size > 0) {
        uint8_t byte = lexer->rest.at[0];
        if (byte == '\n') {
            lexer->line++;
            comment = false;
        } else if (byte == '#') {
            comment = true;
        } else if (!comment && byte != ' ' && byte != '\t' && byte != '\r') {
            return;
        }
        bytes_take(&lexer->rest, 1);
    }
}

/* What follows a backslash; false: nothing that means something. */
static bool take_escape(struct lexer *lexer, uint8_t *byte_out)
{
    static const char names[] = "nrt\\\"'", meanings[] = "\n\r\t\\\"'";
    if (lexer->rest.size == 0) return false;
    uint8_t name = bytes_take(&lexer->rest, 1).at[0];
    if (name == 'x') {
        if (lexer->rest.size < 2) return false;
        char digits[3] = {0};
        memcpy(digits, bytes_take(&lexer->rest, 2).at, 2);
        *byte_out = (uint8_t)strtol(digits, NULL, 16);
        return isxdigit((uint8_t)digits[0]) && isxdigit((uint8_t)digits[1]);
    }
    const char *found = name == '\0' ? NULL : strchr(names, name);
    if (found == NULL) return false;
    *byte_out = (uint8_t)meanings[found - names];
    return true;
}

static const char *take_text(struct lexer *lexer, struct token *token)
{
    uint8_t quote = bytes_take(&lexer->rest, 1).at[0], *at = lexer->texts;
    token->kind = TOKEN_TEXT;
    while (lexer->rest.size > 0) {
        uint8_t byte = bytes_take(&lexer->rest, 1).at[0];
        if (byte == quote) {
            token->bytes = bytes_of(lexer->texts, (size_t)(at - lexer->texts));
            lexer->texts = at;
            return NULL;
        }
        if (byte == '\n') lexer->line++;
        if (byte == '\\' && !take_escape(lexer, &byte)) {
            return "a backslash in a text is followed by n, r, t, x and two digits, a quote or a "
                   "backslash";
        }
        *at++ = byte;
    }
    return "a text has no closing quote";
}

static const char *take_sign(struct lexer *lexer, struct token *token)
{
    static const char *const pairs[] = {"==", "!=", "<=", ">=", ".."};
    token->kind = TOKEN_SIGN;
    for (size_t i = 0; i < sizeof pairs / sizeof *pairs; i++) {
        if (!bytes_have_prefix(lexer->rest, bytes_of_text(pairs[i]))) continue;
        token->bytes = bytes_take(&lexer->rest, 2);
        return NULL;
    }
    size_t size = text_character(lexer->rest);
    token->bytes = bytes_take(&lexer->rest, size > 0 ? size : 1);
    if (memchr("{}()[],;=<>+-*/%", token->bytes.at[0], 16) != NULL) return NULL;
    return "this character means nothing outside of texts (and, or, not are words)";
}

const char *lexer_next(struct lexer *lexer, struct token *token_out)
{
    uint32_t line = lexer->line;
    skip_blanks(lexer);
    *token_out = (struct token){
        .line = lexer->line, .first = lexer->line != line, .bytes = bytes_of(lexer->rest.at, 0)};
    if (lexer->rest.size == 0) return NULL;
    uint8_t byte = lexer->rest.at[0];
    if (byte == '"' || byte == '\'') return take_text(lexer, token_out);
    if (!is_word_byte(byte)) return take_sign(lexer, token_out);
    size_t size = 1;
    while (size < lexer->rest.size && is_word_byte(lexer->rest.at[size]))
        size++;
    token_out->bytes = bytes_take(&lexer->rest, size);
    token_out->kind = isdigit(byte) ? TOKEN_INTEGER : TOKEN_NAME;
    if (token_out->kind == TOKEN_INTEGER && !bytes_integer(token_out->bytes, &token_out->integer))
        return "this is neither a number of at most 64 bits nor a name";
    return NULL;
}
