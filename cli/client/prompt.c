#define _GNU_SOURCE
#include <ctype.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/input.h"
#include "base/suggest.h"
#include "base/text.h"
#include "cli/client/prompt_editor.h"
#include "cli/client/prompt_help.h"
#include "cli/client/prompt_session.h"
#include "exec/call/redact.h"
#include "resp/resp.h"
#include "server/server.h"

/* duramen cli: commands from the command line, from a pipe, or from a person. */

enum { LINE_SIZE_MAX = 128 << 20 };

struct prompt_flags {
    struct operator_input input;
    bool raw, no_raw, hex;
    const char *history, *eval;
};

struct prompt {
    struct prompt_session session;
    struct catalog catalog;
    struct resp_parser parser;
    struct buffer line; /* what the parser reads */
    struct editor *editor; /* NULL: there is no person */
    bool left; /* by quit */
};

static volatile sig_atomic_t interrupted;

static void on_interrupt(int number)
{
    (void)number;
    interrupted = 1;
    client_stop_waiting();
}

/* Asks the node when it is first needed, unless the question would be queued. */
static const struct catalog *catalog_of(struct prompt *prompt)
{
    struct prompt_session *session = &prompt->session;
    if (prompt->catalog.entries.count == 0)
        catalog_fill(&prompt->catalog, prompt_session_docs(session));
    return &prompt->catalog;
}

static void complete(void *ctx, struct bytes before, struct bytes word, struct buffer *out)
{
    catalog_complete(catalog_of(ctx), before, word, out);
}

static enum session_result help(struct prompt *prompt, const struct bytes *words, size_t count)
{
    struct buffer text = {0}, reply = {0};
    enum session_result result;
    if (catalog_help(catalog_of(prompt), words, count, &text)) {
        resp_verbatim(&reply, 3, buffer_view(&text));
        result = prompt_session_show(&prompt->session, buffer_view(&reply));
    } else {
        result = prompt_session_fail(
            &prompt->session, "", "there is no such command or group; `help` lists the groups");
    }
    buffer_deinit(&text);
    buffer_deinit(&reply);
    return result;
}

static enum session_result run_words(struct prompt *prompt, const struct bytes *words, size_t count)
{
    if (count == 0) return SESSION_DONE;
    if (bytes_is_word(words[0], "help") || bytes_is_word(words[0], "?"))
        return help(prompt, words + 1, count - 1);
    if (bytes_is_word(words[0], "quit") || bytes_is_word(words[0], "exit")) {
        prompt->left = true;
        return SESSION_DONE;
    }
    if (prompt->editor != NULL && count == 1 && bytes_is_word(words[0], "clear")) {
        fputs("\033[H\033[2J", stderr);
        return SESSION_DONE;
    }
    return prompt_session_run(&prompt->session, words, count);
}

/* Cuts a line into prompt->parser's words, as a node cuts an inline command. NULL, or what is wrong. */
static const char *split(struct prompt *prompt, struct bytes line)
{
    static const struct resp_limits limits = {.arguments_max = RESP_ARGUMENTS_MAX,
        .bulk_max = LINE_SIZE_MAX,
        .inline_max = LINE_SIZE_MAX + 2,
        .command_max = LINE_SIZE_MAX};
    const struct bytes *words;
    const char *error = "";
    uint32_t count;
    size_t consumed;
    if (line.size > LINE_SIZE_MAX) return "the line is longer than 128 MiB";
    if (line.size > 0 && memchr(line.at, '\0', line.size) != NULL)
        return "the line has a NUL byte; write it as \\x00 within double quotes";
    resp_parser_deinit(&prompt->parser);
    resp_parser_init(&prompt->parser);
    buffer_reset(&prompt->line, 0);
    /* behind the space no line is taken for RESP */
    if (buffer_printf(&prompt->line, " %.*s\n", (int)line.size,
            line.size > 0 ? (const char *)line.at : "") != OK)
        return err_text(ERR_NOMEM);
    if (resp_parse(&prompt->parser, &limits, buffer_view(&prompt->line), &consumed, &count, &words,
            &error) != RESP_ERROR)
        return NULL;
    return strstr(error, "quotes") != NULL
        ? "a quote is not closed, or no space follows it; write \\\" or \\' for one within quotes"
        : error;
}

/* What may have a password is not remembered at all. What is no command may be one, or a mistyped AUTH. */
static void remember(struct prompt *prompt, struct bytes line, bool whole)
{
    const struct bytes *words = prompt->parser.argv;
    uint32_t count = whole ? prompt->parser.argc : 0;
    if (whole && count == 0) return;
    const struct command *command = whole ? prompt_command(words, count) : NULL;
    for (uint32_t i = 0; command != NULL && i < count; i++) {
        if (redact_is_secret(command->name, words, i, false)) return;
    }
    bool known = command != NULL ? command->run != NULL || count == 1
                                 : whole && bytes_is_word(words[0], "help");
    editor_remember(prompt->editor, line, known);
}

static enum session_result run_line(struct prompt *prompt, struct bytes line)
{
    /* also a byte-order mark, which is at the start of any line where files were joined */
    for (size_t size; (size = text_blank(line)) > 0;)
        line = bytes_skip(line, size);
    const char *wrong = split(prompt, line);
    if (prompt->editor != NULL) remember(prompt, line, wrong == NULL);
    if (wrong != NULL) return prompt_session_refuse(&prompt->session, wrong);
    return run_words(prompt, prompt->parser.argv, prompt->parser.argc);
}

/* ---- a person ---- */

static void describe(const struct prompt_session *session, char *text, size_t size)
{
    const char *bucket = session->standing.bucket;
    bool named = bucket[0] != '\0' && strcmp(bucket, "0") != 0;
    snprintf(text, size, "%s%s%.64s%s%s> ",
        session->resp.open ? session->resp.node : "not connected", named ? "[" : "",
        named ? bucket : "", named ? "]" : "",
        !session->in_multi  ? ""
            : session->lost ? "(TX lost)"
                            : "(TX)");
}

static int converse(struct prompt *prompt, const char *history)
{
    char path[PATH_MAX], text[256];
    const char *home = secure_getenv("HOME");
    if (history == NULL && home != NULL && home[0] != '\0') {
        snprintf(path, sizeof path, "%s/.duramen_history", home);
        history = path;
    }
    prompt->editor = editor_open(
        history != NULL && strcmp(history, "off") == 0 ? NULL : history, complete, prompt);
    if (prompt->editor == NULL) return cli_error(CLI_FAILED, "the terminal cannot be used: %m");
    for (struct bytes line; !prompt->left && !ferror(stdout);) {
        describe(&prompt->session, text, sizeof text);
        interrupted = 0;
        if (!editor_read(prompt->editor, text, &line)) break;
        (void)run_line(prompt, line); /* it has been seen */
    }
    editor_close(prompt->editor);
    return CLI_DONE;
}

/* ---- a pipe ---- */

/* Of a line that is too long, a byte more than is allowed. False: there is no further one. */
static bool read_line(struct buffer *line)
{
    int byte;
    buffer_reset(line, 1 << 16);
    while ((byte = getc_unlocked(stdin)) != EOF && byte != '\n') {
        uint8_t one = (uint8_t)byte;
        if (line->size <= LINE_SIZE_MAX && buffer_append(line, &one, 1) != OK) return false;
    }
    return byte != EOF || (line->size > 0 && !ferror(stdin));
}

/* Whether the line is, or looks like a misspelling of, a command that decides where, as whom or under which condition
 * the following lines run. The line may be one that cannot be split into words. */
static bool sets_context(const struct prompt_session *session, struct bytes line)
{
    static const char *const names[] = {"select", "auth", "hello", "reset", "multi", "watch"};
    char word[SUGGEST_WORD_MAX] = "";
    size_t i = 0;
    while (i < line.size && line.at[i] != '#' && !isalnum(line.at[i]))
        i++;
    for (size_t size = 0; i < line.size && isalpha(line.at[i]) && size + 1 < sizeof word; i++)
        word[size++] = (char)tolower(line.at[i]);
    /* the commands of a lost transaction are refused up to its end */
    if (session->lost && session->in_multi && strcmp(word, "multi") == 0) return false;
    struct suggest suggest;
    suggest_begin(&suggest, word);
    for (size_t j = 0; j < sizeof names / sizeof *names; j++)
        suggest_offer(&suggest, names[j]);
    return suggest_best(&suggest) != NULL &&
        (suggest.distance == 0 || command_find(bytes_of_text(word)) == NULL);
}

static int run_lines(struct prompt *prompt)
{
    struct prompt_session *session = &prompt->session;
    struct buffer line = {0};
    char first[sizeof session->error + 32] = "";
    size_t number = 0, failures = 0;
    enum session_result result = SESSION_DONE;
    while (result < SESSION_DERAILED && !prompt->left && !interrupted && read_line(&line)) {
        struct bytes text;
        const char *wrong = number == 0 ? text_open(buffer_view(&line), &text) : NULL;
        if (wrong != NULL) {
            cli_complain("standard input %s", wrong);
            buffer_deinit(&line);
            return CLI_FAILED;
        }
        result = run_line(prompt, buffer_view(&line));
        if (result == SESSION_FAILED && sets_context(session, buffer_view(&line)))
            result = SESSION_DERAILED;
        number++;
        if (result != SESSION_DONE && failures++ == 0)
            snprintf(first, sizeof first, "line %zu: %s", number, session->error);
    }
    bool unread = line.failed || (ferror(stdin) && !interrupted);
    buffer_deinit(&line);
    if (result == SESSION_OVER) {
        cli_fail(session->code, "stopped at line %zu: %s", number, session->error);
    } else if (result == SESSION_DERAILED) {
        cli_fail(session->code, "stopped at line %zu, because the lines after it depend on it: %s",
            number, session->error);
    } else if (unread) {
        cli_complain("standard input cannot be read after line %zu: %m", number);
    } else if (failures > 0) {
        cli_complain(
            failures == 1 ? "%zu command failed, in %s" : "%zu commands failed, the first in %s",
            failures, first);
    } else if (session->in_multi) {
        cli_complain("the input ends inside MULTI, so nothing of the transaction was applied; end "
                     "it with EXEC");
    } else if (interrupted && !session->streamed) {
        cli_complain("interrupted after line %zu", number);
    } else {
        return CLI_DONE;
    }
    return CLI_FAILED;
}

/* ---- one command ---- */

/* Reads the file of --eval into `file`, and returns its text. Ends the process if it cannot. */
static struct bytes read_script(const struct command_line *line, struct buffer *file)
{
    const char *path = ((const struct prompt_flags *)line->values)->eval;
    struct input script;
    enum err err = strcmp(path, "-") == 0
        ? input_read_fd(STDIN_FILENO, VALUE_SIZE_MAX, INPUT_TEXT, &script)
        : input_read(path, VALUE_SIZE_MAX, INPUT_TEXT, &script);
    *file = script.content;
    if (err != OK) subcommand_refuse(line, "--eval: %s %s", path, script.why);
    return buffer_view(file);
}

/* With a script, the words are its keys, a comma, and its arguments. */
static int run_one(
    struct prompt *prompt, const struct command_line *line, const struct bytes *script)
{
    enum { EVAL_WORDS = 3 };
    struct bytes *words = calloc(EVAL_WORDS + line->word_count, sizeof *words);
    if (words == NULL) return CLI_FAILED;
    size_t count = script != NULL ? EVAL_WORDS : 0, keys = 0;
    char key_count[24];
    while (keys < line->word_count && strcmp(line->words[keys], ",") != 0)
        keys++;
    for (size_t i = 0; i < line->word_count; i++) {
        if (script == NULL || i != keys) words[count++] = bytes_of_text(line->words[i]);
    }
    if (script != NULL) {
        snprintf(key_count, sizeof key_count, "%zu", keys);
        words[0] = bytes_of_text("EVAL");
        words[1] = *script;
        words[2] = bytes_of_text(key_count);
    }
    enum session_result result = run_words(prompt, words, count);
    free(words);
    if (result != SESSION_DONE) cli_fail(prompt->session.code, "%s", prompt->session.error);
    return result == SESSION_DONE ? CLI_DONE : CLI_FAILED;
}

static enum show_style style_of(const struct command_line *line)
{
    const struct prompt_flags *flags = line->values;
    if (flags->raw + flags->no_raw + flags->hex + output_json() > 1)
        subcommand_refuse(line, "give only one of --raw, --no-raw, --hex and --json");
    if (output_json()) return SHOW_JSON;
    if (flags->hex) return SHOW_HEX;
    return flags->no_raw || (!flags->raw && isatty(STDOUT_FILENO)) ? SHOW_TYPED : SHOW_RAW;
}

static bool runs_while_busy(const struct command_line *line)
{
    size_t count = line->word_count > 1 ? 2 : 1;
    struct bytes words[] = {bytes_of_text(line->words[0]), bytes_of_text(line->words[count - 1])};
    const struct command *command = prompt_command(words, count);
    return command != NULL && command->allow_busy;
}

static int run_cli(const struct command_line *line)
{
    struct prompt_flags *flags = line->values;
    bool evals = subcommand_given(line, "eval"), one = evals || line->word_count > 0;
    struct buffer file = {0};
    struct bytes script = evals ? read_script(line, &file) : (struct bytes){0};
    struct prompt prompt = {.session = {.input = &flags->input,
                                .interrupted = &interrupted,
                                .style = style_of(line),
                                .interactive = !one && isatty(STDIN_FILENO),
                                .quiet_errors = one}};
    struct prompt_session *session = &prompt.session;
    server_know_commands();
    resp_parser_init(&prompt.parser);
    if (one) output_begin_stream();
    if (one && !evals && runs_while_busy(line)) {
        flags->input.bucket = NULL; /* SELECT would get -BUSY */
        client_stop_waiting();
    }
    int code = CLI_FAILED;
    /* help needs no node */
    if (prompt_session_open(session) ||
        (one && !evals && bytes_is_word(bytes_of_text(line->words[0]), "help"))) {
        sigaction(SIGINT, &(struct sigaction){.sa_handler = on_interrupt}, NULL);
        code = one                 ? run_one(&prompt, line, evals ? &script : NULL)
            : session->interactive ? converse(&prompt, flags->history)
                                   : run_lines(&prompt);
    } else {
        cli_fail(session->code, "%s", session->error);
    }
    prompt_session_close(session);
    catalog_deinit(&prompt.catalog);
    resp_parser_deinit(&prompt.parser);
    buffer_deinit(&prompt.line);
    buffer_deinit(&file);
    return code;
}

#define FLAG(member) OPTION_FIELD(struct prompt_flags, member)

static const struct option_spec options[] = {CLIENT_OPTIONS,
    {"raw", NULL, OPTION_SWITCH, FLAG(raw), "",
        "a line for each value, with its bytes as they are; the default unless the output is a "
        "terminal"},
    {"no-raw", NULL, OPTION_SWITCH, FLAG(no_raw), "",
        "types, quotes and escapes as on a terminal, wherever the output goes"},
    {"hex", NULL, OPTION_SWITCH, FLAG(hex), "", "as --raw, with strings in hexadecimal"},
    {"eval", "FILE", OPTION_PATH, FLAG(eval), "",
        "run the Lua script in this file, or - for standard input; the words are its keys, a "
        "comma, and its arguments"},
    {"history", "FILE", OPTION_PATH, FLAG(history), "",
        "where the prompt keeps its history, or off; also DURAMEN_HISTORY (default "
        "~/.duramen_history)",
        .variable = "DURAMEN_HISTORY"},
    {0}};

static const char *const habits[][2] = {{"n", "choose the bucket with -b"},
    {"x", "write `duramen set KEY < FILE`"}, {"scan", "write `duramen scan PREFIX`"},
    {"pipe", "leave it out, and give a command a line on standard input"}, {NULL}};

const struct subcommand cli_prompt = {"cli",
    "give any command: at a prompt, from a pipe, or just one", run_cli, options,
    sizeof(struct prompt_flags), "\nCOMMAND [ARGUMENT...]\n--eval FILE [KEY...] [, ARGUMENT...]", 0,
    SIZE_MAX, .dashed_words = true, .habits = habits,
    .doc = "Sends commands as redis-cli does. On a terminal it shows a prompt with history, Tab "
           "completion and `help`. "
           "From a pipe it reads a command a line, and the exit code is 1 if one has failed. "
           "It stops at a failed SELECT, AUTH, HELLO, RESET, MULTI or WATCH.\v"
           "If the connection is lost, the next node of --node takes over. A write whose outcome "
           "is not known is never sent again.\n\n"
           "Examples:\n"
           "  duramen cli\n"
           "  duramen cli HSET user:1 name Ada\n"
           "  duramen cli --json HGETALL user:1\n"
           "  duramen cli --eval limit.lua user:1 , 100 60\n"
           "  duramen cli --node 7379,7389,7399 < commands.txt"};
