#include "modules/pubsub/messages.h"

/* The letters of notify-keyspace-events, in the order in which Redis shows them. */

enum {
    ALL = NOTIFY_GENERIC | NOTIFY_STRING | NOTIFY_LIST | NOTIFY_SET | NOTIFY_HASH | NOTIFY_ZSET |
        NOTIFY_EXPIRED | NOTIFY_EVICTED | NOTIFY_STREAM | NOTIFY_MODULE
};

static const struct {
    char letter;
    uint32_t classes;
} letters[] = {{'A', ALL}, {'g', NOTIFY_GENERIC}, {'$', NOTIFY_STRING}, {'l', NOTIFY_LIST},
    {'s', NOTIFY_SET}, {'h', NOTIFY_HASH}, {'z', NOTIFY_ZSET}, {'x', NOTIFY_EXPIRED},
    {'e', NOTIFY_EVICTED}, {'t', NOTIFY_STREAM}, {'d', NOTIFY_MODULE}, {'n', NOTIFY_NEW},
    {'K', NOTIFY_KEYSPACE}, {'E', NOTIFY_KEYEVENT}, {'m', NOTIFY_MISS}};

enum { LETTERS = sizeof letters / sizeof *letters };
static_assert((int)LETTERS < (int)CLASSES_TEXT_SIZE, "all fit");

bool classes_parse(struct bytes text, uint32_t *classes_out)
{
    uint32_t classes = 0;
    for (size_t i = 0; i < text.size; i++) {
        size_t at = 0;
        while (at < LETTERS && letters[at].letter != (char)text.at[i])
            at++;
        if (at == LETTERS) return false;
        classes |= letters[at].classes;
    }
    *classes_out = classes;
    return true;
}

void classes_text(uint32_t classes, char text_out[CLASSES_TEXT_SIZE])
{
    size_t size = 0;
    if ((classes & ALL) == ALL) classes &= ~(uint32_t)NOTIFY_NEW; /* Redis does not show it then */
    for (size_t i = 0; i < LETTERS; i++) {
        if ((classes & letters[i].classes) != letters[i].classes) continue;
        classes &= ~letters[i].classes;
        text_out[size++] = letters[i].letter;
    }
    text_out[size] = 0;
}
