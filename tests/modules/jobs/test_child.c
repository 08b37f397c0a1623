#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "modules/jobs/child.h"
#include "server/loop/loop.h"

/* Small scripts as the operator's programs: what they get, what is taken of them, and what they cannot do. */

static char folder[64];

static void write_file(const char *name, const char *text, mode_t mode)
{
    char path[160];
    snprintf(path, sizeof path, "%s/%s", folder, name);
    FILE *file = fopen(path, "we");
    cr_assert_not_null(file);
    fputs(text, file);
    cr_assert_eq(fclose(file), 0);
    cr_assert_eq(chmod(path, mode), 0);
}

static bool exists(const char *name)
{
    char path[160];
    snprintf(path, sizeof path, "%s/%s", folder, name);
    return access(path, F_OK) == 0;
}

static void make_folder(void)
{
    snprintf(folder, sizeof folder, "/tmp/duramen-jobs-XXXXXX");
    cr_assert_not_null(mkdtemp(folder));
}

static void remove_folder(void)
{
    char command[96];
    snprintf(command, sizeof command, "rm -r %s", folder);
    cr_assert_eq(system(command), 0);
}

TestSuite(child, .init = make_folder, .fini = remove_folder);

static const char *const no_environment[] = {NULL};

static struct child_command command_of(const char *const *arguments)
{
    return (struct child_command){.folder = folder,
        .arguments = arguments,
        .environment = no_environment,
        .time_ms = 20000,
        .output_max = 100000,
        .changes_max = 100000};
}

/* Steps whenever there is something to do, until it has ended. */
static void wait_for(struct child *child)
{
    struct pollfd ready = {.fd = child->ready_fd, .events = POLLIN};
    do {
        cr_assert_eq(poll(&ready, 1, 30000), 1, "nothing happens");
    } while (!child_step(child));
}

static void start(struct child *child, const struct child_command *command)
{
    char reason[CHILD_REASON_SIZE] = "";
    cr_assert_eq(child_start(child, command, reason), OK, "%s", reason);
}

/* Runs a script, which is not asked for its arguments, to its end. */
static struct child run(const char *script, struct child_command command)
{
    struct child child;
    const char *const arguments[] = {"job", NULL};
    write_file("job", script, 0755);
    if (command.arguments == NULL) command.arguments = arguments;
    start(&child, &command);
    wait_for(&child);
    return child;
}

static void expect_text(const struct buffer *buffer, const char *text)
{
    struct bytes view = buffer_view(buffer);
    cr_expect(bytes_equal(view, bytes_of_text(text)), "'%.*s' instead of '%s'", (int)view.size,
        (const char *)view.at, text);
}

Test(child, it_gets_arguments_and_environment_and_gives_its_output_and_code)
{
    const char *const arguments[] = {"job", "one", "$HOME; two", NULL};
    const char *const environment[] = {"KEY=value", NULL};
    struct child_command command = command_of(arguments);
    command.environment = environment;
    struct child child = run("#!/bin/sh\n"
                             "echo \"$0|$1|$2|$#|$KEY|$HOME\"; echo wrong >&2; cat; exit 3\n",
        command);
    cr_expect_eq(child.end, CHILD_EXITED);
    cr_expect_eq(child.code, 3);
    expect_text(&child.output, "./job|one|$HOME; two|2|value|\n");
    expect_text(&child.errors, "wrong\n");
    child_close(&child);
}

Test(child, it_has_no_descriptors_and_signals_of_this_process)
{
    char script[160];
    int open_fd = dup(STDERR_FILENO); /* stays open in what is executed */
    signal(SIGTERM, SIG_IGN);
    snprintf(script, sizeof script, "#!/bin/sh\n[ -e /proc/$$/fd/%d ] && exit 1\nkill $$; exit 2\n",
        open_fd);
    struct child child = run(script, command_of(NULL));
    cr_expect_eq(child.end, CHILD_SIGNALED, "%d", child.end);
    cr_expect_eq(child.code, SIGTERM, "%d", child.code);
    child_close(&child);
    signal(SIGTERM, SIG_DFL);
    close(open_fd);
}

Test(child, when_its_time_is_over_all_that_it_started_is_killed)
{
    struct child_command command = command_of(NULL);
    command.time_ms = 100;
    struct child child = run("#!/bin/sh\n"
                             "(sleep 0.6; touch late) &\n"
                             "echo begun; sleep 600\n",
        command);
    cr_expect_eq(child.end, CHILD_LATE);
    expect_text(&child.output, "begun\n");
    child_close(&child);
    usleep(900000);
    cr_expect_not(exists("late"));
}

Test(child, what_it_leaves_behind_is_killed_when_it_ends)
{
    struct child child = run("#!/bin/sh\n(sleep 0.6; touch late) &\necho done\n", command_of(NULL));
    cr_expect_eq(child.end, CHILD_EXITED);
    expect_text(&child.output, "done\n");
    child_close(&child);
    usleep(900000);
    cr_expect_not(exists("late"));
}

Test(child, whoever_writes_too_much_is_killed)
{
    struct child child = run("#!/bin/sh\nwhile :; do echo 0123456789; done\n", command_of(NULL));
    cr_expect_eq(child.end, CHILD_TALKATIVE);
    cr_expect_eq(buffer_view(&child.output).size, 100000);
    child_close(&child);
    /* as much as it may is no mistake */
    child = run("#!/bin/sh\nhead -c 100000 /dev/zero\n", command_of(NULL));
    cr_expect_eq(child.end, CHILD_EXITED);
    cr_expect_eq(buffer_view(&child.output).size, 100000);
    child_close(&child);
}

Test(child, a_third_descriptor_takes_what_is_neither_output_nor_an_error)
{
    struct child child = run("#!/bin/sh\necho change >&3; echo output\n", command_of(NULL));
    cr_expect_eq(child.end, CHILD_EXITED);
    expect_text(&child.changes, "change\n");
    expect_text(&child.output, "output\n");
    child_close(&child);
    child = run("#!/bin/sh\nwhile :; do echo 0123456789; done >&3\n", command_of(NULL));
    cr_expect_eq(child.end, CHILD_TALKATIVE);
    cr_expect_eq(buffer_view(&child.changes).size, 100000);
    child_close(&child);
}

Test(child, the_end_of_its_errors_is_kept)
{
    struct child child =
        run("#!/bin/sh\nhead -c 300000 /dev/zero >&2; printf last >&2\n", command_of(NULL));
    cr_expect_eq(child.end, CHILD_EXITED);
    struct bytes errors = buffer_view(&child.errors);
    cr_assert_eq(errors.size, CHILD_ERRORS_MAX);
    cr_expect_eq(memcmp(errors.at + errors.size - 5, "\0last", 5), 0);
    child_close(&child);
}

Test(child, it_has_its_limit_of_memory_and_this_process_has_none)
{
    struct child_command command = command_of(NULL);
    command.memory_max = 256 << 20;
    struct child child = run("#!/bin/sh\nulimit -v; ulimit -c\n", command);
    expect_text(&child.output, "262144\n0\n");
    child_close(&child);
    child = run("#!/bin/sh\nulimit -v\n", command_of(NULL));
    expect_text(&child.output, "unlimited\n");
    child_close(&child);
}

Test(child, it_can_be_left)
{
    const char *const arguments[] = {"job", NULL};
    struct child_command command = command_of(arguments);
    struct child child;
    write_file("job", "#!/bin/sh\nsleep 600\n", 0755);
    start(&child, &command);
    cr_expect_not(child_step(&child));
    pid_t pid = child.pid;
    child_close(&child);
    cr_expect_eq(kill(pid, 0), -1);
}

static void expect_refused(const char *name, enum err expected, const char *words)
{
    char copy[300], reason[CHILD_REASON_SIZE] = "";
    snprintf(copy, sizeof copy, "%s", name);
    const char *const arguments[] = {copy, NULL};
    struct child_command command = command_of(arguments);
    struct child child;
    enum err err = child_start(&child, &command, reason);
    cr_expect_eq(err, expected, "%s: %s, %s", name, err_name(err), reason);
    cr_expect_not_null(strstr(reason, words), "%s: %s", name, reason);
    if (err == OK) child_close(&child);
}

Test(child, only_what_is_the_operators_can_be_started)
{
    char long_name[290], link[160], subfolder[160];
    write_file("good", "#!/bin/sh\n", 0755);
    write_file(".hidden", "#!/bin/sh\n", 0755);
    write_file("shared", "#!/bin/sh\n", 0775);
    write_file("open", "#!/bin/sh\n", 0757);
    write_file("plain", "#!/bin/sh\n", 0644);
    write_file("strange", "no program\n", 0755);
    write_file("homeless", "#!/no/such/shell\n", 0755);
    snprintf(link, sizeof link, "%s/link", folder);
    snprintf(subfolder, sizeof subfolder, "%s/folder", folder);
    cr_assert_eq(symlink("/bin/sh", link), 0);
    cr_assert_eq(mkdir(subfolder, 0755), 0);
    memset(long_name, 'a', sizeof long_name - 1);
    long_name[sizeof long_name - 1] = '\0';
    expect_refused("good", OK, "");
    expect_refused("", ERR_INVALID, "called by its name alone");
    expect_refused("/bin/sh", ERR_INVALID, "called by its name alone");
    expect_refused("../good", ERR_INVALID, "called by its name alone");
    expect_refused("folder/../good", ERR_INVALID, "called by its name alone");
    expect_refused(".hidden", ERR_INVALID, "called by its name alone");
    expect_refused(long_name, ERR_INVALID, "called by its name alone");
    expect_refused("absent", ERR_NOT_FOUND, "absent: No such file");
    expect_refused("link", ERR_PERMISSION, "not a regular file");
    expect_refused("folder", ERR_PERMISSION, "not a regular file");
    expect_refused("shared", ERR_PERMISSION, "chmod go-w");
    expect_refused("open", ERR_PERMISSION, "chmod go-w");
    expect_refused("plain", ERR_PERMISSION, "chmod +x");
    expect_refused("strange", ERR_INVALID, "no #! line");
    expect_refused("homeless", ERR_INVALID, "is not there");
    if (geteuid() == 0) {
        char path[160];
        snprintf(path, sizeof path, "%s/good", folder);
        cr_assert_eq(chown(path, 12345, 0), 0);
        expect_refused("good", ERR_PERMISSION, "chown");
        cr_assert_eq(chown(path, 0, 0), 0);
    }
    cr_assert_eq(chmod(folder, 0777), 0);
    expect_refused("good", ERR_PERMISSION, "chmod go-w");
}

struct watched {
    struct loop *loop;
    struct child child;
};

static void on_ready(void *ctx)
{
    struct watched *watched = ctx;
    if (!child_step(&watched->child)) return;
    loop_unwatch(watched->loop, watched->child.ready_fd);
    loop_stop(watched->loop);
}

Test(child, an_event_loop_watches_it)
{
    const char *const arguments[] = {"job", NULL};
    struct child_command command = command_of(arguments);
    write_file("job", "#!/bin/sh\nfor i in 1 2 3; do echo $i; sleep 0.05; done\n", 0755);
    for (int uring = 0; uring < 2; uring++) {
        struct watched watched;
        struct loop_config config = {.uring = uring == 1};
        if (loop_open(&config, &watched.loop) != OK) continue;
        start(&watched.child, &command);
        cr_assert_eq(loop_watch(watched.loop, watched.child.ready_fd, on_ready, &watched), OK);
        loop_run(watched.loop);
        cr_expect_eq(watched.child.end, CHILD_EXITED);
        expect_text(&watched.child.output, "1\n2\n3\n");
        child_close(&watched.child);
        loop_close(watched.loop);
    }
}

Test(child, a_file_that_does_not_run_says_why)
{
    struct {
        const char *text, *why;
    } cases[] = {{"#!/bin/sh\r\necho\r\n", "CR LF"}, {"\ufeff#!/bin/sh\necho\n", "byte-order mark"},
        {"#!/no/such/shell -e\necho\n", "/no/such/shell -e, which is not there"},
        {"#!/bin/sh\recho\r", "end with CR;"}, {"#!/bin/sh\u00a0\necho\n", "not a plain space"},
        {"echo\n", "no #! line"}, {"\xff\xfe#", "UTF-16"}};
    const char *const arguments[] = {"job", NULL};
    struct child_command command = command_of(arguments);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct child child;
        char reason[CHILD_REASON_SIZE] = "";
        write_file("job", cases[i].text, 0755);
        /* an absent one may be at another node */
        cr_expect_eq(child_start(&child, &command, reason), ERR_INVALID, "%s", reason);
        cr_expect(strstr(reason, cases[i].why) != NULL, "%s", reason);
    }
    cr_expect(child_flaw(folder, "absent") == NULL);
}
