#define _GNU_SOURCE
#include <unistd.h>

#include "base/codec.h"
#include "base/text.h"
#include "cli/common/result.h"
#include "cli/migration/follower.h"
#include "commands/families.h"

/* duramen follow: its flags, and the requests of --promote and --cancel to a running follower. */

enum { POLL_US = 10000, REPEAT_MS = 300, SILENT_S = 5 };

struct follow_input {
    struct operator_input operator;
    struct remote_access source;
    bool promote, pause, force, cancel, restart, skip, drop_functions, carry_settings;
};

static bool is_following(const struct migration *state)
{
    return state->phase == MIGRATION_COPYING || state->phase == MIGRATION_FOLLOWING;
}

/* Repeats the request until the follower has answered it, or has ended, or is taken for dead. */
static bool await_follower(struct target *target, int kind, uint64_t id)
{
    const struct migration *state = &target->state;
    char request[sizeof target->request];
    double heard_s = client_running_s(), sent_s = 0;
    snprintf(request, sizeof request, "%c%s", kind, figure_of(id).text);
    if (state->running && state->phase == MIGRATION_COPYING && kind != REQUEST_EXIT)
        fputs("waiting for the full copy\n", stderr);
    while (state->running && is_following(state) && state->answered != id &&
        client_running_s() - heard_s < SILENT_S && !migration_interrupted) {
        uint64_t stamp = state->stamp;
        bool is_due = cli_now_s() - sent_s > REPEAT_MS / 1000.0;
        if (is_due) sent_s = cli_now_s();
        if (is_due && !target_ask(target, "MIGRATION REQUEST", request)) return false;
        usleep(POLL_US);
        if (!target_read(target, true)) return false;
        if (state->stamp != stamp) heard_s = client_running_s();
    }
    return (sent_s == 0 || target_ask(target, "MIGRATION REQUEST", "")) && !migration_interrupted;
}

static int print_answer(struct target *target, const struct follow_input *input)
{
    struct bytes settings = target->state.answer, answer;
    struct buffer text = {0};
    (void)text_cut(&settings, '\0', &answer);
    if (target->state.phase != MIGRATION_NONE)
        return cli_error(CLI_FAILED, "%.*s", (int)answer.size, answer.at);
    json_t *result = json_object();
    codec_put_bytes(&text, answer);
    settings_compare(target, settings, input->carry_settings, &text, result);
    codec_put_u8(&text, 0);
    const char *done =
        text.failed ? "promoted; the details are lost: out of memory" : (char *)text.at;
    json_object_set_new(result, "done", result_text(done));
    if (!output_json()) puts(done);
    int code = output_json() ? result_print(json_incref(result)) : CLI_DONE;
    json_decref(result);
    buffer_deinit(&text);
    return code;
}

static int end_following(struct follower *follower, const struct follow_input *input)
{
    struct target *target = &follower->target;
    const struct migration *state = &target->state;
    int kind = input->force || input->cancel ? REQUEST_EXIT
        : input->pause                       ? REQUEST_PAUSE_AND_SWITCH
                                             : REQUEST_SWITCH;
    uint64_t id = ++target->next_stamp;
    if (input->force && state->phase == MIGRATION_COPYING) kind = 0;
    if (kind != 0 && !await_follower(target, kind, id)) return CLI_FAILED;
    if (state->answered == id) return print_answer(target, input);
    if (input->cancel ? state->phase == MIGRATION_NONE : !is_following(state)) {
        return cli_error(CLI_FAILED,
            "the cluster follows no source; `duramen follow redis://HOST:PORT` begins that");
    }
    if (input->cancel) {
        bool keeps_keys =
            state->phase == MIGRATION_IMPORTING && bucket_set_is_empty(&state->locked);
        return target_clear(target) && target_finish(target)
            ? result_done("cancelled: %s",
                  keeps_keys ? "the keys that the import has loaded stay"
                             : "the locked buckets are empty and open")
            : CLI_FAILED;
    }
    if (state->phase == MIGRATION_COPYING) {
        return cli_error(CLI_FAILED,
            "the copy of %.*s is not complete; let `duramen follow` finish it, or drop it with "
            "--cancel",
            (int)state->source.size, state->source.at);
    }
    if (input->force) {
        if (state->lag_bytes > 0) {
            fprintf(stderr, "note: the follower had not applied %s of what the source had sent\n",
                cli_bytes((double)state->lag_bytes).text);
        }
        return target_finish(target)
            ? result_done("promoted without a comparison: the buckets are open for writes")
            : CLI_FAILED;
    }
    /* no follower runs, so this process is one until it has the answer */
    follower->own_request = kind;
    if (follower->server.url[0] == '\0' && !source_parse(&follower->server, state->source))
        return cli_error(CLI_FAILED, "the source is not known; give its URL");
    return follower_run(follower) && state->answer.size > 0 ? print_answer(target, input)
                                                            : CLI_FAILED;
}

static int follow(struct follower *follower, const struct follow_input *input)
{
    follower->restarts = input->restart;
    follower->drops_functions = input->drop_functions;
    if (!follower_run(follower)) return follower->loader.is_damaged ? CLI_DAMAGED : CLI_FAILED;
    if (follower->target.state.phase == MIGRATION_NONE)
        return result_done("promoted: the buckets are open for writes");
    return result_done("stopped%s",
        follower->has_yielded ? " by --force or --cancel"
                              : "; the buckets stay locked, and the same command resumes");
}

static int run_follow(const struct command_line *line)
{
    struct follow_input *input = line->values;
    struct follower follower = {.loader.skips = input->skip, .server.login.access = input->source};
    bool ends = input->promote || input->cancel;
    if (input->promote + input->cancel + input->restart > 1 ||
        input->pause + input->force > input->promote) {
        subcommand_refuse(line,
            "give only one of --promote, --cancel and --restart; only --promote takes --pause or "
            "--force");
    }
    if (input->carry_settings && (!input->promote || input->force))
        subcommand_refuse(line, "--carry-settings needs --promote, without --force");
    if (line->word_count == 0 ? !ends
                              : !source_parse(&follower.server, bytes_of_text(line->words[0]))) {
        subcommand_refuse(
            line, "name the source as redis[s]://[USER:PASSWORD@]HOST:PORT, without a database");
    }
    char *at = line->word_count > 0 ? strrchr(line->words[0], '@') : NULL;
    for (char *secret = at != NULL ? strchr(line->words[0], '/') + 2 : NULL; secret != at; secret++)
        *secret = '*'; /* for ps */
    commands_register();
    int code = target_open(&follower.target, &input->operator)
        ? (ends ? end_following : follow)(&follower, input)
        : CLI_FAILED;
    if (code == CLI_FAILED && migration_interrupted)
        cli_complain("interrupted; `duramen status` shows whether the buckets still follow");
    target_close(&follower.target);
    buffer_deinit(&follower.answer);
    return code;
}

#define FIELD(member) OPTION_FIELD(struct follow_input, member)

static const struct option_spec options[] = {NODE_OPTIONS,
    {"promote", NULL, OPTION_SWITCH, FIELD(promote), "",
        "catch up, compare both sides, copy the users, and open the buckets for writes"},
    {"pause", NULL, OPTION_SWITCH, FIELD(pause), "",
        "with --promote: pause writes at the source, and leave them paused"},
    {"carry-settings", NULL, OPTION_SWITCH, FIELD(carry_settings), "",
        "with --promote: apply the settings of the source that differ, such as maxmemory"},
    {"force", NULL, OPTION_SWITCH, FIELD(force), "",
        "with --promote: open the buckets as they are, without asking the source"},
    {"cancel", NULL, OPTION_SWITCH, FIELD(cancel), "",
        "stop following, and empty and open the locked buckets"},
    {"restart", NULL, OPTION_SWITCH, FIELD(restart), "",
        "take a new full copy instead of resuming"},
    {"skip-unsupported", NULL, OPTION_SWITCH, FIELD(skip), "",
        "leave out the keys that do not fit, and name them"},
    {"drop-functions", NULL, OPTION_SWITCH, FIELD(drop_functions), "",
        "let a full copy remove the cluster's libraries that the source lacks"},
    {"source-ca", "FILE", OPTION_PATH, FIELD(source.ca), "",
        "TLS to the source, trusting these CAs in place of the system's"},
    {"source-cert", "FILE", OPTION_PATH, FIELD(source.cert), "",
        "TLS to the source, with this client certificate"},
    {"source-key", "FILE", OPTION_PATH, FIELD(source.key), "", "the key of that certificate"}, {0}};

const struct subcommand cli_follow = {"follow",
    "copy a running Redis or Valkey, and keep up with it", run_follow, options,
    sizeof(struct follow_input),
    "redis[s]://[USER:PASSWORD@]HOST:PORT\n--promote [--pause|--force] [URL]\n--cancel", 0, 1,
    .doc =
        "Copies a running Redis, Valkey or Redis Cluster as a replica does, and follows it until "
        "SIGINT or SIGTERM; the same command resumes. Clients can read the buckets meanwhile. The "
        "password may also be in DURAMEN_SOURCE_PASSWORD."
        "\vExamples:\n  duramen follow redis://old-host:6379\n  duramen follow --promote --pause"};
