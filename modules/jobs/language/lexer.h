#ifndef MODULES_JOBS_LANGUAGE_LEXER_H
#define MODULES_JOBS_LANGUAGE_LEXER_H

#include "base/bytes.h"

/* The words of a program's text, one after the other. Blanks, line ends and comments only separate them. */

enum token_kind {
    TOKEN_END,
    TOKEN_NAME, /* of a variable or a function, or a word of the language */
    TOKEN_INTEGER,
    TOKEN_TEXT, /* in quotes */
    TOKEN_SIGN,
};

struct token {
    enum token_kind kind;
    uint32_t line;
    bool first; /* of its line */
    struct bytes bytes; /* as it stands in the program; of a text what it means */
    int64_t integer;
};

struct lexer {
    struct bytes rest;
    uint32_t line; /* from 1 */
    uint8_t *texts; /* where the next text goes; the room of all that is left suffices */
};

/* NULL; or what is wrong, a sentence without a full stop, and the token is what it is about. */
const char *lexer_next(struct lexer *lexer, struct token *token_out);

#endif
