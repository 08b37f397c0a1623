#include "base/text.h"
#include "types/rdb/codec.h"

enum { DIGIT_BITS = 6 };

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

void module_name(uint64_t id, char name_out[MODULE_NAME_SIZE])
{
    for (size_t i = 1; i < MODULE_NAME_SIZE; i++)
        name_out[i - 1] = digits[id >> (64 - DIGIT_BITS * i) & 63];
    name_out[MODULE_NAME_SIZE - 1] = '\0';
}

uint8_t module_type(uint64_t id, char why_out[RDB_REASON_SIZE])
{
    char name[MODULE_NAME_SIZE];
    uint16_t version = id % (1 << MODULE_VERSION_BITS);
    module_name(id, name);
    (void)snprintf(why_out, RDB_REASON_SIZE, "it has the module type '%s'", name);
    uint8_t type = type_named(bytes_of_text(name));
    if (type == TYPE_COUNT || strcmp(name, type_name(type)) != 0) return TYPE_COUNT;
    if (version >= rdb_codec_of(type)->oldest && version <= rdb_codec_of(type)->newest) return type;
    text_append(why_out, RDB_REASON_SIZE, " in version %u, which Duramen cannot read", version);
    return TYPE_COUNT;
}

/* ---- reading ---- */

static void read_tag(struct reader *reader, enum module_field tag)
{
    reader_expect(reader, reader_length(reader) == tag);
}

uint64_t module_read_unsigned(struct reader *reader)
{
    read_tag(reader, FIELD_UNSIGNED);
    return reader_length(reader);
}

double module_read_double(struct reader *reader)
{
    double number;
    read_tag(reader, FIELD_DOUBLE);
    store_u64(&number, reader_unsigned(reader, sizeof number));
    return number;
}

static struct bytes read_untagged(struct reader *reader, struct work *work)
{
    struct rdb_string *string = work_take(work, sizeof *string);
    reader_expect(reader, string != NULL);
    if (string == NULL) return bytes_of("", 0);
    reader_string(reader, work, string);
    return string->bytes;
}

struct bytes module_read_string(struct reader *reader, struct work *work)
{
    read_tag(reader, FIELD_STRING);
    return read_untagged(reader, work);
}

void module_read_end(struct reader *reader)
{
    read_tag(reader, FIELD_END);
}

struct module_slices module_read_slices(struct reader *reader, struct work *work, bool is_piece)
{
    struct module_slices slices = {.reader = reader, .work = work, .is_piece = is_piece};
    read_tag(reader, FIELD_STRING);
    if (!is_piece) slices.whole = read_untagged(reader, work);
    slices.size = is_piece ? reader_length(reader) : slices.whole.size;
    return slices;
}

bool module_next_slice(struct module_slices *slices, uint64_t *offset_out, struct bytes *slice_out)
{
    struct reader *reader = slices->reader;
    *offset_out = 0;
    if (!slices->is_piece) {
        *slice_out = slices->whole;
        slices->whole.size = 0;
        return slice_out->size > 0 && reader->err == OK;
    }
    uint64_t place = reader->rest.size > 0 ? reader_length(reader) : 0;
    if (place == 0) return false;
    *offset_out = place - 1;
    *slice_out = read_untagged(reader, slices->work);
    reader_expect(reader, place <= slices->size && slice_out->size <= slices->size - *offset_out);
    return reader->err == OK;
}

/* ---- writing ---- */

void module_write_begin(struct rdb_writer *writer, uint8_t type, uint16_t version)
{
    const char *name = type_name(type);
    uint64_t id = 0;
    ASSERT(strlen(name) == MODULE_NAME_SIZE - 1);
    for (; *name != '\0'; name++)
        id = id << DIGIT_BITS | (uint64_t)(strchr(digits, *name) - digits);
    writer_begin_value(writer, FORM_MODULE);
    writer_length(writer->out, id << MODULE_VERSION_BITS | version);
}

void module_write_unsigned(struct rdb_writer *writer, uint64_t number)
{
    writer_length(writer->out, FIELD_UNSIGNED);
    writer_length(writer->out, number);
}

void module_write_double(struct rdb_writer *writer, double number)
{
    writer_length(writer->out, FIELD_DOUBLE);
    writer_number(writer->out, load_u64(&number), sizeof number);
}

bool module_write_string(struct rdb_writer *writer, uint64_t size)
{
    writer_length(writer->out, FIELD_STRING);
    writer_length(writer->out, size);
    if (writer->write == NULL && size > writer->size_max) writer->size_max = 0;
    return writer_goes_on(writer);
}

uint16_t module_write_end(struct rdb_writer *writer)
{
    writer_length(writer->out, FIELD_END);
    return VERSION_COMMON;
}
