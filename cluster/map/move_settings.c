#include "cluster/map/move_settings.h"

#include <stdio.h>

#include "base/check.h"
#include "base/text.h"

enum { VERSION = 1, FLAG_CHOSEN = 1, FLAG_PAUSED = 2, FLAG_PAUSED_ALL = 4, FLAGS = 7 };

void move_settings_init(struct move_settings *settings)
{
    *settings = (struct move_settings){.rate = MOVE_RATE_DEFAULT, .at_once = MOVES_AT_ONCE_MAX};
}

static bool rate_valid(uint64_t rate)
{
    return rate == 0 || (rate >= MOVE_RATE_MIN && rate <= MOVE_RATE_MAX);
}

void move_settings_encode(const struct move_settings *settings, uint8_t *at)
{
    ASSERT(rate_valid(settings->rate));
    ASSERT(settings->at_once > 0 && settings->at_once <= MOVES_AT_ONCE_MAX);
    memset(at, 0, MOVE_SETTINGS_SIZE);
    at[0] = VERSION;
    at[1] = (uint8_t)((settings->chosen ? FLAG_CHOSEN : 0) | (settings->paused ? FLAG_PAUSED : 0) |
        (settings->paused_all ? FLAG_PAUSED_ALL : 0));
    at[2] = settings->at_once;
    store_u64(at + 8, settings->rate);
}

enum err move_settings_decode(struct bytes value, struct move_settings *settings_out)
{
    if (value.size < 1 || value.at[0] == 0) return ERR_CORRUPT;
    if (value.at[0] > VERSION) return ERR_MISMATCH;
    if (value.size != MOVE_SETTINGS_SIZE || (value.at[1] & ~FLAGS) != 0) return ERR_CORRUPT;
    struct move_settings settings = {.rate = load_u64(value.at + 8),
        .chosen = (value.at[1] & FLAG_CHOSEN) != 0,
        .paused = (value.at[1] & FLAG_PAUSED) != 0,
        .paused_all = (value.at[1] & FLAG_PAUSED_ALL) != 0,
        .at_once = value.at[2]};
    if (!rate_valid(settings.rate) || settings.at_once == 0 || settings.at_once > MOVES_AT_ONCE_MAX)
        return ERR_CORRUPT;
    *settings_out = settings;
    return OK;
}

/* ---- changes ---- */

/* The next word of the text, which is cut off from it. */
static struct bytes take_word(struct bytes *text)
{
    struct bytes word;
    (void)text_cut(text, ' ', &word);
    return word;
}

static bool is(struct bytes word, const char *text)
{
    return bytes_equal(word, bytes_of_text(text));
}

static bool change_rate(struct move_settings *settings, struct bytes word)
{
    uint64_t rate = 0;
    if (is(word, "-")) return true;
    settings->chosen = !is(word, "default");
    settings->rate = settings->chosen ? 0 : MOVE_RATE_DEFAULT;
    if (is(word, "off") || !settings->chosen) return true;
    if (!bytes_decimal(word, MOVE_RATE_MAX, &rate) || rate < MOVE_RATE_MIN) return false;
    settings->rate = rate;
    return true;
}

static void describe(const struct move_settings *settings, char *detail, size_t size)
{
    static const char *const units[] = {"bytes", "KiB", "MiB", "GiB", "TiB"};
    char rate[64] = "as much as it can";
    uint64_t amount = settings->rate;
    int unit = 0;
    for (; amount > 0 && amount % 1024 == 0 && unit < 4; unit++)
        amount /= 1024;
    if (amount > 0)
        snprintf(
            rate, sizeof rate, "at most %llu %s a second", (unsigned long long)amount, units[unit]);
    snprintf(detail, size, "moves are %s: each node sends %s, %u snapshot%s at once",
        settings->paused ? "paused; when they go on" : "on", rate, (unsigned)settings->at_once,
        settings->at_once == 1 ? "" : "s");
}

bool move_settings_change(
    struct move_settings *settings, const char *change, char *detail, size_t detail_size)
{
    struct move_settings next = *settings;
    struct bytes text = bytes_of_text(change);
    struct bytes what = take_word(&text), first = take_word(&text), second = take_word(&text);
    uint64_t at_once = next.at_once;
    bool known = text.size == 0;
    if (is(what, "pause")) {
        next.paused = true;
        next.paused_all = is(first, "all");
        known = known && second.size == 0 && (first.size == 0 || next.paused_all);
    } else if (is(what, "resume")) {
        next.paused = next.paused_all = false;
        known = known && first.size == 0;
    } else {
        known = known && is(what, "limit");
        if (known && !change_rate(&next, first)) {
            return text_refuse(detail, detail_size,
                "a limit is a rate from 1 KiB to 1 TiB a second, like 50MiB, or off; `move pause` "
                "stops all moves");
        }
        if (known && second.size > 0 &&
            (!bytes_decimal(second, MOVES_AT_ONCE_MAX, &at_once) || at_once == 0)) {
            return text_refuse(
                detail, detail_size, "a node sends 1 to %d snapshots at once", MOVES_AT_ONCE_MAX);
        }
    }
    if (!known) {
        return text_refuse(
            detail, detail_size, "moves can be paused, resumed or limited, nothing else");
    }
    next.at_once = (uint8_t)at_once;
    *settings = next;
    describe(settings, detail, detail_size);
    return true;
}
