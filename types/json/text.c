#include "base/hash.h"
#include "types/json/scan.h"

enum { FEW_MEMBERS = 16 };

/* Pairs of a character and the letter of its escape. */
static const char short_escapes[] = "\"\"\\\\\nn\rr\tt\bb\ff";

/* ---- skipping ---- */

enum json_kind json_text_kind(struct bytes value)
{
    switch (value.size == 0 ? 'n' : value.at[0]) {
    case 'n':
        return JSON_IS_NULL;
    case 't':
    case 'f':
        return JSON_IS_BOOLEAN;
    case '"':
        return JSON_IS_STRING;
    case '[':
        return JSON_IS_ARRAY;
    case '{':
        return JSON_IS_OBJECT;
    }
    for (size_t i = 1; i < value.size; i++) {
        if (value.at[i] == '.' || value.at[i] == 'e') return JSON_IS_FLOAT;
    }
    return JSON_IS_INTEGER;
}

static inline size_t string_size(struct bytes text)
{
    size_t at = 1;
    while (at < text.size) {
        if (text.size - at >= sizeof(json_block)) {
            json_block block = json_block_at(text.at + at);
            uint32_t stops = json_block_bits((block == '"') | (block == '\\'));
            at += stops == 0 ? sizeof block : (size_t)__builtin_ctz(stops);
            if (stops == 0) continue;
        }
        if (text.at[at] == '"') return at + 1;
        at += text.at[at] == '\\' ? 2 : 1;
    }
    return text.size;
}

/* Counts the brackets outside of strings, a block at a time. Brackets and braces differ only in the bit 0x20. */
static size_t container_size(struct bytes text)
{
    size_t depth = 0;
    uint32_t inside = 0; /* all ones if the block begins in a string */
    uint32_t escaped = 0; /* the bytes that follow the backslash of an escape */
    for (size_t at = 0; at < text.size; at += sizeof(json_block), escaped >>= sizeof(json_block)) {
        uint8_t last[sizeof(json_block)] = {0};
        bool is_short = text.size - at < sizeof last;
        if (is_short) memcpy(last, text.at + at, text.size - at);
        json_block block = json_block_at(is_short ? last : text.at + at), folded = block | 0x20;
        for (uint32_t left = json_block_bits(block == '\\'); left != 0; left &= left - 1)
            escaped |= (left & -left & ~escaped) << 1;
        uint32_t quoted = json_block_bits(block == '"') & ~escaped;
        quoted ^= quoted << 1;
        quoted ^= quoted << 2;
        quoted ^= quoted << 4;
        quoted ^= quoted << 8 ^ inside;
        inside = -(quoted >> 15 & 1);
        uint32_t brackets = json_block_bits((folded == '{') | (folded == '}')) & ~quoted;
        for (; brackets != 0; brackets &= brackets - 1) {
            size_t place = at + (size_t)__builtin_ctz(brackets);
            if ((text.at[place] | 0x20) == '{') {
                depth++;
            } else if (--depth == 0) {
                return place + 1;
            }
        }
    }
    return text.size;
}

size_t json_text_size(struct bytes text)
{
    if (text.size == 0) return 0;
    if (text.at[0] == '"') return string_size(text);
    if ((text.at[0] | 0x20) == '{') return container_size(text);
    size_t at = 1;
    for (; text.size - at >= sizeof(json_block); at += sizeof(json_block)) {
        json_block block = json_block_at(text.at + at);
        uint32_t stops = json_block_bits((block == ',') | ((block | 0x20) == '}'));
        if (stops != 0) return at + (size_t)__builtin_ctz(stops);
    }
    while (at < text.size && text.at[at] != ',' && (text.at[at] | 0x20) != '}')
        at++;
    return at;
}

struct bytes json_text_children(struct bytes container)
{
    return container.size < 2 ? bytes_of("", 0) : bytes_of(container.at + 1, container.size - 2);
}

bool json_text_next(struct bytes *children, struct bytes *name_out, struct bytes *value_out)
{
    struct bytes rest = *children;
    if (rest.size == 0) return false;
    if (name_out != NULL) {
        *name_out = bytes_take(&rest, string_size(rest));
        rest = bytes_skip(rest, rest.size > 0);
    }
    *value_out = bytes_take(&rest, json_text_size(rest));
    *children = bytes_skip(rest, rest.size > 0);
    return true;
}

/* ---- strings ---- */

static bool take_hex(struct bytes *rest, uint32_t *code_out)
{
    *code_out = 0;
    for (int i = 0; i < 4; i++) {
        int digit = rest->size == 0 ? -1 : bytes_hex_digit(bytes_take(rest, 1).at[0]);
        if (digit < 0) return false;
        *code_out = *code_out << 4 | (uint32_t)digit;
    }
    return true;
}

const char *json_escape_take(struct bytes *rest, uint32_t *code_out)
{
    static const char lone[] = "lone leading surrogate in hex escape";
    *code_out = '/';
    if (bytes_take(rest, rest->size < 2 ? 1 : 2).size < 2) return "EOF while parsing a string";
    uint8_t letter = rest->at[-1];
    for (const char *pair = short_escapes; letter != 'u' && letter != '/'; pair += 2) {
        if (*pair == '\0') return "invalid escape";
        *code_out = (uint8_t)pair[0];
        if (letter == (uint8_t)pair[1]) return NULL;
    }
    if (letter == '/') return NULL;
    if (!take_hex(rest, code_out)) return "invalid escape";
    if (*code_out < 0xd800 || *code_out > 0xdfff) return NULL;
    if (*code_out >= 0xdc00) return "lone trailing surrogate in hex escape";
    if (!bytes_have_prefix(*rest, bytes_of_text("\\u"))) return lone;
    *rest = bytes_skip(*rest, 2);
    uint32_t low;
    if (!take_hex(rest, &low)) return "invalid escape";
    if (low < 0xdc00 || low > 0xdfff) return lone;
    *code_out = 0x10000 + ((*code_out - 0xd800) << 10) + (low - 0xdc00);
    return NULL;
}

static bool needs_escape(uint32_t code)
{
    return code < ' ' || code == '"' || code == '\\';
}

size_t json_character_write(uint32_t code, uint8_t at[JSON_CHARACTER_MAX])
{
    if (needs_escape(code)) {
        at[0] = '\\';
        for (const char *pair = short_escapes; *pair != '\0'; pair += 2) {
            at[1] = (uint8_t)pair[1];
            if (code == (uint8_t)pair[0]) return 2;
        }
        char digits[3];
        bytes_hex(bytes_of(&(uint8_t){(uint8_t)code}, 1), digits);
        bytes_put(bytes_put(at + 1, bytes_of_text("u00")), bytes_of(digits, 2));
        return 6;
    }
    size_t size = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    for (size_t i = size - 1; i > 0; i--, code >>= 6)
        at[i] = (uint8_t)(0x80 | (code & 0x3f));
    at[0] = (uint8_t)(size == 1 ? code : 0xff00u >> size | code);
    return size;
}

struct bytes json_quote(struct work *work, struct bytes string)
{
    uint8_t room[JSON_CHARACTER_MAX];
    size_t size = 2;
    for (size_t i = 0; i < string.size; i++)
        size += needs_escape(string.at[i]) ? json_character_write(string.at[i], room) : 1;
    uint8_t *quoted = work_spend(work, size / JSON_BYTES_PER_STEP) ? work_take(work, size) : NULL;
    if (quoted == NULL) return bytes_of("", 0);
    quoted[0] = quoted[size - 1] = '"';
    for (size_t i = 0, at = 1; i < string.size; i++) {
        room[0] = string.at[i];
        if (needs_escape(room[0])) {
            size_t escape = json_character_write(room[0], room);
            memcpy(quoted + at, room, escape);
            at += escape;
        } else {
            quoted[at++] = room[0];
        }
    }
    return bytes_of(quoted, size);
}

struct bytes json_unquote(struct work *work, struct bytes quoted)
{
    struct bytes rest = json_text_children(quoted);
    if (!work_spend(work, rest.size / JSON_BYTES_PER_STEP)) return bytes_of("", 0);
    if (memchr(rest.at, '\\', rest.size) == NULL) return rest;
    uint8_t *string = work_take(work, rest.size);
    size_t size = 0;
    if (string == NULL) return bytes_of("", 0);
    while (rest.size > 0) {
        uint32_t code = rest.at[0];
        if (code == '\\') {
            (void)json_escape_take(&rest, &code);
        } else {
            rest = bytes_skip(rest, 1);
        }
        string[size++] = (uint8_t)code;
    }
    return bytes_of(string, size);
}

/* ---- members in any order ---- */

static struct bytes name_at(struct bytes object, struct json_place place)
{
    struct bytes rest = bytes_skip(object, place.offset);
    return bytes_of(rest.at, string_size(rest));
}

int json_places_compare(struct bytes object, struct json_place left, struct json_place right)
{
    if (left.key != right.key) return left.key < right.key ? -1 : 1;
    return bytes_compare(name_at(object, left), name_at(object, right));
}

/* A merge sort: unlike a hash table it has no bad inputs, and unlike qsort() it is stable and can be stopped. */
void json_places_sort(
    struct work *work, struct bytes object, struct json_place *places, size_t count)
{
    if (count < 2) return;
    size_t half = count / 2, left = 0, right = half;
    json_places_sort(work, object, places + half, count - half);
    /* the recursion used what follows its own places, so the first half is sorted behind the second */
    struct json_place *front = memcpy(places + count, places, half * sizeof *places);
    json_places_sort(work, object, front, half);
    if (!work_spend(work, count / 8)) return;
    while (left < half) {
        size_t to = left + right - half;
        bool takes_right =
            right < count && json_places_compare(object, places[right], front[left]) < 0;
        places[to] = takes_right ? places[right++] : front[left++];
    }
}

void json_places_list(
    struct work *work, struct bytes object, struct json_place *places, size_t count)
{
    struct bytes children = json_text_children(object), name, value;
    size_t found = 0;
    while (found < count && json_text_next(&children, &name, &value) &&
        work_spend(work, 1 + value.size / JSON_BYTES_PER_STEP)) {
        places[found++] =
            (struct json_place){(uint32_t)hash64(0, name), (uint32_t)(name.at - object.at)};
    }
    json_places_sort(work, object, places, found);
}

static size_t count_members(struct bytes object)
{
    struct bytes children = json_text_children(object), name, value;
    size_t count = 0;
    while (json_text_next(&children, &name, &value))
        count++;
    return count;
}

static bool are_equal(
    struct work *work, struct bytes left, struct bytes right, bool by_value, uint32_t depth);

static bool objects_are_equal(
    struct work *work, struct bytes left, struct bytes right, bool by_value, uint32_t depth)
{
    struct json_place few[3 * FEW_MEMBERS] = {0};
    size_t count = count_members(left);
    if (count != count_members(right)) return false;
    struct json_place *places =
        count <= FEW_MEMBERS ? few : work_take(work, 3 * count * sizeof *places);
    if (places == NULL) return false;
    json_places_list(work, left, places, count);
    json_places_list(work, right, places + count, count);
    for (size_t i = 0; i < count; i++) {
        if (work_error(work) != OK) return false;
        struct bytes a = bytes_skip(left, places[i].offset), a_name = a, a_value = a;
        struct bytes b = bytes_skip(right, places[count + i].offset), b_name = b, b_value = b;
        json_text_next(&a, &a_name, &a_value);
        json_text_next(&b, &b_name, &b_value);
        if (!bytes_equal(a_name, b_name) || !are_equal(work, a_value, b_value, by_value, depth))
            return false;
    }
    return true;
}

static bool are_equal(
    struct work *work, struct bytes left, struct bytes right, bool by_value, uint32_t depth)
{
    if (bytes_equal(left, right)) return work_spend(work, 1 + left.size / JSON_BYTES_PER_STEP);
    enum json_kind kind = json_text_kind(left);
    bool is_same_kind = kind == json_text_kind(right);
    if (kind == JSON_IS_INTEGER || kind == JSON_IS_FLOAT) {
        struct json_number a, b;
        return (by_value || is_same_kind) && json_number_read(left, &a) &&
            json_number_read(right, &b) && json_number_compare(a, b) == 0;
    }
    if (!is_same_kind || kind < JSON_IS_ARRAY || depth == JSON_DEPTH_MAX ||
        !work_spend(work, 1 + (left.size + right.size) / JSON_BYTES_PER_STEP))
        return false;
    if (kind == JSON_IS_OBJECT) return objects_are_equal(work, left, right, by_value, depth + 1);
    struct bytes a, b;
    left = json_text_children(left);
    right = json_text_children(right);
    while (json_text_next(&left, NULL, &a)) {
        if (!json_text_next(&right, NULL, &b) || !are_equal(work, a, b, by_value, depth + 1))
            return false;
    }
    return right.size == 0;
}

bool json_text_equal(struct work *work, struct bytes left, struct bytes right, bool by_value)
{
    return are_equal(work, left, right, by_value, 0);
}
