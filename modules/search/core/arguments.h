#ifndef MODULES_SEARCH_CORE_ARGUMENTS_H
#define MODULES_SEARCH_CORE_ARGUMENTS_H

#include "modules/search/core/search.h"

/* Reads the options of a command from left to right. A missing or malformed argument ends the operation with an error
 * that names `option`. The result is then empty or 0, and no arguments are left. */

struct arguments {
    struct search *search;
    const struct bytes *at;
    size_t count;
};

static inline bool arguments_left(const struct arguments *arguments)
{
    return arguments->count > 0 && search_ok(arguments->search);
}

/* Takes the next argument if it is this lower-case word, in any case. */
bool arguments_accept(struct arguments *arguments, const char *word);
struct bytes arguments_text(struct arguments *arguments, const char *option);
uint64_t arguments_integer(struct arguments *arguments, const char *option, uint64_t most);
double arguments_real(struct arguments *arguments, const char *option);
/* Takes a count, and so many arguments. */
struct arguments arguments_list(struct arguments *arguments, const char *option);
/* If the next argument is one of these lower-case words, which end with NULL, refuses it with search_lacks(). */
bool arguments_refuse_lacking(struct arguments *arguments, const char *const *words);

/* Parses a decimal number, or an infinity. False: the text is something else. */
bool number_parse(struct bytes text, double *number_out);

#endif
