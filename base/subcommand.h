#ifndef BASE_SUBCOMMAND_H
#define BASE_SUBCOMMAND_H

#include "base/option.h"
#include "base/output.h"

/* A subcommand of the program as data: its flags, its words and its help. Parsing, --help, suggestions for typos and
 * the shells' completions all read this one description. Every subcommand has --json (base/output.h), --help and
 * --usage; a row of its own that is called json replaces the built-in --json. */

enum { SUBCOMMAND_WRONG_USAGE = 2 }; /* the exit code */

enum { SUBCOMMAND_ROWS_MAX = 96 };

struct command_line {
    const struct subcommand *command;
    void *
        values; /* the struct that the rows describe: zeroed, then filled from flags and defaults */
    char **words; /* the arguments that are not flags; ends with NULL */
    size_t word_count;
    size_t quoted_count; /* how many of them come after -- */
    int action; /* index of the first word among the subcommand's actions */
    bool given[SUBCOMMAND_ROWS_MAX]; /* by row: its flag was there */
};

struct subcommand {
    const char *name, *summary;
    /* Returns the exit code. */
    int (*run)(const struct command_line *line);
    const struct option_spec *options; /* may be NULL */
    size_t values_size;
    const char *usage; /* the words, a line for each form */
    size_t words_least, words_most;
    const char *actions; /* what the first word may be, separated by '|'; NULL: anything */
    const char *missing; /* the error if words are missing, or the action is unknown */
    const char *doc; /* help text before the flags; the part after a \v follows them */
    /* After the first word, a single dash begins a flag only with one of the command's letters, so -inf is a word. */
    bool dashed_words;
    /* Flags (without dashes) and words that other programs take here, in lower case and separated by '|', and what to
     * do instead. Ends with NULL; may be NULL. */
    const char *const (*habits)[2];
    /* Receives every flag instead of its row, for values that also have other sources. It must apply the defaults. */
    void (*take)(const struct command_line *line, int index, char *text);
};

/* Parses the arguments and runs the subcommand; returns its exit code. Ends the process after --help and on wrong
 * usage. A negative number is a word, not a flag; the action `ls` is `list`. argv ends with NULL. */
int subcommand_run(const struct subcommand *command, int argc, char **argv);
bool subcommand_given(const struct command_line *line, const char *name);
/* Prints a usage error on standard error, and exits. */
[[noreturn]] void subcommand_refuse(const struct command_line *line, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Like subcommand_refuse(), for an unexpected word. */
[[noreturn]] void subcommand_refuse_word(const struct command_line *line, const char *word);
/* Refuses the flag with any action but these, which are separated by '|'. */
void subcommand_only_for(const struct command_line *line, const char *flag, const char *actions);

/* Returns the command's rows by index, then those that all commands have; NULL after the last. */
const struct option_spec *subcommand_row(const struct subcommand *command, int index);
/* How many arguments a flag that is written in full, or as one letter, takes up: 1, or 2 with its value. 0: the command
 * has no such flag. */
int subcommand_flag_size(const struct subcommand *command, const char *flag);
/* Whether --json is among the arguments, which end with NULL: for a line that cannot be parsed. */
bool subcommand_wants_json(char *const *arguments);
void subcommand_print_help(const struct subcommand *command);
void subcommand_print_usage(const struct subcommand *command);

#endif
