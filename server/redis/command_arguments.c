#include "server/redis/command_arguments.h"

#include <ctype.h>

#include "base/option.h"
#include "base/text.h"
#include "server/redis/command.h"

/* A row's syntax as the tree that Redis has in COMMAND DOCS. redis-cli makes its hints from that tree, and generators
 * of clients make parameters from it. So an option and its value are one argument with a `token`, and the names of
 * siblings are distinct identifiers. */

enum { NAME_SIZE = 64, NAME_PARTS = 3, SIBLINGS_MAX = 32 };

/* The name of a value gives its type. Any other value is a string. */
static const char *const value_types[][2] = {
    {"key", "key|other-key|source|target"},
    {"integer",
        "amount|bit|bits|capacity|client-id|count|cursor|dialect|dimensions|epoch|expansion|"
        "expires-ms|first|idle-ms|index|key-count|last|length|local|ms|number|offset|port|protocol|"
        "quorum|rank|replicas|seconds|sequence|slop|slot|start|stop|ttl-ms"},
    {"double",
        "duration|epsilon|error-rate|height|increment|latitude|longitude|radius|score|timeout|"
        "weight|width"},
    {"unix-time", "time|time-ms"},
    {"pattern", "pattern"},
};

struct argument {
    struct bytes token; /* the word before it; may be empty */
    struct bytes body; /* a word, a choice or a sequence, without the brackets around it */
    bool is_optional, is_multiple, repeats_token;
};

struct argument_writer {
    struct call *call;
    uint32_t specs;
    uint32_t next_spec; /* of the next key */
};

/* ---- parsing ---- */

/* Takes the text up to the first `separator` that is outside of brackets and parentheses. */
static struct bytes take_part(struct bytes *syntax, char separator)
{
    size_t size = 0;
    for (int depth = 0; size < syntax->size && (depth > 0 || (char)syntax->at[size] != separator);
        size++) {
        depth += syntax->at[size] == '[' || syntax->at[size] == '(';
        depth -= syntax->at[size] == ']' || syntax->at[size] == ')';
    }
    struct bytes part = bytes_of(syntax->at, size);
    *syntax = bytes_skip(*syntax, size + (size < syntax->size));
    return part;
}

/* Returns '|' for a choice, ' ' for a sequence, and 0 for a single part. */
static char separator_of(struct bytes syntax)
{
    struct bytes choice = syntax, sequence = syntax;
    if (take_part(&choice, '|').size < syntax.size) return '|';
    return take_part(&sequence, ' ').size < syntax.size ? ' ' : '\0';
}

static bool begins_value(struct bytes syntax)
{
    return syntax.size > 0 && (islower(syntax.at[0]) || syntax.at[0] == '(');
}

/* Returns whether a sequence begins with a token and its value, as "EX seconds" does. */
static bool begins_option(struct bytes syntax)
{
    if (!isupper(syntax.at[0])) return false;
    (void)take_part(&syntax, ' ');
    return begins_value(syntax);
}

/* Takes the next alternative of a choice, or the next part of a sequence. A token stays with its value. */
static struct bytes take_argument(struct bytes *syntax, char separator)
{
    const uint8_t *start = syntax->at;
    if (separator == ' ' && begins_option(*syntax)) (void)take_part(syntax, ' ');
    struct bytes last = take_part(syntax, separator);
    return bytes_of(start, (size_t)(last.at - start) + last.size);
}

/* Turns the brackets and dots around a single part into flags. */
static void unwrap(struct argument *argument)
{
    struct bytes *body = &argument->body;
    if (separator_of(*body) != '\0') return;
    if (body->at[body->size - 1] == '.') {
        argument->is_multiple = true;
        body->size -= strlen("...");
    }
    argument->is_optional |= body->at[0] == '[';
    if (body->at[0] == '[' || body->at[0] == '(') *body = bytes_of(body->at + 1, body->size - 2);
}

static struct argument argument_of(struct bytes syntax)
{
    struct argument argument = {.body = syntax};
    unwrap(&argument);
    if (separator_of(argument.body) == ' ' && begins_option(argument.body)) {
        argument.token = take_part(&argument.body, ' ');
        argument.repeats_token = argument.is_multiple;
        unwrap(&argument);
    }
    return argument;
}

/* ---- names and types ---- */

/* Appends the first word of the syntax in lower case. */
static void append_word(char name[NAME_SIZE], struct bytes syntax)
{
    static const char symbols[] = "*$=~";
    static const char *const symbol_names[] = {"asterisk", "dollar", "equal", "tilde"};
    while (syntax.at[0] == '[' || syntax.at[0] == '(')
        syntax = bytes_skip(syntax, 1);
    const char *symbol = strchr(symbols, syntax.at[0]);
    if (symbol != NULL) syntax = bytes_of_text(symbol_names[symbol - symbols]);
    size_t size = strlen(name);
    if (size > 0) name[size++] = '-';
    for (size_t i = 0; i < syntax.size; i++) {
        bool joins = !isalnum(syntax.at[i]);
        if (joins && (strchr("-_.", syntax.at[i]) == NULL || syntax.at[i + 1] == '.')) break;
        ASSERT(size + 2 < NAME_SIZE);
        name[size++] = (char)(joins ? '-' : tolower(syntax.at[i]));
    }
    name[size] = '\0';
}

/* A value has its own name, and a group that of its token or of its first parts. If an earlier sibling has that name,
 * the token comes before it, or a number after it. */
static void name_argument(const struct argument *argument, char names[][NAME_SIZE], uint32_t index)
{
    char *name = names[index], separator = separator_of(argument->body);
    struct bytes rest =
        separator != '\0' && argument->token.size > 0 ? argument->token : argument->body;
    name[0] = '\0';
    for (int i = 0; i < NAME_PARTS && rest.size > 0; i++)
        append_word(name, take_part(&rest, separator));
    for (uint32_t i = 0; i < index; i++) {
        if (strcmp(names[i], name) != 0) continue;
        if (argument->token.size > 0) {
            name[0] = '\0';
            append_word(name, argument->token);
            append_word(name, argument->body);
        } else {
            text_append(name, NAME_SIZE, "-%u", index + 1);
        }
    }
}

static const char *type_of_value(const struct argument_writer *writer, struct bytes word)
{
    char name[NAME_SIZE];
    text_copy(name, sizeof name, word);
    /* Clients expect a key spec for each key. */
    for (size_t i = writer->specs == 0; i < sizeof value_types / sizeof *value_types; i++) {
        if (option_word(value_types[i][1], name) >= 0) return value_types[i][0];
    }
    return "string";
}

/* ---- the reply ---- */

static void reply_arguments(struct argument_writer *writer, struct bytes syntax, char separator);

static void reply_argument(
    struct argument_writer *writer, struct argument argument, const char *name)
{
    struct call *call = writer->call;
    char separator = separator_of(argument.body);
    const char *type = separator == '|' ? "oneof" : "block";
    if (separator == '\0' && begins_value(argument.body)) {
        type = type_of_value(writer, argument.body);
    } else if (separator == '\0') {
        type = "pure-token";
        argument.token = argument.body;
    }
    bool is_key = strcmp(type, "key") == 0;
    uint64_t flags = (uint64_t)argument.is_optional + argument.is_multiple + argument.repeats_token;
    answer_map(&call->answer, 3U + is_key + (argument.token.size > 0) + (flags > 0));
    reply_text_field(call, "name", name);
    reply_text_field(call, "type", type);
    if (separator == '\0') reply_bytes_field(call, "display_text", argument.body);
    if (is_key) {
        reply_integer_field(call, "key_spec_index", writer->next_spec);
        writer->next_spec += writer->next_spec + 1 < writer->specs;
    }
    if (argument.token.size > 0) reply_bytes_field(call, "token", argument.token);
    if (flags > 0) {
        answer_text(&call->answer, "flags");
        answer_set(&call->answer, flags);
        if (argument.is_optional) answer_status(&call->answer, "optional");
        if (argument.is_multiple) answer_status(&call->answer, "multiple");
        if (argument.repeats_token) answer_status(&call->answer, "multiple_token");
    }
    if (separator != '\0') reply_arguments(writer, argument.body, separator);
}

static void reply_arguments(struct argument_writer *writer, struct bytes syntax, char separator)
{
    char names[SIBLINGS_MAX][NAME_SIZE];
    struct argument arguments[SIBLINGS_MAX];
    uint32_t count = 0;
    for (; syntax.size > 0; count++) {
        ASSERT(count < SIBLINGS_MAX);
        arguments[count] = argument_of(take_argument(&syntax, separator));
        name_argument(&arguments[count], names, count);
    }
    answer_text(&writer->call->answer, "arguments");
    answer_array(&writer->call->answer, count);
    for (uint32_t i = 0; i < count; i++)
        reply_argument(writer, arguments[i], names[i]);
}

void reply_command_arguments(struct call *call, const char *syntax, uint32_t specs)
{
    struct argument_writer writer = {.call = call, .specs = specs};
    struct bytes all = bytes_of_text(syntax);
    /* A choice at the top level is a single argument. */
    reply_arguments(&writer, all, separator_of(all) == '|' ? '\0' : ' ');
}
