#include "modules/search/core/words.h"

#include <libstemmer.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <utf8proc.h>

#include "base/hash.h"

/* Raise this when a change here gives other words for some text. Existing indexes are then rebuilt. */
enum { TOKENIZER_VERSION = 1 };

enum { PLAIN, SEPARATOR, CONTROL, BACKSLASH, NOT_ASCII };

static int class_of(uint8_t byte)
{
    /* clang-format off */
    __extension__ static const uint8_t classes[256] = {
        [0 ... '\t' - 1] = CONTROL, ['\t'] = SEPARATOR, ['\t' + 1 ... ' ' - 1] = CONTROL,
        [' ' ... '/'] = SEPARATOR, [':' ... '@'] = SEPARATOR, ['['] = SEPARATOR, ['\\'] = BACKSLASH,
        [']' ... '^'] = SEPARATOR, ['`'] = SEPARATOR, ['{' ... '~'] = SEPARATOR, [0x7f] = CONTROL,
        [0x80 ... 0xff] = NOT_ASCII};
    /* clang-format on */
    return classes[byte];
}

bool is_separator(uint8_t byte)
{
    return class_of(byte) == SEPARATOR;
}

static uint8_t ascii_lower(uint8_t byte)
{
    return byte >= 'A' && byte <= 'Z' ? byte | ('a' - 'A') : byte;
}

int32_t code_point_take(struct bytes *text)
{
    int32_t point = text->at[0];
    utf8proc_ssize_t size =
        point < 0x80 ? 1 : utf8proc_iterate(text->at, (utf8proc_ssize_t)text->size, &point);
    if (size < 1) point = -(int32_t)text->at[0];
    *text = bytes_skip(*text, size < 1 ? 1 : (size_t)size);
    return point;
}

/* Takes a character off the text, and writes what change() makes of it. Returns the size of that. */
static size_t convert(struct bytes *text, uint8_t *at, int32_t (*change)(int32_t point))
{
    int32_t point = code_point_take(text);
    if (point >= 0) return (size_t)utf8proc_encode_char(change(point), at);
    at[0] = (uint8_t)-point;
    return 1;
}

size_t word_next(struct bytes *text, uint8_t *at)
{
    struct bytes rest = *text;
    size_t size = 0;
    while (rest.size > 0) {
        int class = class_of(rest.at[0]);
        if (class == BACKSLASH && rest.size > 1) {
            rest = bytes_skip(rest, 1);
            class = class_of(rest.at[0]);
            if (class == SEPARATOR || class == BACKSLASH) class = PLAIN;
        }
        if (class == NOT_ASCII) {
            size += convert(&rest, at + size, utf8proc_tolower);
            continue;
        }
        if (class == PLAIN) at[size++] = ascii_lower(rest.at[0]);
        rest = bytes_skip(rest, 1);
        if (class == SEPARATOR && size > 0) break;
    }
    *text = rest;
    return size;
}

static struct bytes convert_all(
    struct work *work, struct bytes text, int32_t (*change)(int32_t point))
{
    uint8_t *at =
        work_spend(work, text.size / 16) ? work_take(work, lower_size_max(text.size)) : NULL;
    size_t size = 0;
    if (at == NULL) return bytes_of("", 0);
    while (text.size > 0)
        size += convert(&text, at + size, change);
    return bytes_of(at, size);
}

static int32_t to_lower(int32_t point)
{
    return point < 0x80 ? ascii_lower((uint8_t)point) : utf8proc_tolower(point);
}

struct bytes text_lower(struct work *work, struct bytes text)
{
    return convert_all(work, text, to_lower);
}

struct bytes text_upper(struct work *work, struct bytes text)
{
    return convert_all(work, text, utf8proc_toupper);
}

/* ---- stop words ---- */

struct stop_words stop_words_of(struct arguments given)
{
    struct work *work = given.search->work;
    struct bytes *at = work_take(work, given.count * sizeof *at);
    if (at == NULL) return (struct stop_words){0};
    for (size_t i = 0; i < given.count; i++)
        at[i] = text_lower(work, given.at[i]);
    qsort(at, given.count, sizeof *at, compare_bytes);
    return (struct stop_words){true, given.count, at};
}

static bool is_english_stop_word(struct bytes word)
{
    /* By size. Every word of a document is looked up, so each is compared as one number. */
    enum { SIZE_MAX_STOP = 5, OF_ONE_SIZE = 14 };
    static const char words[SIZE_MAX_STOP + 1][OF_ONE_SIZE][sizeof(uint64_t)] = {{""}, {"a"},
        {"an", "as", "at", "be", "by", "if", "in", "is", "it", "no", "of", "on", "or", "to"},
        {"and", "are", "but", "for", "not", "the", "was"},
        {"into", "such", "that", "then", "they", "this", "will", "with"},
        {"their", "there", "these"}};
    if (word.size == 0 || word.size > SIZE_MAX_STOP) return false;
    uint64_t number = 0;
    for (size_t i = 0; i < word.size; i++)
        number |= (uint64_t)word.at[i] << 8 * i;
    for (size_t i = 0; i < OF_ONE_SIZE && words[word.size][i][0] != '\0'; i++) {
        if (load_u64(words[word.size][i]) == number) return true;
    }
    return false;
}

bool is_stop_word(const struct stop_words *stop_words, struct bytes word)
{
    if (!stop_words->are_given) return is_english_stop_word(word);
    return bsearch(&word, stop_words->at, stop_words->count, sizeof word, compare_bytes) != NULL;
}

/* ---- stems ---- */

const char *language_find(struct search *search, struct bytes name)
{
    for (const char **known = sb_stemmer_list(); *known != NULL; known++) {
        if (bytes_is_word(name, *known)) return *known;
    }
    if (bytes_is_word(name, "chinese"))
        (void)search_lacks(search, bytes_of_text("LANGUAGE chinese"));
    (void)search_refuse(search, "Invalid language: %.*s", SHOWN(name));
    return NULL;
}

struct stemmer *stemmer_open(struct search *search, const char *language)
{
    struct sb_stemmer *stemmer = search_ok(search) ? sb_stemmer_new(language, NULL) : NULL;
    if (stemmer == NULL) (void)search_fail(search, ERR_NOMEM);
    return (struct stemmer *)stemmer;
}

void stemmer_close(struct stemmer *stemmer)
{
    sb_stemmer_delete((struct sb_stemmer *)stemmer);
}

struct bytes stemmer_stem(struct search *search, struct stemmer *stemmer, struct bytes word)
{
    enum { STEMMED_SIZE_MAX = 128, STEPS_TO_STEM = 6 };
    struct sb_stemmer *snowball = (struct sb_stemmer *)stemmer;
    if (word.size > STEMMED_SIZE_MAX || !search_spend(search, STEPS_TO_STEM)) return word;
    const uint8_t *stem = sb_stemmer_stem(snowball, word.at, (int)word.size);
    if (stem == NULL) (void)search_fail(search, ERR_NOMEM);
    int size = stem != NULL ? sb_stemmer_length(snowball) : 0;
    return size > 0 ? bytes_of(stem, (size_t)size) : word;
}

/* libstemmer does not tell its version, and most releases of utf8proc change no letter. So the version is what they do
 * with samples that their releases have treated differently. */
static uint64_t probe_libraries(void)
{
    static const char *const samples[][2] = {{"english", "evening"}, {"english", "university"},
        {"english", "organization"}, {"english", "pasted"}, {"english", "added"},
        {"english", "geologist"}, {"english", "emergency"}, {"dutch", "gelopen"},
        {"german", "schülerinnen"}, {"french", "bijoux"}, {"italian", "divano"},
        {"spanish", "informacion"}, {"russian", "ёлками"}, {"swedish", "huset"}};
    static const int32_t capitals[] = {0xa7c0, 0x10570, 0x1c89, 0x10d50, 0x16ea0};
    uint64_t version = TOKENIZER_VERSION;
    for (size_t i = 0; i < sizeof samples / sizeof *samples; i++) {
        struct sb_stemmer *stemmer = sb_stemmer_new(samples[i][0], NULL);
        struct bytes word = bytes_of_text(samples[i][1]);
        const uint8_t *stem =
            stemmer != NULL ? sb_stemmer_stem(stemmer, word.at, (int)word.size) : NULL;
        if (stem != NULL)
            version = hash64(version, bytes_of(stem, (size_t)sb_stemmer_length(stemmer)));
        sb_stemmer_delete(stemmer);
        if (stem == NULL) return 0;
    }
    for (size_t i = 0; i < sizeof capitals / sizeof *capitals; i++)
        version = version * 31 + (uint64_t)utf8proc_tolower(capitals[i]);
    return version | 1;
}

uint64_t words_version(void)
{
    static _Atomic uint64_t version;
    if (version == 0) version = probe_libraries();
    return version;
}
