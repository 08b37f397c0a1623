#include "exec/call/score.h"

#include <math.h>
#include <stdlib.h>

void answer_score(struct call *call, double score)
{
    char text[SCORE_TEXT_MAX];
    answer_real(&call->answer, score_text(score, text));
}

/* No more digits than these can decide how a number is rounded, but for whether any of the others is not 0. */
enum { DECIDING_DIGITS = 768, EXPONENT_MAX = 1 << 30 };

/* A number as it was written: digits * 10^exponent, without leading zeros. */
struct written {
    char digits[DECIDING_DIGITS + 2 + SCORE_TEXT_MAX + 1]; /* and room for an exponent */
    size_t count;
    int64_t exponent;
};

static bool take_sign(struct bytes *rest)
{
    bool minus = rest->size > 0 && rest->at[0] == '-';
    if (minus || (rest->size > 0 && rest->at[0] == '+')) *rest = bytes_skip(*rest, 1);
    return minus;
}

static bool take_digits(struct bytes *rest, struct written *written)
{
    bool point = false, any = false;
    written->count = 0;
    written->exponent = 0;
    for (; rest->size > 0; *rest = bytes_skip(*rest, 1)) {
        char digit = (char)rest->at[0];
        if (digit == '.' && !point) {
            point = true;
            continue;
        }
        if (digit < '0' || digit > '9') break;
        any = true;
        written->exponent -= point;
        if (written->count > DECIDING_DIGITS) {
            written->exponent++;
            if (digit != '0') written->digits[DECIDING_DIGITS] = digit;
        } else if (written->count > 0 || digit != '0') {
            written->digits[written->count++] = digit;
        }
    }
    return any;
}

static bool read_exponent(struct bytes rest, struct written *written)
{
    int64_t exponent = 0;
    if (rest.size == 0) return true;
    if ((rest.at[0] | 0x20) != 'e') return false;
    rest = bytes_skip(rest, 1);
    bool minus = take_sign(&rest);
    for (size_t i = 0; i < rest.size; i++) {
        if (rest.at[i] < '0' || rest.at[i] > '9') return false;
        if (exponent < EXPONENT_MAX) exponent = exponent * 10 + (rest.at[i] - '0');
    }
    written->exponent += minus ? -exponent : exponent;
    return rest.size > 0;
}

static double value_of(struct written *written)
{
    static const double exact[] = {1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11,
        1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22};
    uint64_t digits = 0, places = (uint64_t)llabs(written->exponent);
    for (size_t i = 0; i < written->count && i < 17; i++)
        digits = digits * 10 + (uint64_t)(written->digits[i] - '0');
    /* both are doubles as they are, so one operation rounds as it must (Clinger, 1990) */
    if (digits <= (uint64_t)1 << 53 && places < sizeof exact / sizeof *exact) {
        return written->exponent < 0 ? (double)digits / exact[places]
                                     : (double)digits * exact[places];
    }
    char *at = written->digits + written->count;
    *at++ = 'e';
    at[score_text((double)written->exponent, at).size] = 0;
    return strtod(written->digits, NULL);
}

static bool parse(struct bytes text, bool must_fit, double *score_out)
{
    struct written written;
    double size = INFINITY;
    bool minus = take_sign(&text);
    if (!bytes_is_word(text, "inf") && !bytes_is_word(text, "infinity")) {
        if (!take_digits(&text, &written) || !read_exponent(text, &written)) return false;
        size = written.count == 0 ? 0 : value_of(&written);
        if (must_fit && written.count > 0 && (size == 0 || isinf(size))) return false;
    }
    *score_out = minus ? -size : size;
    return true;
}

bool score_parse(struct bytes text, double *score_out)
{
    return parse(text, true, score_out);
}

bool score_parse_bound(struct bytes text, double *score_out)
{
    return parse(text.size > 0 ? text : bytes_of_text("0"), false, score_out);
}

bool score_argument(struct call *call, struct bytes argument, double *score_out)
{
    if (score_parse(argument, score_out)) return true;
    return reply_error(call, "value is not a valid float");
}
