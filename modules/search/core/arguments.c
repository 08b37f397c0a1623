#include "modules/search/core/arguments.h"

#include <math.h>
#include <stdlib.h>

static void refuse(struct arguments *arguments, const char *option, const char *why)
{
    (void)search_refuse(arguments->search, "Bad arguments for %s: %s", option, why);
    arguments->count = 0;
}

bool arguments_accept(struct arguments *arguments, const char *word)
{
    if (arguments->count == 0 || !bytes_is_word(arguments->at[0], word)) return false;
    arguments->at++;
    arguments->count--;
    return true;
}

struct bytes arguments_text(struct arguments *arguments, const char *option)
{
    if (arguments->count == 0) {
        refuse(arguments, option, "Expected an argument, but none provided");
        return bytes_of("", 0);
    }
    arguments->count--;
    return *arguments->at++;
}

uint64_t arguments_integer(struct arguments *arguments, const char *option, uint64_t most)
{
    int64_t number = 0;
    if (!bytes_integer(arguments_text(arguments, option), &number)) {
        refuse(arguments, option, "Could not convert argument to expected type");
    } else if (number < 0 || (uint64_t)number > most) {
        refuse(arguments, option, "Value is outside acceptable bounds");
    } else {
        return (uint64_t)number;
    }
    return 0;
}

double arguments_real(struct arguments *arguments, const char *option)
{
    double number;
    if (number_parse(arguments_text(arguments, option), &number)) return number;
    refuse(arguments, option, "Could not convert argument to expected type");
    return 0;
}

struct arguments arguments_list(struct arguments *arguments, const char *option)
{
    uint64_t count = arguments_integer(arguments, option, UINT32_MAX);
    if (count > arguments->count) {
        refuse(arguments, option, "Expected an argument, but none provided");
        count = 0;
    }
    struct arguments list = {arguments->search, arguments->at, count};
    arguments->at += count;
    arguments->count -= count;
    return list;
}

bool arguments_refuse_lacking(struct arguments *arguments, const char *const *words)
{
    for (; *words != NULL && arguments->count > 0; words++) {
        if (!bytes_is_word(arguments->at[0], *words)) continue;
        (void)search_lacks(arguments->search, arguments->at[0]);
        arguments->count = 0;
        return true;
    }
    return false;
}

bool number_parse(struct bytes text, double *number_out)
{
    enum { DIGITS_MAX = 400 };
    char copy[DIGITS_MAX + 1], *end;
    int64_t integer;
    if (bytes_integer(text, &integer)) {
        *number_out = (double)integer;
        return true;
    }
    if (text.size == 0 || text.size > DIGITS_MAX || text.at[0] <= ' ') return false;
    memcpy(copy, text.at, text.size);
    copy[text.size] = '\0';
    double number = strtod(copy, &end);
    if (end != copy + text.size || isnan(number) || strpbrk(copy, "xX") != NULL) return false;
    *number_out = number;
    return true;
}
