#include "base/option.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/check.h"
#include "base/text.h"

struct unit {
    const char *name;
    uint64_t factor;
};

static const char digits[] = "0123456789";

/* Reads a number and one of the units, in any case, as in "64k" or "1.5 GiB". Rounds down. No sign, no overflow, and
 * no decimals of the smallest unit. */
static enum err parse_scaled(const char *text, const struct unit *units, uint64_t *value_out)
{
    uint64_t value, part = 0;
    const char *point = text + strspn(text, digits);
    const char *end = *point == '.' ? point + 1 + strspn(point + 1, digits) : point;
    const char *name = end + (end[0] == ' ' && end[1] != '\0');
    while (units->name != NULL && strcasecmp(units->name, name) != 0)
        units++;
    if (units->name == NULL || end == point + 1 || (end > point && units->factor == 1))
        return ERR_INVALID;
    while (--end > point)
        part = (part + (uint64_t)(*end - '0') * units->factor) / 10;
    if (!bytes_decimal(bytes_of(text, (size_t)(point - text)), UINT64_MAX, &value) ||
        ckd_mul(&value, value, units->factor) || ckd_add(&value, value, part))
        return ERR_INVALID;
    *value_out = value;
    return OK;
}

enum err option_size(const char *text, uint64_t *bytes_out)
{
    static const struct unit units[] = {{"", 1}, {"b", 1}, {"k", 1ull << 10}, {"kb", 1000},
        {"ki", 1ull << 10}, {"kib", 1ull << 10}, {"m", 1ull << 20}, {"mb", 1000000},
        {"mi", 1ull << 20}, {"mib", 1ull << 20}, {"g", 1ull << 30}, {"gb", 1000000000},
        {"gi", 1ull << 30}, {"gib", 1ull << 30}, {"t", 1ull << 40}, {"tb", 1000000000000},
        {"ti", 1ull << 40}, {"tib", 1ull << 40}, {NULL, 0}};
    return parse_scaled(text, units, bytes_out);
}

enum err option_redis_size(const char *text, uint64_t *bytes_out)
{
    static const struct unit units[] = {{"", 1}, {"b", 1}, {"k", 1000}, {"kb", 1ull << 10},
        {"ki", 1ull << 10}, {"kib", 1ull << 10}, {"m", 1000000}, {"mb", 1ull << 20},
        {"mi", 1ull << 20}, {"mib", 1ull << 20}, {"g", 1000000000}, {"gb", 1ull << 30},
        {"gi", 1ull << 30}, {"gib", 1ull << 30}, {"ti", 1ull << 40}, {"tib", 1ull << 40},
        {NULL, 0}};
    return parse_scaled(text, units, bytes_out);
}

static enum err parse_amount(const char *text, uint64_t *value_out)
{
    static const struct unit units[] = {{"", 1}, {"k", 1000}, {"kb", 1000}, {"ki", 1u << 10},
        {"kib", 1u << 10}, {"m", 1000000}, {"mb", 1000000}, {"mi", 1u << 20}, {"mib", 1u << 20},
        {"g", 1000000000}, {"gb", 1000000000}, {"gi", 1u << 30}, {"gib", 1u << 30}, {NULL, 0}};
    return parse_scaled(text, units, value_out);
}

enum err option_duration(const char *text, uint64_t unit_us, uint64_t *us_out)
{
    const struct unit units[] = {{"", unit_us}, {"us", 1}, {"ms", 1000}, {"s", 1000000},
        {"m", 60000000}, {"min", 60000000}, {"h", 3600000000}, {"d", 86400000000}, {NULL, 0}};
    return parse_scaled(text, units, us_out);
}

/* Reads 3, 0.5 or 1.25: at most two decimals. */
static bool parse_hundredths(const char *text, uint64_t *value_out)
{
    uint64_t whole, part = 0;
    size_t size = strcspn(text, ".");
    if (!bytes_decimal(bytes_of(text, size), UINT32_MAX, &whole)) return false;
    if (text[size] == '.') {
        struct bytes decimals = bytes_of_text(text + size + 1);
        if (decimals.size > 2 || !bytes_decimal(decimals, 99, &part)) return false;
        if (decimals.size == 1) part *= 10;
    }
    *value_out = whole * 100 + part;
    return true;
}

static bool parse_switch(const char *text, uint64_t *value_out)
{
    static const char *const words[] = {"no", "yes", "false", "true", "off", "on", "0", "1"};
    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        *value_out = i % 2;
        if (strcasecmp(text, words[i]) == 0) return true;
    }
    return false;
}

static bool letters_valid(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        if (!isalnum(text.at[i]) && strchr("._-", text.at[i]) == NULL) return false;
    }
    return text.size > 0;
}

enum {
    HOST_NAME_SIZE_MAX = 253, /* as in DNS */
    ADDRESS_LIMIT = 80, /* as in the record of a member */
};

static bool host_valid(struct bytes text)
{
    return text.size <= 63 && letters_valid(text);
}

/* The typed address must have fewer than `limit` characters. */
static enum err parse_address(struct bytes typed, size_t limit, char *target, size_t capacity)
{
    char text[OPTION_LONG_ADDRESS_SIZE], inner[sizeof text];
    ASSERT(limit <= sizeof text);
    struct in6_addr address;
    uint64_t port;
    typed = text_trim(typed);
    if (typed.size >= limit) return ERR_INVALID;
    snprintf(text, sizeof text, "%.*s", (int)typed.size, (const char *)typed.at);
    const char *colon = strrchr(text, ':');
    bool off = strcmp(text, "off") == 0;
    if (!off && !bytes_decimal(bytes_of_text(colon != NULL ? colon + 1 : text), 65535, &port))
        return ERR_INVALID;
    if (colon != NULL && text[0] == '[' && colon[-1] == ']') {
        snprintf(inner, sizeof inner, "%.*s", (int)(colon - text) - 2, text + 1);
        if (inet_pton(AF_INET6, inner, &address) != 1) return ERR_INVALID;
    } else if (colon != NULL && !letters_valid(bytes_of(text, (size_t)(colon - text)))) {
        return ERR_INVALID;
    }
    int size = snprintf(target, capacity, "%s%s", colon != NULL || off ? "" : "127.0.0.1:", text);
    return size > 0 && (size_t)size < capacity ? OK : ERR_INVALID;
}

enum err option_address(struct bytes typed, char *target, size_t capacity)
{
    return parse_address(typed, ADDRESS_LIMIT, target, capacity);
}

/* For a result of option_address(). A name is not looked up: only the other side may know it. */
static bool is_destination(const char *address)
{
    const char *colon = strrchr(address, ':');
    return strtoul(colon + 1, NULL, 10) != 0 && address + strspn(address, "0.:[]") < colon;
}

/* Checks every element of a comma-separated list and joins them again in full form. */
static bool parse_list(enum option_kind kind, const char *text, char *target, size_t capacity)
{
    for (size_t used = 0, size;; text += size + 1) {
        char full[HOST_NAME_SIZE_MAX + 1];
        size = strcspn(text, ",");
        struct bytes element = text_trim(bytes_of(text, size));
        if (kind == OPTION_HOSTS) {
            if (element.size > HOST_NAME_SIZE_MAX || !letters_valid(element)) return false;
            snprintf(full, sizeof full, "%.*s", (int)element.size, (const char *)element.at);
        } else if (option_address(element, full, sizeof full) != OK || strcmp(full, "off") == 0) {
            return false;
        }
        used += (size_t)snprintf(target + used, capacity - used, "%s%s", used > 0 ? "," : "", full);
        if (used >= capacity || text[size] == '\0') return used < capacity;
    }
}

int option_word(const char *words, const char *text)
{
    for (int index = 0;; index++) {
        size_t size = strcspn(words, "|");
        if (bytes_equal(bytes_of(words, size), bytes_of_text(text))) return index;
        if (words[size] == '\0') return -1;
        words += size + 1;
    }
}

int option_find(const struct option_spec *specs, const char *name)
{
    for (int i = 0; specs[i].help != NULL; i++) {
        if (specs[i].name != NULL && strcmp(specs[i].name, name) == 0) return i;
    }
    return -1;
}

/* Returns false, for a text that is refused. */
__attribute__((format(printf, 2, 3))) static bool advise(
    struct option_value *value, const char *format, ...)
{
    TEXT_FORMAT(value->advice, sizeof value->advice, format);
    return false;
}

static bool check_bounds(const struct option_spec *spec, struct option_value *value)
{
    if (value->number >= spec->least && value->number <= spec->most) return true;
    bool low = value->number < spec->least;
    uint64_t bound = low ? spec->least : spec->most;
    bool mib = spec->kind == OPTION_SIZE && bound >= 1 << 20 && bound % (1 << 20) == 0;
    return advise(value, "write at %s %llu%s", low ? "least" : "most",
        (unsigned long long)(mib ? bound >> 20 : bound),
        mib ? "MiB"
            : spec->kind == OPTION_MILLIS ? "ms"
                                          : "");
}

static bool is_version(const char *text)
{
    for (int part = 0; part < 3; part++) {
        size_t size = strcspn(text, ".");
        uint64_t number;
        if (size > 3 || !bytes_decimal(bytes_of(text, size), UINT8_MAX, &number) ||
            text[size] != (part < 2 ? '.' : '\0'))
            return false;
        text += size + (part < 2);
    }
    return true;
}

static bool parse_time(const struct option_spec *spec, const char *text, struct option_value *value)
{
    bool off = strcmp(text, "off") == 0;
    if (spec->kind == OPTION_MICROS) {
        value->number = UINT64_MAX;
        if (!off && strcmp(text, "-1") != 0 && option_duration(text, 1, &value->number) != OK)
            return advise(value, "write microseconds, a time such as 10ms, or off");
    } else if (spec->kind == OPTION_MILLIS) {
        if (option_duration(text, 1000000, &value->number) != OK)
            return advise(value, "write a time such as 500ms, 10s or 2min");
        value->number /= 1000;
    } else {
        if (off && spec->or_off) return true;
        if (!off && option_duration(text, 1000000, &value->number) != OK)
            return advise(value, "write seconds, a time such as 5m, or off");
        if (value->number % 1000000 != 0) return advise(value, "write whole seconds");
        value->number /= 1000000;
    }
    return check_bounds(spec, value);
}

bool option_parse(const struct option_spec *spec, const char *text, struct option_value *value)
{
    uint64_t *number = &value->number;
    char *end;
    snprintf(value->text, sizeof value->text, "%s", text);
    *number = 0;
    switch (spec->kind) {
    case OPTION_TEXT:
    case OPTION_PATH:
    case OPTION_SECRET:
        return true;
    case OPTION_NAME:
        return (isalnum((unsigned char)text[0]) && host_valid(bytes_of_text(text))) ||
            advise(
                value, "write up to 63 letters, digits, '_', '.' or '-', first a letter or digit");
    case OPTION_HOSTS:
        return parse_list(spec->kind, text, value->text, sizeof value->text) ||
            advise(value, "write host names without ports, separated by commas");
    case OPTION_ADDRESS:
        return option_address(bytes_of_text(text), value->text, sizeof value->text) == OK ||
            advise(value, "write HOST:PORT, a port alone, [::1]:PORT or off");
    case OPTION_DESTINATION:
        return (strchr(text, ':') != NULL &&
                   parse_address(bytes_of_text(text), spec->most != 0 ? spec->most : ADDRESS_LIMIT,
                       value->text, sizeof value->text) == OK &&
                   is_destination(value->text)) ||
            advise(value, "write the HOST:PORT that others connect to, not 0.0.0.0 or port 0");
    case OPTION_ADDRESSES:
        return parse_list(spec->kind, text, value->text, sizeof value->text) ||
            advise(value, "write HOST:PORT, several separated by commas");
    case OPTION_LETTERS:
        return text[strspn(text, spec->words)] == '\0' ||
            advise(value, "write letters out of %s", spec->words);
    case OPTION_MODE:
        return (text[strspn(text, "01234567")] == '\0' && strlen(text) <= 4 &&
                   strtoul(text, NULL, 8) <= 0777) ||
            advise(value, "write permissions in octal, such as 770");
    case OPTION_VERSION:
        return is_version(text) || advise(value, "write three numbers up to 255, such as 7.4.0");
    case OPTION_WORD:
    case OPTION_CHOICE:
        *number = (uint64_t)option_word(spec->words, text);
        return *number != UINT64_MAX || advise(value, "write one of %s", spec->words);
    case OPTION_SWITCH:
        return parse_switch(text, number) || advise(value, "write yes or no");
    case OPTION_NUMBER:
        if (bytes_decimal(bytes_of_text(text), UINT64_MAX, number)) break;
        *number = UINT64_MAX;
        return (spec->or_auto && strcmp(text, "auto") == 0) ||
            advise(value, "write a whole number%s", spec->or_auto ? ", or auto" : "");
    case OPTION_LITERAL:
        *number = strtoull(text, &end, 0);
        if (text[0] != '\0' && text[0] != '-' && *end == '\0') break;
        return advise(value, "write a whole number");
    case OPTION_AMOUNT:
        if (parse_amount(text, number) == OK) break;
        return advise(value, "write a number such as 64, 10M or 4KiB");
    case OPTION_SIZE:
        if (option_size(text, number) == OK) break;
        return advise(value, "write a size such as 64MiB, 1.5Gi, 1GB or 1048576");
    case OPTION_HUNDREDTHS:
        return (parse_hundredths(text, number) && check_bounds(spec, value)) ||
            advise(value, "write a number from %g to %g with at most two decimals",
                (double)spec->least / 100, (double)spec->most / 100);
    case OPTION_MICROS:
    case OPTION_MILLIS:
    case OPTION_SECONDS:
        return parse_time(spec, text, value);
    case OPTION_REAL:
        value->real = strtod(text, &end);
        return (end != text && *end == '\0' && value->real > spec->above &&
                   value->real <= spec->up_to) ||
            advise(value, "write a number above %g and at most %g", spec->above, spec->up_to);
    }
    return check_bounds(spec, value);
}

void option_store(const struct option_spec *spec, const struct option_value *value,
    const char *text, void *values)
{
    uint8_t *field = (uint8_t *)values + spec->offset;
    if (spec->kind <= OPTION_WORD) {
        ASSERT(spec->size == sizeof text);
        memcpy(field, &text, sizeof text);
    } else if (spec->kind == OPTION_REAL) {
        ASSERT(spec->size == sizeof value->real);
        memcpy(field, &value->real, sizeof value->real);
    } else {
        /* the low bytes come first (base/bytes.h), and the row's bounds fit its field */
        ASSERT(spec->size == 8 || (spec->size < 8 && value->number >> 8 * spec->size == 0));
        memcpy(field, &value->number, spec->size);
    }
}
