#ifndef MODULES_SEARCH_CORE_QUERY_INTERNAL_H
#define MODULES_SEARCH_CORE_QUERY_INTERNAL_H

#include "modules/search/core/query.h"

/* What the files of the query parser share. After an error every token is TOKEN_END, so all loops end, and callers need
 * no checks in between. A function that returns a clause returns NULL after an error, and for only stop words. */

enum token_kind {
    /* Single punctuation is its own kind: one of ( ) { } [ ] | - ~ : % * and a " that is not closed. */
    TOKEN_END = 256,
    TOKEN_WORD, /* also a number */
    TOKEN_PARAMETER, /* $name */
    TOKEN_QUOTED,
    TOKEN_SINGLE_QUOTED, /* only in dialect 2, like the next two */
    TOKEN_WILDCARD, /* w'...' */
    TOKEN_COMPARISON, /* only behind TOKEN_FIELD */
    TOKEN_FIELD, /* @name */
    TOKEN_ARROW,
};

struct token {
    int kind; /* enum token_kind, or a character */
    size_t offset, end;
    /* Without its sigil, quotes and stars, but with its escapes. Punctuation keeps the text of the token before it,
     * which is what Redis shows in a syntax error. */
    struct bytes text;
    enum pattern_kind
        affix; /* what the stars around a word, a parameter or a quoted text make of it */
};

struct parameter {
    struct bytes name, value;
};

struct parser {
    struct search *search;
    const struct schema *schema;
    struct query *query;
    struct bytes text;
    bool is_dialect_1;
    struct token token; /* the next one to be taken */
    struct parameter *parameters; /* sorted by name */
    size_t parameter_count;
    text_mask searched; /* the indexed text fields, within INFIELDS */
    text_mask fields; /* those of them that a word is now looked for in */
    bool is_in_field; /* behind `@name:` */
    uint32_t depth;
    size_t outer_clauses; /* so far, at the depth 0 */
};

/* ---- query_token.c ---- */

/* Returns the token behind parser->token. */
struct token token_peek(const struct parser *parser);
/* Returns parser->token, and moves on. */
struct token token_take(struct parser *parser);
bool token_accept(struct parser *parser, int kind);
/* As token_accept(), but any other token is a syntax error. */
bool token_expect(struct parser *parser, int kind);
/* Returns whether parser->token is this lower-case word, in any case. */
bool token_is_word(const struct parser *parser, const char *word);
/* Ends the operation with a syntax error at parser->token. Returns NULL. */
struct clause *syntax_error(struct parser *parser);

/* Takes a word or a parameter without stars, and returns its value with its escapes. */
struct bytes value_take(struct parser *parser);
/* Returns the token's text, or the value of the parameter that it names. */
struct bytes token_value(struct parser *parser, struct token token);
/* Fills in parser->parameters. */
void parameters_sort(struct parser *parser, struct arguments given);
/* Drops the backslashes in front of punctuation and white space. With `drops_all` the others go too, as they do in the
 * text of a document. */
struct bytes unescape(struct parser *parser, struct bytes text, bool drops_all);

/* ---- query_clause.c ---- */

struct clause *clause_new(struct parser *parser, enum clause_kind kind);

struct clause_list {
    struct clause *first, *last;
};
/* Appends the clause and its siblings, unless it is NULL. */
void clause_list_add(struct clause_list *list, struct clause *clause);
/* Returns a CLAUSE_AND or CLAUSE_OR of the list, or its only clause. */
struct clause *clause_list_join(
    struct parser *parser, struct clause_list list, enum clause_kind kind);

/* Returns the field that the token names, or NULL. */
const struct field *field_named(struct parser *parser, struct token name);
/* Returns the field's bit if it is an indexed text field. `field` may be NULL, as in the functions below. */
text_mask field_mask(const struct field *field);

/* Each of these parses the clause that begins at parser->token. */
struct clause *parse_text(struct parser *parser); /* a word, a pattern or a phrase */
struct clause *parse_tags(struct parser *parser, const struct field *field);
struct clause *parse_brackets(struct parser *parser, const struct field *field);
struct clause *parse_comparison(struct parser *parser, const struct field *field);
struct clause *parse_missing(struct parser *parser);

/* ---- query_vector.c ---- */

/* Parses from VECTOR_RANGE to the end of the clause's attributes. */
struct clause *parse_vector_range(struct parser *parser, const struct field *field);
/* Parses `[KNN ...]` and its attributes into parser->query. */
void parse_nearest(struct parser *parser);
/* Applies an option of a vector query. False: there is none of this name. */
bool vector_option_apply(
    struct parser *parser, struct vector_query *vector, struct bytes name, struct bytes value);

/* ---- query.c ---- */

/* Parses `=>{$name: value; ...}`, if that follows. `clause` and `vector` may be NULL. */
void parse_attributes(struct parser *parser, struct clause *clause, struct vector_query *vector);

#endif
