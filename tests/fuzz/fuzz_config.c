#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "server/config/config.h"

/* The configuration file as a pure function over a memory buffer: whatever the bytes are, it is read or refused with a
 * sentence, and what was read is a legal setting. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void count_complaint(void *ctx, const char *sentence)
{
    unsigned *complaints = ctx;
    ASSERT(sentence[0] != '\0');
    (*complaints)++;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct config *config = calloc(1, sizeof *config);
    if (config == NULL || config_init(config) != OK) return 0;
    unsigned complaints = 0;
    config->complain = count_complaint;
    config->ctx = &complaints;
    enum err err = config_read(config, "fuzz.conf", bytes_of(data, size));
    ASSERT(err == OK || err == ERR_INVALID);
    /* of a file that is taken only one thing is said: how its password was read */
    ASSERT(err == OK ? complaints <= 1 : complaints > 0);
    /* every text that was taken is one the same check takes again, unchanged */
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        const struct config_value *value = &config->values[i];
        if (value->text == NULL) continue;
        char *copy = strdup(value->text);
        if (copy == NULL) break;
        enum err again = config_set(config, i, CONFIG_FLAG, "--again", copy);
        ASSERT(again == OK && strcmp(value->text, copy) == 0);
        free(copy);
    }
    config_deinit(config);
    free(config);
    return 0;
}
