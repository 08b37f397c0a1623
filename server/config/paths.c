#include "server/config/paths.h"

#include <ctype.h>
#include <stdio.h>
#include <unistd.h>

#include "base/input.h"
#include "base/text.h"

static bool exists(const char *path)
{
    return access(path, F_OK) == 0;
}

static bool has_controls(const char *path)
{
    while (*path != '\0' && !iscntrl((unsigned char)*path))
        path++;
    return *path != '\0';
}

static bool has_quote_at_end(struct bytes path)
{
    static const char *const quotes[] = {
        "\"", "'", "\u201c", "\u201d", "\u201e", "\u2018", "\u2019", "\u201a", "\u00ab", "\u00bb"};
    for (size_t i = 0; i < sizeof quotes / sizeof *quotes; i++) {
        struct bytes quote = bytes_of_text(quotes[i]);
        if (bytes_have_prefix(path, quote)) return true;
        if (path.size > quote.size &&
            memcmp(path.at + path.size - quote.size, quote.at, quote.size) == 0)
            return true;
    }
    return false;
}

/* $NAME, ${NAME}, or $(NAME), which Kubernetes leaves as it is if there is no such variable. */
static bool has_variable(const char *path)
{
    const char *at = path;
    while ((at = strchr(at, '$')) != NULL) {
        at++;
        if (isalpha((unsigned char)*at) || *at == '_' || *at == '{' || *at == '(') return true;
    }
    return false;
}

/* `/d# the fast disk`, `/d;`; or `/d#fast` where there is a `/d`. */
static bool has_remark(const char *path)
{
    char front[CONFIG_VALUE_MAX + 1];
    const char *mark = strpbrk(path, "#;");
    if (mark == NULL) return false;
    snprintf(front, sizeof front, "%.*s", (int)(mark - path), path);
    return mark[1] == '\0' || text_blank(bytes_of_text(mark + 1)) > 0 ||
        (mark > path && mark[-1] != '/' && exists(front));
}

/* NULL, or why the path cannot be meant as it stands. */
static const char *flaw_of(const char *path)
{
    struct bytes text = bytes_of_text(path);
    if (has_controls(path)) return "has a control character, such as the end of a line";
    if (!bytes_equal(text, text_trim(text))) return "begins or ends with a space";
    if (has_quote_at_end(text)) return "begins or ends with an unmatched quote";
    if (path[0] == '#' || path[0] == ';') return "begins like a comment";
    if (has_remark(path)) {
        return "seems to end in a comment, which needs a space before it; if that is the real "
               "name, create it first";
    }
    if (path[0] == '~' || has_variable(path))
        return "has a ~ or a variable, which only shells expand; write the full path";
    if (!text_is_utf8(text)) return "is not UTF-8";
    return NULL;
}

/* The path of the setting `name`, for a message. */
static const char *shown(const char *name, const char *path)
{
    bool secret = option_word("password-file|cluster-secret-file|tls-key", name) >= 0 ||
        strstr(path, "PRIVATE KEY") != NULL;
    return secret ? input_secret_path(path) : path;
}

enum err path_check(const char *place, const char *name, const char *path)
{
    const char *flaw = exists(path) ? NULL : flaw_of(path);
    if (flaw == NULL) return OK;
    config_say(NULL, "%s: %s '%s' does not exist, and %s%s", place, name, shown(name, path), flaw,
        strchr(flaw, ';') != NULL ? "" : "; correct the path");
    return ERR_INVALID;
}

enum err path_settle(struct config *config, int index)
{
    const struct config_value *value = &config->values[index];
    const char *name = config_settings[index].name;
    if (value->text == NULL) return OK;
    if (value->older != NULL && exists(value->older)) {
        if (exists(value->text)) {
            config_say(config,
                "%s: %s may be '%s' or '%s', as an older release read it, and both are there; "
                "rename the one that is not meant",
                value->place, name, value->text, value->older);
            return ERR_INVALID;
        }
        config_say(config,
            "%s: %s is '%s', as an older release read it, because that is there; rename it to '%s'",
            value->place, name, value->older, value->text);
        config_take_older(config, index);
        return OK;
    }
    if (value->older != NULL && text_is_unclear(bytes_of_text(value->older))) {
        config_say(config,
            "%s: %s '%s' has a comment, or a name with a #; write a space after the # of a "
            "comment, or put the path in quotes",
            value->place, name, shown(name, value->older));
        return ERR_INVALID;
    }
    return path_check(value->place, name, value->text);
}
