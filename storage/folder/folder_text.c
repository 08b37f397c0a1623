#define _POSIX_C_SOURCE 200809L
#include "storage/folder/folder_text.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crc32c.h"

/* Three lines have the same meaning in every later format, so that any version can tell "damaged" from "newer": the
 * first (what this is), the second (format N) and the last (CRC of all before it). The incarnation's second line is
 * absent in format 1. */

static const char magic_line[] = "duramen data folder\n";
static const char incarnation_line[] = "duramen incarnation\n";
static const char note_line[] = "duramen last start\n";

enum { CRC_LINE = 13 }; /* "crc 01234567\n" */

bool folder_name_valid(const char *name)
{
    size_t size = strnlen(name, sizeof((struct folder_identity *)0)->name);
    if (size == 0 || size >= sizeof((struct folder_identity *)0)->name) return false;
    const char *allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    return name[0] != '.' && strspn(name, allowed) == size;
}

size_t folder_identity_encode(char *at, const struct folder_identity *identity)
{
    ASSERT(folder_name_valid(identity->name));
    char cluster[33], node[33], restored[33];
    bytes_hex(bytes_of(identity->cluster_id, 16), cluster);
    bytes_hex(bytes_of(identity->node_id, 16), node);
    bytes_hex(bytes_of(identity->restored_from, 16), restored);
    int size = snprintf(at, FOLDER_IDENTITY_MAX,
        "%sformat %" PRIu32 "\ncluster %s\nnode %s\nname %s\nranges %" PRIu32 "\nnumber %u"
        "\nrestored_from %s %" PRIu64 "\n",
        magic_line, identity->format, cluster, node, identity->name, identity->ranges,
        identity->node_number, restored, identity->restored_lsn);
    ASSERT(size > 0 && size < FOLDER_IDENTITY_MAX - 16);
    uint32_t crc = crc32c(0, at, (size_t)size);
    size += snprintf(at + size, FOLDER_IDENTITY_MAX - (size_t)size, "crc %08" PRIx32 "\n", crc);
    return (size_t)size;
}

/* Takes one line that starts with `word` and a space off the front, and returns the rest of that line. If the line is
 * another, nothing is taken and the result is empty. */
static struct bytes take_line(struct bytes *rest, const char *word)
{
    size_t front = strlen(word) + 1;
    const uint8_t *end = rest->size == 0 ? NULL : memchr(rest->at, '\n', rest->size);
    struct bytes line = bytes_of(rest->at, end == NULL ? 0 : (size_t)(end - rest->at));
    if (line.size < front || memcmp(line.at, word, front - 1) != 0 || line.at[front - 1] != ' ')
        return bytes_of("", 0);
    *rest = bytes_skip(*rest, line.size + 1);
    return bytes_skip(line, front);
}

/* It begins with this line, and ends with the checksum of all before that. */
static bool is_whole(struct bytes text, const char *first_line)
{
    size_t front = strlen(first_line);
    if (text.size < front + CRC_LINE || memcmp(text.at, first_line, front) != 0) return false;
    size_t body = text.size - CRC_LINE;
    char wanted[CRC_LINE + 1];
    snprintf(wanted, sizeof wanted, "crc %08" PRIx32 "\n", crc32c(0, text.at, body));
    return memcmp(text.at + body, wanted, CRC_LINE) == 0;
}

enum err folder_identity_decode(struct bytes text, struct folder_identity *identity_out)
{
    struct folder_identity identity = {0};
    if (text.size > FOLDER_IDENTITY_MAX || !is_whole(text, magic_line)) return ERR_CORRUPT;
    size_t front = sizeof magic_line - 1;
    struct bytes rest = bytes_of(text.at + front, text.size - CRC_LINE - front);
    uint64_t number;
    if (!bytes_decimal(take_line(&rest, "format"), UINT32_MAX, &number)) return ERR_CORRUPT;
    identity.format = (uint32_t)number;
    if (number < FOLDER_FORMAT_LEAST || number > FOLDER_FORMAT) {
        identity_out->format = identity.format;
        return ERR_MISMATCH;
    }
    if (!bytes_from_hex(take_line(&rest, "cluster"), identity.cluster_id, 16)) return ERR_CORRUPT;
    if (!bytes_from_hex(take_line(&rest, "node"), identity.node_id, 16)) return ERR_CORRUPT;
    struct bytes name = take_line(&rest, "name");
    if (name.size >= sizeof identity.name) return ERR_CORRUPT;
    memcpy(identity.name, name.at, name.size);
    if (strlen(identity.name) != name.size || !folder_name_valid(identity.name)) return ERR_CORRUPT;
    if (!bytes_decimal(take_line(&rest, "ranges"), UINT16_MAX - 1, &number) || number == 0)
        return ERR_CORRUPT;
    identity.ranges = (uint32_t)number;
    if (!bytes_decimal(take_line(&rest, "number"), UINT16_MAX, &number)) return ERR_CORRUPT;
    identity.node_number = (uint16_t)number;
    struct bytes origin = take_line(&rest, "restored_from");
    if (origin.size < 34 || origin.at[32] != ' ') return ERR_CORRUPT;
    if (!bytes_from_hex(bytes_of(origin.at, 32), identity.restored_from, 16)) return ERR_CORRUPT;
    if (!bytes_decimal(bytes_skip(origin, 33), UINT64_MAX, &identity.restored_lsn))
        return ERR_CORRUPT;
    if (rest.size != 0) return ERR_CORRUPT;
    *identity_out = identity;
    return OK;
}

size_t incarnation_encode(char at[INCARNATION_MAX], const struct start_history *history)
{
    int size =
        snprintf(at, INCARNATION_MAX, "%scount %" PRIu64 "\n", incarnation_line, history->count);
    for (uint32_t i = 0; i < START_HISTORY_MAX && history->boots[i] != 0; i++) {
        size += snprintf(
            at + size, INCARNATION_MAX - (size_t)size, "boot %016" PRIx64 "\n", history->boots[i]);
    }
    uint32_t crc = crc32c(0, at, (size_t)size);
    size += snprintf(at + size, INCARNATION_MAX - (size_t)size, "crc %08" PRIx32 "\n", crc);
    ASSERT(size < INCARNATION_MAX);
    return (size_t)size;
}

enum err incarnation_decode(struct bytes text, struct start_history *history_out)
{
    char again[INCARNATION_MAX];
    struct start_history history = {0};
    size_t front = sizeof incarnation_line - 1;
    uint64_t format;
    if (!is_whole(text, incarnation_line)) return ERR_CORRUPT;
    struct bytes rest = bytes_of(text.at + front, text.size - front);
    if (bytes_decimal(take_line(&rest, "format"), UINT32_MAX, &format) && format > 1)
        return ERR_MISMATCH;
    if (!bytes_decimal(take_line(&rest, "count"), UINT64_MAX - 1, &history.count))
        return ERR_CORRUPT;
    for (uint32_t i = 0; i < START_HISTORY_MAX; i++) {
        uint8_t boot[8];
        if (!bytes_from_hex(take_line(&rest, "boot"), boot, sizeof boot)) break;
        history.boots[i] = load_u64_be(boot);
    }
    /* one form for each history: this also refuses a malformed line */
    size_t size = incarnation_encode(again, &history);
    if (!bytes_equal(text, bytes_of(again, size))) return ERR_CORRUPT;
    *history_out = history;
    return OK;
}

void note_encode(struct buffer *text, struct bytes lines)
{
    buffer_printf(text, "%sformat 1\n", note_line);
    if (buffer_append(text, lines.at, lines.size) == OK)
        buffer_printf(text, "crc %08" PRIx32 "\n", crc32c(0, text->at, text->size));
}

enum err note_decode(struct bytes text, struct bytes *lines_out)
{
    size_t front = sizeof note_line - 1;
    uint64_t format;
    if (text.size > FOLDER_NOTE_MAX || !is_whole(text, note_line) ||
        memchr(text.at, '\0', text.size) != NULL)
        return ERR_CORRUPT;
    struct bytes rest = bytes_of(text.at + front, text.size - CRC_LINE - front);
    if (!bytes_decimal(take_line(&rest, "format"), UINT32_MAX, &format) || format == 0)
        return ERR_CORRUPT;
    if (format > 1) return ERR_MISMATCH;
    *lines_out = rest;
    return OK;
}
