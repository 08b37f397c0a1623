#include <criterion/criterion.h>

#include "base/crc32c.h"
#include "storage/archive/encryption.h"

enum { STORED = ENCRYPTION_CHUNK + ENCRYPTION_CHUNK_EXTRA, MOST = 2 * ENCRYPTION_CHUNK + 1 };

static uint8_t plain[MOST], read_back[MOST + 1];

static struct encryption_key key_of(const char *secret)
{
    struct encryption_key key;
    cr_assert_eq(encryption_key_of(bytes_of_text(secret), &key), OK);
    return key;
}

static struct buffer encrypt(size_t size)
{
    struct encryption_key key = key_of("sixteen bytes ok");
    struct encryption *stream;
    struct buffer file = {0};
    for (size_t i = 0; i < size; i++)
        plain[i] = (uint8_t)(i % 251);
    cr_assert_eq(encryption_open_writer(&key, &file, &stream), OK);
    cr_assert_eq(encryption_write(stream, bytes_of(plain, size / 3), &file), OK);
    cr_assert_eq(encryption_write(stream, bytes_of(plain + size / 3, size - size / 3), &file), OK);
    cr_assert_eq(encryption_finish(stream, &file), OK);
    encryption_close(stream);
    return file;
}

static enum err give(void *ctx, void *to, size_t size, size_t *size_out)
{
    struct bytes *rest = ctx;
    *size_out = size < rest->size ? size : rest->size;
    memcpy(to, rest->at, *size_out);
    *rest = bytes_skip(*rest, *size_out);
    return OK;
}

/* Returns the size of the plain file; expects the `damage`, or with NULL none. Releases the file. */
static size_t decrypt(struct buffer *file, const char *damage)
{
    struct encryption_key key = key_of("sixteen bytes ok\r\n");
    struct bytes rest = bytes_skip(buffer_view(file), BACKUP_HEADER_SIZE);
    struct encryption *stream;
    size_t size = 0;
    cr_assert(encryption_is_header(file->at));
    cr_assert_eq(encryption_open_reader(&key, file->at, give, &rest, &stream), OK);
    enum err err = encryption_read(stream, read_back, sizeof read_back, &size);
    cr_assert_eq(err, damage == NULL ? OK : ERR_CORRUPT);
    cr_assert(damage == NULL || strstr(encryption_damage(stream), damage) != NULL, "%s",
        encryption_damage(stream));
    encryption_close(stream);
    buffer_deinit(file);
    return size;
}

Test(encryption, files_that_end_around_a_chunk_come_back)
{
    static const size_t sizes[] = {0, ENCRYPTION_CHUNK - 1, ENCRYPTION_CHUNK, MOST};
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        struct buffer file = encrypt(sizes[i]);
        cr_assert_eq(decrypt(&file, NULL), sizes[i]);
        cr_assert_arr_eq(read_back, plain, sizes[i]);
    }
}

Test(encryption, a_file_without_its_empty_last_chunk_is_cut_off)
{
    struct buffer file = encrypt(ENCRYPTION_CHUNK);
    file.size -= ENCRYPTION_CHUNK_EXTRA;
    decrypt(&file, "cut off");
}

Test(encryption, checksums_that_fit_do_not_hide_a_change)
{
    struct buffer file = encrypt(MOST);
    file.at[200] ^= 1;
    store_u32(file.at + BACKUP_HEADER_SIZE - 4, crc32c(0, file.at, BACKUP_HEADER_SIZE - 4));
    decrypt(&file, "was changed");

    /* the second chunk in the place of the first, under the first's head */
    file = encrypt(MOST);
    uint8_t *first = file.at + BACKUP_HEADER_SIZE + ENCRYPTION_CHUNK_HEAD;
    memcpy(first, first + STORED, STORED - ENCRYPTION_CHUNK_HEAD);
    decrypt(&file, "was changed");

    file = encrypt(MOST);
    uint8_t *head = file.at + BACKUP_HEADER_SIZE;
    store_u32(head + 8, ENCRYPTION_CHUNK + 1);
    store_u32(head + 12, crc32c(0, head, 12));
    decrypt(&file, "was changed");
}
