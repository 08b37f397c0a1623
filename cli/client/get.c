#include <stdio.h>
#include <unistd.h>

#include "base/text.h"
#include "cli/client/keys.h"
#include "resp/reply.h"
#include "server/http/json_answer.h"
#include "storage/effect.h"

/* `duramen get`. A collection is shown as the JSON that HTTP has for it. */

struct get {
    struct keys_job job;
    char type[16]; /* "": the key is absent */
    struct buffer value;
};

static enum client_outcome ask(struct keys_job *job, const char *command, const char *arguments)
{
    struct bytes words[8] = {bytes_of_text(command), buffer_view(&job->key)};
    struct bytes rest = bytes_of_text(arguments);
    size_t count = 2;
    while (count < sizeof words / sizeof *words && text_next_word(&rest, " ", &words[count]))
        count++;
    return client_resp_call(&job->resp, words, count);
}

static enum client_outcome read_collection(struct get *get)
{
    struct keys_job *job = &get->job;
    struct answer_piece piece;
    enum client_outcome outcome = client_resp_ask(&job->resp, "HELLO", "3", NULL);
    if (outcome == CLIENT_DONE) outcome = ask(job, "TYPE", "");
    if (outcome != CLIENT_DONE) return outcome;
    struct bytes rest = job->resp.reply;
    if (!keys_take(&rest, ANSWER_STATUS, &piece)) return keys_strange(job);
    if (bytes_is_word(piece.text, "none")) return CLIENT_DONE;
    uint8_t type = type_named(piece.text);
    if (!type_is_collection(type))
        return client_resp_fail(&job->resp, CLIENT_REFUSED, "has changed the key; ask again");
    outcome = ask(job, value_type_row(type)->read_command, value_type_row(type)->read_arguments);
    if (outcome != CLIENT_DONE) return outcome;
    rest = job->resp.reply;
    /* of the types with elements only a stream can be empty; any other has gone meanwhile */
    if (reply_take(&rest, &piece) && piece.type != ANSWER_BYTES && piece.number == 0 &&
        type != TYPE_STREAM)
        return CLIENT_DONE;
    if (json_answer_value(&get->value, job->resp.reply) != OK) return keys_strange(job);
    snprintf(get->type, sizeof get->type, "%s", type_name(type));
    return CLIENT_DONE;
}

static enum client_outcome over_resp(struct keys_job *job)
{
    struct get *get = (struct get *)job;
    struct answer_piece piece;
    buffer_reset(&get->value, 0);
    enum client_outcome outcome = ask(job, "GET", "");
    if (client_resp_said(&job->resp, "WRONGTYPE ")) return read_collection(get);
    struct bytes rest = job->resp.reply;
    if (outcome != CLIENT_DONE || keys_take(&rest, ANSWER_NOTHING, &piece)) return outcome;
    if (!keys_take(&rest, ANSWER_BYTES, &piece)) return keys_strange(job);
    key_text_put(&get->value, piece.text, FORM_BYTES);
    snprintf(get->type, sizeof get->type, "string");
    return CLIENT_DONE;
}

static enum client_outcome over_http(struct keys_job *job)
{
    struct get *get = (struct get *)job;
    struct client_request request = {0};
    enum client_outcome outcome = keys_http(job, &request, "/kv/", buffer_view(&job->key), "");
    buffer_deinit(&get->value);
    get->value = request.answer;
    if (outcome != CLIENT_DONE)
        return strcmp(request.code, "not_found") == 0 ? CLIENT_DONE : outcome;
    snprintf(get->type, sizeof get->type, "%s", request.type[0] != '\0' ? request.type : "string");
    return CLIENT_DONE;
}

static void show(struct get *get)
{
    struct keys_job *job = &get->job;
    struct buffer *out = &job->out;
    bool string = strcmp(get->type, "string") == 0;
    struct bytes value = buffer_view(&get->value);
    if (!string) value = text_without_end(value);
    if (get->value.failed) out->failed = true;
    if (output_json()) {
        struct json_writer json = json_begin_document(out);
        json_put_bytes(&json, "key", buffer_view(&job->key));
        keys_put_value(job, &json, bytes_of_text(get->type), value);
        if (!string) json_put_raw(&json, "value", value);
        json_end_document(&json);
        return;
    }
    enum key_form form = keys_form(job);
    if (form == FORM_FIELD) form = isatty(STDOUT_FILENO) ? FORM_LINES : FORM_BYTES;
    key_text_put(out, value, form);
    if (!job->input->raw) buffer_printf(out, "\n");
}

static int run_get(const struct command_line *line)
{
    struct get get = {.job = {.over_resp = over_resp, .over_http = over_http}};
    keys_begin(&get.job, line);
    enum client_outcome outcome = keys_try(&get.job);
    bool absent = outcome == CLIENT_DONE && get.type[0] == '\0';
    if (absent) cli_complain("there is no such key");
    if (outcome == CLIENT_DONE && !absent) show(&get);
    buffer_deinit(&get.value);
    int code = keys_end(&get.job, outcome);
    return absent ? CLI_ABSENT : code;
}

static const struct option_spec options[] = {CLIENT_OPTIONS,
    FORM_OPTIONS("print exactly the bytes, without a line end", "print the value in hex digits"),
    HEX_KEY_OPTION("KEY"), {0}};

static const char *const habits[][2] = {{"prefix", "write `duramen scan PREFIX --values`"},
    {"print-value-only", "leave it out, as only the value is printed"}, {NULL}};

const struct subcommand cli_get = {"get", "print the value of a key", run_get, KEYS(options), "KEY",
    1, 1, .missing = "which key? write: get KEY", .habits = habits,
    .doc = "Prints the value of a key, and a line end; any other type than a string as JSON.\v"
           "Exit code 5: there is no such key. On a terminal, a value that is not text is shown in "
           "quotes, with escapes. A key that begins with - must follow --.\n\n"
           "Examples:\n"
           "  duramen get greeting\n"
           "  duramen get -b photos cat --raw > cat.jpg"};
