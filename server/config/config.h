#ifndef SERVER_CONFIG_CONFIG_H
#define SERVER_CONFIG_CONFIG_H

#include "base/option.h"
#include "server/core/server.h"
#include "server/observe/settings.h"

/* Every setting of a node, from five places: flag > environment > file > the folder's last start > default.
 *
 * One table (config_settings) drives the flags, the environment variables, the keys of the file, the
 * help text, the completions, `config show` and the manual's list. A value is checked wherever it
 * comes from, also where a stronger place overrides it: a wrong line in the file is an error even
 * while a flag hides it. Nothing here opens files or reads the environment: the texts are passed in. */

enum config_origin { CONFIG_DEFAULT, CONFIG_FOLDER, CONFIG_FILE, CONFIG_ENVIRONMENT, CONFIG_FLAG };

enum { CONFIG_SETTINGS = 75, CONFIG_VALUE_MAX = OPTION_TEXT_MAX, CONFIG_FILE_MAX = 1 << 20 };

struct config_value {
    char *text; /* as it was meant (base/text.h), checked; addresses in full form; NULL: unset */
    /* of a path or password, with what releases up to 0.2 took for a part of it, such as a remark; NULL: the same */
    char *older;
    char *asked; /* the text before it was cut down to what this machine has; or NULL */
    enum config_origin origin;
    char place[280]; /* "file:line", "DURAMEN_X", "--x"; "" for a default */
    bool was_in_file; /* of CONFIG_FOLDER: a file gave it once */
};

struct config {
    struct server_config
        server; /* its texts borrow from `values`; complete after config_finish() */
    char *file;
    char *password;
    char *password_file;
    char *kubernetes_service;
    struct config_value values[CONFIG_SETTINGS];
    struct setting rows[CONFIG_SETTINGS]; /* as the running node sees them */
    /* Gets each sentence that says what is wrong and what to write instead. NULL: standard error does. */
    void (*complain)(void *ctx, const char *sentence);
    void *ctx;
};

/* Reports one sentence, without control characters. Without a `config` it goes to standard error. */
void config_say(const struct config *config, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

extern const struct option_spec config_settings[CONFIG_SETTINGS + 1];
/* Index of the setting, or -1. */
int config_find(const char *name);
/* "DURAMEN_LOG_BYTES" for "log-bytes". */
void config_variable(const struct option_spec *setting, char *target, size_t capacity);

/* Fills in the defaults of a config that is zeroed, or has flags already. ERR_NOMEM. */
enum err config_init(struct config *config) MUST_CHECK;
void config_deinit(struct config *config);
/* Checks what was typed and stores it unless a stronger place has set it before. A flag has had its quotes and remarks
 * taken off by the shell; else it is read as docs/operations/setup.md says. ERR_INVALID after complaining, ERR_NOMEM.
 * `place` is for messages and `config show`. */
enum err config_set(struct config *config, int index, enum config_origin origin, const char *place,
    const char *typed) MUST_CHECK;
/* Takes the older reading of a path, which has one. */
void config_take_older(struct config *config, int index);
/* Reads a whole configuration file; every wrong line is complained about. */
enum err config_read(struct config *config, const char *file_name, struct bytes content) MUST_CHECK;
/* Reads the variables DURAMEN_*, as environ has them. Unknown ones that look mistyped are
 * complained about without failing. */
enum err config_environment(struct config *config, const char *const *variables) MUST_CHECK;
/* Checks what concerns several settings, and completes config->server (but for password_hash). */
enum err config_finish(struct config *config) MUST_CHECK;
/* Half a set-up of TLS must not pass for a whole one: ERR_INVALID after complaining. */
enum err config_check_tls(const struct config *config) MUST_CHECK;
/* Lowers `memory` to what there is, and says so. */
enum err config_fit_memory(struct config *config, uint64_t most) MUST_CHECK;
/* Lowers the memory settings that were not given, so that together they fit into `machine` bytes. */
enum err config_fit_defaults(struct config *config, uint64_t machine) MUST_CHECK;
/* True if it was set anywhere. */
bool config_given(const struct config *config, const char *name);

#endif
