#define _GNU_SOURCE
#include <stdio.h>
#include <unistd.h>

#include "base/input.h"
#include "cli/common/operator.h"
#include "cli/common/result.h"
#include "server/security/secret_file.h"

/* `duramen secret`: makes and combines files with the secret of a cluster, and changes that of a running one. */

enum { PAUSE_MS = 100, STEP_WITHIN_S = 20 };

struct secret_input {
    struct operator_input node; /* first: its flags are those of all commands */
    const char *use, *fresh, *old, *until;
};

/* ---- files ---- */

/* Each of these complains if it fails. */
static bool read_file(const char *path, struct secrets *out)
{
    char why[SECRET_WHY_SIZE];
    return secret_file_read(path, out, why) || cli_complain("%s %s", input_secret_path(path), why);
}

static bool read_one(const char *path, struct secrets *out)
{
    if (!read_file(path, out)) return false;
    return out->stage == SECRETS_ONE ||
        cli_complain("%s has two secrets; name a file with one", path);
}

static int print_file(const char *path, const struct secrets *secrets)
{
    char name[SECRET_NAME_SIZE], other[SECRET_NAME_SIZE];
    if (output_json()) {
        secret_name(secrets->other.fingerprint, other);
        return result_print(json_pack("{so ss ss? ss?}", "file", result_text(path), "uses",
            secret_name(secrets->used.fingerprint, name), "new",
            secrets->stage == SECRETS_NEW ? other : NULL, "old",
            secrets->stage == SECRETS_OLD ? other : NULL));
    }
    printf("%s: uses %s", path, secret_name(secrets->used.fingerprint, name));
    if (secrets->stage != SECRETS_ONE) {
        printf(", %s %s", secrets->stage == SECRETS_NEW ? "new" : "old",
            secret_name(secrets->other.fingerprint, name));
    }
    putchar('\n');
    return CLI_DONE;
}

/* Writes the file, and prints its fingerprints. */
static int save_file(const char *path, const struct secrets *secrets, bool replace)
{
    char why[SECRET_WHY_SIZE];
    if (secret_file_write(path, secrets, replace, why)) return print_file(path, secrets);
    return cli_error(CLI_FAILED, "%s %s", path, why);
}

static int combine(const struct secret_input *input, const char *path, struct secrets *secrets)
{
    const char *other_path = input->fresh != NULL ? input->fresh : input->old;
    if (!read_one(input->use, secrets)) return CLI_FAILED;
    if (other_path != NULL) {
        struct secrets *other = secrets_new();
        bool read = other != NULL && read_one(other_path, other);
        if (read) secrets->other = other->used;
        secrets_free(other);
        if (!read) return CLI_FAILED;
        secrets->stage = input->fresh != NULL ? SECRETS_NEW : SECRETS_OLD;
    }
    if (secrets->used.fingerprint == secrets->other.fingerprint) {
        return cli_error(CLI_FAILED,
            "%s and %s have the same secret; make another with `duramen secret new FILE`",
            input->use, other_path);
    }
    return save_file(path, secrets, true);
}

/* ---- a running cluster ---- */

static void print_members(const json_t *answer)
{
    printf("%-20s %-17s %-17s %-17s %s\n", "MEMBER", "USES", "NEW", "OLD", "STATE");
    JSON_EACH (json_object_get(answer, "members"), member) {
        printf("%-20s %-17s %-17s %-17s ", cell_of(member, "name"), cell_of(member, "uses"),
            cell_of(member, "new"), cell_of(member, "old"));
        if (is_true(member, "away")) {
            puts("away");
        } else if (text_of(member, "trouble")[0] != '\0') {
            printf("its file %s\n", text_of(member, "trouble"));
        } else {
            printf("%s%s\n", is_true(member, "settled") ? "ready" : "reconnecting",
                is_true(member, "writable") ? "" : ", file is read-only");
        }
    }
}

static void print_step(const char *step, const char *to, const char *until)
{
    if (strcmp(step, "accept") == 0) printf("the members accept the new secret %s\n", to);
    if (strcmp(step, "use") == 0) puts("the members use it");
    if (strcmp(step, "drop") == 0) puts("the members drop the old secret");
    if (strcmp(step, "done") == 0 && strcmp(until, "drop") == 0) {
        printf("done: all members have the secret %s alone, in their files too\n", to);
    } else if (strcmp(step, "done") == 0) {
        printf("all members %s the secret %s; run `duramen secret rotate` to go on\n", until, to);
    }
    fflush(stdout);
}

/* The node orders one step for each request. `body`: the new secret, or empty. */
static int take_steps(struct secret_input *input, struct bytes body)
{
    const char *until = input->until != NULL ? input->until : "drop";
    char to[SECRET_NAME_SIZE] = "", step[16] = "", path[96];
    double since_s = client_running_s();
    for (;; usleep(PAUSE_MS * 1000)) {
        snprintf(path, sizeof path, "/admin/secret/rotate?until=%s%s%s", until,
            to[0] != '\0' ? "&to=" : "", to);
        struct client_request request = {.path = path, .what = "the rotation", .post = true};
        if (to[0] == '\0' && body.size > 0) {
            request.post = false;
            request.put = body;
        }
        if (!operator_send(&input->node, &request)) return CLI_FAILED;
        json_t *answer = operator_json(&request);
        snprintf(to, sizeof to, "%s", text_of(answer, "to"));
        if (strcmp(step, text_of(answer, "step")) != 0) {
            snprintf(step, sizeof step, "%s", text_of(answer, "step"));
            print_step(step, to, until);
            since_s = client_running_s();
        }
        bool stuck = client_running_s() - since_s > STEP_WITHIN_S;
        if (stuck) {
            print_members(answer);
            cli_complain("the rotation is stuck, and both secrets stay valid; see `duramen secret "
                         "status` for the members that are not ready, fix them, and rotate again");
        }
        json_decref(answer);
        if (stuck) return CLI_FAILED;
        if (strcmp(step, "done") != 0) continue;
        return output_json() ? result_print(json_pack("{ss ss}", "secret", to, "step", until))
                             : CLI_DONE;
    }
}

static int rotate(struct secret_input *input, const char *path, struct secrets *secrets)
{
    if (!output_divert()) return CLI_FAILED; /* the steps are progress */
    if (path == NULL) return take_steps(input, bytes_of(NULL, 0));
    if (!read_one(path, secrets)) return CLI_FAILED;
    uint8_t text[SECRETS_TEXT_MAX];
    int code = take_steps(input, bytes_of(text, secrets_format(secrets, text)));
    explicit_bzero(text, sizeof text);
    return code;
}

/* ---- the command ---- */

enum action { NEW, SHOW, COMBINE, STATUS, ROTATE };

static void check_line(const struct command_line *line)
{
    const struct secret_input *input = line->values;
    enum action action = (enum action)line->action;
    bool file = line->word_count > 1;
    if (action < STATUS && !file) {
        subcommand_refuse(
            line, "%s needs a FILE; write secret %s FILE", line->words[0], line->words[0]);
    }
    if (action == COMBINE && (input->use == NULL || (input->fresh != NULL && input->old != NULL))) {
        subcommand_refuse(line,
            "combine needs --use FILE; give that, and at most one of --new FILE and --old FILE");
    }
    if (file && (action == STATUS || (action == ROTATE && input->fresh != NULL)))
        subcommand_refuse_word(line, line->words[1]);
    subcommand_only_for(line, "use", "combine");
    subcommand_only_for(line, "old", "combine");
    subcommand_only_for(line, "new", "combine|rotate");
    subcommand_only_for(line, "until", "rotate");
    if (input->until != NULL && option_word("accept|use|drop", input->until) < 0) {
        subcommand_refuse(
            line, "--until: '%.80s' is not valid; write accept, use or drop", input->until);
    }
}

static int act(const struct command_line *line, struct secrets *secrets)
{
    struct secret_input *input = line->values;
    const char *path = line->words[1];
    /* NOLINTNEXTLINE(clang-analyzer-optin.core.EnumCastOutOfRange): the parser takes only the listed actions */
    switch ((enum action)line->action) {
    case NEW:
        secret_draw(&secrets->used);
        return save_file(path, secrets, false);
    case SHOW:
        return read_file(path, secrets) ? print_file(path, secrets) : CLI_FAILED;
    case COMBINE:
        return combine(input, path, secrets);
    case STATUS:
        return operator_show(&input->node, "/admin/secret", print_members);
    case ROTATE:
        return rotate(input, path != NULL ? path : input->fresh, secrets);
    }
    return CLI_USAGE;
}

static int run_secret(const struct command_line *line)
{
    check_line(line);
    struct secrets *secrets = secrets_new();
    if (secrets == NULL) return cli_error(CLI_FAILED, "out of memory");
    int code = act(line, secrets);
    secrets_free(secrets);
    return code;
}

#define FIELD(member) OPTION_FIELD(struct secret_input, member)

static const struct option_spec options[] = {NODE_OPTIONS,
    {"until", "STEP", OPTION_TEXT, FIELD(until), "",
        "rotate: stop after this step: accept, use or drop"},
    {"use", "FILE", OPTION_TEXT, FIELD(use), "", "combine: the secret to use"},
    {"new", "FILE", OPTION_TEXT, FIELD(fresh), "",
        "combine, rotate: the secret that will be used next"},
    {"old", "FILE", OPTION_TEXT, FIELD(old), "", "combine: the secret that was used before"}, {0}};

const struct subcommand cli_secret = {"secret",
    "make the secret that the nodes share, or change it while they run", run_secret, options,
    sizeof(struct secret_input),
    "rotate [FILE]\nstatus\nnew FILE\nshow FILE\ncombine FILE --use FILE [--new FILE | --old FILE]",
    1, 2, .actions = "new|show|combine|status|rotate",
    .missing = "write secret rotate, status, new FILE, show FILE or combine FILE",
    .doc = "Makes the secret that the nodes of a cluster share, or changes it while they serve "
           "clients. Only fingerprints are shown, never secrets.\v"
           "rotate changes the secret of all members, through any one of them: `duramen secret "
           "rotate --node HOST:PORT`. All accept the new secret, then use it, then drop the old "
           "one, and each writes that into its cluster-secret-file. The new secret is random, or "
           "that of FILE, which is sent to the node. While a member is down, no step is taken. "
           "After an interruption, run it again.\n\n"
           "status shows what each member uses and accepts. new makes a file with a random secret. "
           "show prints the fingerprints in a file.\n\n"
           "combine is for files that the nodes cannot write. It writes FILE from files with one "
           "secret each. Take three steps, each on all nodes, with `duramen config reload`, SIGHUP "
           "or a restart after it: --use OLD --new NEW; then --use NEW --old OLD; then --use NEW."};
