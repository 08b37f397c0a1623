#include "base/check.h"
#include "base/text.h"
#include "modules/jobs/language/program_internal.h"

/* A program as editors and systems save it, turned into the text that is stored. Only what the lexer would read
 * otherwise than its writer is changed, so most programs are stored as they came. */

struct copy {
    struct bytes rest;
    uint8_t *at;
    bool cr_lines; /* lines end with CR or CR LF: so do those within a text, which mean LF */
};

static void replace(struct copy *copy, size_t size, uint8_t byte)
{
    *copy->at++ = byte;
    copy->rest = bytes_of(copy->rest.at + size, copy->rest.size - size);
}

static uint8_t keep(struct copy *copy)
{
    uint8_t byte = copy->rest.at[0];
    replace(copy, 1, byte);
    return byte;
}

static bool at_cr_lf(const struct copy *copy)
{
    return bytes_have_prefix(copy->rest, bytes_of_text("\r\n"));
}

/* From its opening quote to its closing one. */
static void copy_text(struct copy *copy)
{
    uint8_t quote = keep(copy);
    while (copy->rest.size > 0) {
        if (copy->cr_lines && copy->rest.at[0] == '\r') {
            replace(copy, at_cr_lf(copy) ? 2 : 1, '\n');
            continue;
        }
        uint8_t byte = keep(copy);
        if (byte == quote) return;
        if (byte == '\\' && copy->rest.size > 0) keep(copy);
    }
}

static void copy_line_end(struct copy *copy)
{
    copy->cr_lines = copy->rest.at[0] == '\r';
    if (at_cr_lf(copy)) keep(copy);
    replace(copy, 1, '\n');
}

static void copy_all(struct copy *copy)
{
    bool comment = false;
    while (copy->rest.size > 0) {
        uint8_t byte = copy->rest.at[0];
        size_t blank = byte == '\t' ? 0 : text_blank(copy->rest);
        comment = comment || byte == '#';
        if (byte == '\r' || byte == '\n') {
            copy_line_end(copy);
            comment = false;
        } else if (!comment && (byte == '"' || byte == '\'')) {
            copy_text(copy);
        } else if (!comment && blank > 0) {
            replace(copy, blank, ' ');
        } else {
            keep(copy);
        }
    }
}

enum err job_plain(struct bytes saved, struct buffer *plain, struct job_fault *fault_out)
{
    struct bytes text;
    const char *wrong = text_open(saved, &text);
    if (wrong != NULL) {
        job_fault_set(fault_out, 0, "the text %s", wrong);
        return ERR_INVALID;
    }
    if (text.size == 0) return OK;
    uint8_t *room = buffer_reserve(plain, text.size);
    if (room == NULL) return ERR_NOMEM;
    /* for a text in the first line only the last line end can tell */
    size_t last = text_without_end(text).size;
    struct copy copy = {
        .rest = text, .at = room, .cr_lines = last < text.size && text.at[last] == '\r'};
    copy_all(&copy);
    ASSERT(copy.at <= room + text.size);
    buffer_wrote(plain, (size_t)(copy.at - room));
    return OK;
}
