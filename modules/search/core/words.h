#ifndef MODULES_SEARCH_CORE_WORDS_H
#define MODULES_SEARCH_CORE_WORDS_H

#include "modules/search/core/arguments.h"

/* How text becomes words: splitting, lower case, stop words and stems. */

/* Returns whether the byte ends a word: a blank, a tab, or ASCII punctuation other than `_` and `\`. */
bool is_separator(uint8_t byte);

/* Takes the next word off *text, and writes it in lower case to `at`, which has room for lower_size_max() of the text.
 * A backslash makes the next byte a part of the word, and control characters are dropped. Returns the word's size; 0:
 * none is left. */
size_t word_next(struct bytes *text, uint8_t *at);

static inline size_t lower_size_max(size_t size)
{
    return size + size / 2; /* some letters of two bytes have a lower case of three */
}

/* Returns the text in lower or upper case, in the work's memory. Bytes that are not UTF-8 stay as they are. */
struct bytes text_lower(struct work *work, struct bytes text);
struct bytes text_upper(struct work *work, struct bytes text);
/* Takes a code point off a text that is not empty. A byte that is not UTF-8 gives a negative number. */
int32_t code_point_take(struct bytes *text);

struct stop_words {
    bool are_given; /* else they are the 33 English ones */
    size_t count;
    struct bytes *at; /* in lower case, sorted */
};
struct stop_words stop_words_of(struct arguments given);
/* `word` is in lower case. */
bool is_stop_word(const struct stop_words *stop_words, struct bytes word);

/* Returns the language's name in lower case, or ends the operation and returns NULL. */
const char *language_find(struct search *search, struct bytes name);

/* Words of documents with fewer bytes are not stemmed. */
enum { STEMMED_SIZE_MIN = 4 };
struct stemmer;
/* NULL: the operation has ended. */
struct stemmer *stemmer_open(struct search *search, const char *language);
void stemmer_close(struct stemmer *stemmer);
/* Returns the word's stem, which is valid until the next call. */
struct bytes stemmer_stem(struct search *search, struct stemmer *stemmer, struct bytes word);

/* Returns a hash of how this program and its libraries turn text into words. Any thread may call it. */
uint64_t words_version(void);

#endif
