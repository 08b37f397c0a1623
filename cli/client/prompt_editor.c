#define _GNU_SOURCE
#include "cli/client/prompt_editor.h"

#include <errno.h>
#include <fcntl.h>
#include <histedit.h>
#include <locale.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <termios.h>
#include <unistd.h>

#include "base/file.h"
#include "base/signals.h"
#include "base/text.h"
#include "cli/common/cli.h"

/* Keys and signals are read here, not by libedit: its own handlers pass a signal on to the whole process group, and
 * miss one that comes just before it reads.
 *
 * The history file has a line for each command. Each is appended when it is given, so that several prompts at once, and
 * one that is killed, lose nothing. */

enum { HISTORY_LINES = 1000, HISTORY_BYTES = 256 << 10, HISTORY_LINE_MAX = 4096 };

struct editor {
    EditLine *line;
    HistoryW *history;
    FILE *screen;
    struct termios before;
    sigset_t signals; /* blocked, and taken from `signal_fd`, while a line is read */
    int signal_fd;
    int history_fd; /* -1: none */
    const char *history_path;
    char prompt[256];
    bool interrupted;
    editor_complete complete;
    void *ctx;
};

static struct editor *editor_of(EditLine *line)
{
    struct editor *editor = NULL;
    el_get(line, EL_CLIENTDATA, &editor);
    return editor;
}

static char *prompt_of(EditLine *line)
{
    return editor_of(line)->prompt;
}

/* ---- history ---- */

static void give_up_history(struct editor *editor)
{
    cli_complain("the history is not kept in %s (%m); name another file with --history, or give "
                 "--history off",
        editor->history_path);
    if (editor->history_fd >= 0) close(editor->history_fd);
    editor->history_fd = -1;
}

static void add_to_history(struct editor *editor, struct bytes line)
{
    HistEventW event;
    char *text = strndup((const char *)line.at, line.size);
    wchar_t *wide = calloc(line.size + 1, sizeof *wide);
    if (text != NULL && wide != NULL && mbstowcs(wide, text, line.size) != (size_t)-1)
        history_w(editor->history, &event, H_ENTER, wide);
    free(wide);
    free(text);
}

/* Reads the end of the file, and cuts a file that has become twice as long down to that. */
static bool load_history(struct editor *editor, char room[HISTORY_BYTES])
{
    int fd = editor->history_fd;
    struct stat status;
    size_t size;
    if (flock(fd, LOCK_EX) != 0 || fstat(fd, &status) != 0) return false;
    if (!S_ISREG(status.st_mode)) return true; /* /dev/null */
    if ((status.st_mode & 077) != 0 && fchmod(fd, 0600) != 0) return false;
    off_t from = status.st_size > HISTORY_BYTES ? status.st_size - HISTORY_BYTES : 0;
    if (lseek(fd, from, SEEK_SET) < 0 || file_read_all(fd, room, HISTORY_BYTES, &size) != OK)
        return false;
    struct bytes rest = bytes_of(room, size), line;
    if (from > 0) (void)text_line(&rest, &line); /* the end of one */
    if (from > HISTORY_BYTES && (ftruncate(fd, 0) != 0 || file_write_all(fd, rest) != OK))
        return false;
    while (text_line(&rest, &line))
        add_to_history(editor, line);
    return true;
}

static void open_history(struct editor *editor)
{
    char *room = malloc(HISTORY_BYTES);
    editor->history_fd = open(editor->history_path, O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (room == NULL || editor->history_fd < 0 || !load_history(editor, room) ||
        flock(editor->history_fd, LOCK_UN) != 0)
        give_up_history(editor);
    free(room);
}

void editor_remember(struct editor *editor, struct bytes line, bool stored)
{
    char text[HISTORY_LINE_MAX];
    add_to_history(editor, line);
    int fd = editor->history_fd;
    if (!stored || fd < 0 || line.size >= sizeof text) return;
    memcpy(text, line.at, line.size);
    text[line.size] = '\n';
    if (flock(fd, LOCK_EX) != 0 || file_write_all(fd, bytes_of(text, line.size + 1)) != OK ||
        flock(fd, LOCK_UN) != 0)
        give_up_history(editor);
}

/* ---- Tab ---- */

static void list_words(const struct editor *editor, struct bytes words, size_t longest)
{
    struct winsize window = {0};
    (void)ioctl(STDIN_FILENO, TIOCGWINSZ, &window); /* else 80 */
    size_t columns = (window.ws_col > 0 ? window.ws_col : 80u) / (longest + 2), count = 0;
    for (struct bytes word; text_line(&words, &word); count++) {
        if (columns == 0 || count % columns == 0) fputc('\n', editor->screen);
        fprintf(editor->screen, "%-*.*s", (int)longest + 2, (int)word.size, (const char *)word.at);
    }
    fputc('\n', editor->screen);
}

/* Types as much as all words have in common; if that is nothing new, lists them. */
static unsigned char on_tab(EditLine *line, int key)
{
    (void)key;
    struct editor *editor = editor_of(line);
    const LineInfo *info = el_line(line);
    const char *start = info->cursor;
    while (start > info->buffer && start[-1] != ' ')
        start--;
    struct bytes typed = bytes_of(start, (size_t)(info->cursor - start)), common = {0};
    struct buffer words = {0};
    editor->complete(
        editor->ctx, bytes_of(info->buffer, (size_t)(start - info->buffer)), typed, &words);
    size_t count = 0, longest = 0;
    for (struct bytes rest = buffer_view(&words), word; text_line(&rest, &word); count++) {
        if (count == 0) common = word;
        while (!bytes_have_prefix(word, common))
            common.size--;
        if (word.size > longest) longest = word.size;
    }
    unsigned char result = count == 0 ? CC_ERROR : CC_REDISPLAY;
    if (count == 1 || common.size > typed.size) {
        char text[128];
        snprintf(text, sizeof text, "%.*s%s", (int)common.size, (const char *)common.at,
            count == 1 ? " " : "");
        el_deletestr(line, (int)typed.size);
        result = el_insertstr(line, text) == 0 ? CC_REFRESH : CC_ERROR;
    } else if (count > 1) {
        list_words(editor, buffer_view(&words), longest);
    }
    buffer_deinit(&words);
    return result;
}

/* ---- keys and signals ---- */

static void release_terminal(struct editor *editor)
{
    el_set(editor->line, EL_PREP_TERM, 0);
    (void)tcsetattr(STDIN_FILENO, TCSADRAIN, &editor->before); /* it may be gone */
}

/* The signal does what it would have done. If the process is still there afterwards, it goes on with its line. */
static void suffer(struct editor *editor, int number)
{
    sigset_t one = SIGNAL_SET(number);
    fputc('\n', editor->screen);
    release_terminal(editor);
    raise(number);
    sigprocmask(SIG_UNBLOCK, &one, NULL);
    sigprocmask(SIG_BLOCK, &one, NULL);
    el_set(editor->line, EL_PREP_TERM, 1);
    el_set(editor->line, EL_REFRESH);
}

static void take_signal(struct editor *editor)
{
    struct signalfd_siginfo info;
    if (read(editor->signal_fd, &info, sizeof info) != (ssize_t)sizeof info) return;
    if (info.ssi_signo == SIGINT) {
        editor->interrupted = true;
    } else if (info.ssi_signo == SIGWINCH) {
        el_resize(editor->line);
    } else {
        suffer(editor, (int)info.ssi_signo);
    }
}

/* As libedit wants it: 1, 0 at the end, or -1. Bytes that are no character are dropped. */
static int read_key(EditLine *line, wchar_t *key_out)
{
    struct editor *editor = editor_of(line);
    for (mbstate_t state = {0}; !editor->interrupted;) {
        struct pollfd ready[] = {{editor->signal_fd, POLLIN, 0}, {STDIN_FILENO, POLLIN, 0}};
        char byte;
        if (poll(ready, 2, -1) < 0 && errno != EINTR) break;
        if (ready[0].revents != 0) {
            take_signal(editor);
        } else if (ready[1].revents != 0) {
            if (read(STDIN_FILENO, &byte, 1) != 1) return 0;
            size_t size = mbrtowc(key_out, &byte, 1, &state);
            if (size ==
                (size_t)-1) { /* the byte that breaks a sequence may begin the next character */
                state = (mbstate_t){0};
                size = mbrtowc(key_out, &byte, 1, &state);
            }
            if (size <= 1) return 1;
            if (size == (size_t)-1) state = (mbstate_t){0};
        }
    }
    return -1;
}

bool editor_read(struct editor *editor, const char *prompt, struct bytes *line_out)
{
    sigset_t mask;
    int count = 0;
    snprintf(editor->prompt, sizeof editor->prompt, "%s", prompt);
    editor->interrupted = false;
    sigprocmask(SIG_BLOCK, &editor->signals, &mask);
    el_resize(editor->line);
    el_set(editor->line, EL_PREP_TERM, 1); /* before the prompt invites anybody to type */
    const char *text = el_gets(editor->line, &count);
    if (text == NULL || editor->interrupted)
        fputs(editor->interrupted ? "^C\n" : "\n", editor->screen);
    fflush(editor->screen);
    release_terminal(editor);
    sigprocmask(SIG_SETMASK, &mask, NULL);
    *line_out = text_without_end(bytes_of_text(text == NULL || editor->interrupted ? "" : text));
    return text != NULL || editor->interrupted;
}

static void bind_keys(EditLine *line)
{
    static const char *const keys[][2] = {{"^I", "complete"}, {"^R", "em-inc-search-prev"},
        {"^W", "ed-delete-prev-word"}, {"\\e[3~", "ed-delete-next-char"},
        {"\\e[1~", "ed-move-to-beg"}, {"\\e[4~", "ed-move-to-end"}, {"\\e[1;5C", "em-next-word"},
        {"\\e[1;5D", "ed-prev-word"}};
    el_set(line, EL_EDITOR, "emacs");
    el_wset(line, EL_ADDFN, L"complete", L"Complete a command", on_tab); /* el_set() leaks both */
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++)
        el_set(line, EL_BIND, keys[i][0], keys[i][1], NULL);
    el_source(line, NULL); /* ~/.editrc */
}

struct editor *editor_open(const char *history_path, editor_complete complete, void *ctx)
{
    struct editor *editor = malloc(sizeof *editor);
    if (editor == NULL) return NULL;
    *editor = (struct editor){.screen = isatty(STDOUT_FILENO) ? stdout : stderr,
        .history_fd = -1,
        .history_path = history_path,
        .complete = complete,
        .ctx = ctx};
    /* in the locale C nothing but ASCII could be typed */
    const char *locale = setlocale(LC_CTYPE, "");
    if (locale == NULL || strcmp(locale, "C") == 0) setlocale(LC_CTYPE, "C.UTF-8");
    editor->signals = SIGNAL_SET(SIGINT, SIGWINCH, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP);
    editor->signal_fd = signalfd(-1, &editor->signals, SFD_CLOEXEC);
    bool known = tcgetattr(STDIN_FILENO, &editor->before) == 0;
    editor->history = history_winit();
    editor->line = el_init("duramen", stdin, editor->screen, stderr);
    if (!known || editor->signal_fd < 0 || editor->history == NULL || editor->line == NULL) {
        editor_close(editor);
        return NULL;
    }
    HistEventW event;
    history_w(editor->history, &event, H_SETSIZE, HISTORY_LINES);
    history_w(editor->history, &event, H_SETUNIQUE, 1);
    el_set(editor->line, EL_CLIENTDATA, editor);
    el_set(editor->line, EL_PROMPT, prompt_of);
    el_set(editor->line, EL_GETCFN, read_key);
    el_wset(editor->line, EL_HIST, history_w, editor->history);
    bind_keys(editor->line);
    if (history_path != NULL) open_history(editor);
    return editor;
}

void editor_close(struct editor *editor)
{
    if (editor->line != NULL) el_end(editor->line);
    if (editor->history != NULL) history_wend(editor->history);
    if (editor->signal_fd >= 0) close(editor->signal_fd);
    if (editor->history_fd >= 0) close(editor->history_fd);
    free(editor);
}
