#define _GNU_SOURCE
#include "cli/backup/offsite.h"

#include <stdio.h>
#include <stdlib.h>

enum { RETRY_S = 2 };

void offsite_add(struct offsite *self, const struct backup_name *name)
{
    if (self->input->after == NULL) return;
    if (!ARRAY_ROOM(&self->queue, 1)) exit(cli_error(CLI_FAILED, "out of memory"));
    self->queue.at[self->queue.count++] = *name;
    if (!name->is_piece && name->marker == MARKER_NONE) self->reached_ms = 0;
}

static void add_later(struct offsite *self, const backup_names *names, int64_t time_ms)
{
    for (size_t i = 0; i < names->count; i++) {
        const struct backup_name *name = &names->at[i];
        if (name->time_ms > time_ms && (name->marker == MARKER_NONE || name->marker == MARKER_IDLE))
            offsite_add(self, name);
    }
}

/* Without a marker, the copy begins at the newest full backup. */
void offsite_resume(struct offsite *self, const struct backup_folder *own)
{
    self->marker =
        (struct backup_name){.time_ms = own->names.count > 0 ? own->names.at->time_ms - 1 : 0};
    for (size_t i = 0; i < own->markers.count; i++) {
        if (own->markers.at[i].marker == MARKER_SENT) self->marker = own->markers.at[i];
    }
    if (own->pieces.count == 0) return;
    add_later(self, &own->names, self->marker.time_ms);
    add_later(self, &own->markers, self->marker.time_ms);
    add_later(self, &own->pieces, self->marker.time_ms);
}

static void take_result(struct offsite *self)
{
    const struct backup_name *name = &self->queue.at[self->next];
    struct backup_path path = backup_path(self->place, name);
    bool is_sent = self->shell.failure[0] == '\0';
    if (!is_sent && !self->has_failed) {
        cli_fail("after_failed",
            "the --after command %s on %s; trying again, while later files wait",
            self->shell.failure, path.text);
        output_error_line();
    }
    if (is_sent && self->has_failed) fputs("the --after command works again\n", stderr);
    self->has_failed = !is_sent;
    if (is_sent && name->is_piece) {
        self->last = *name;
        self->reached_ms = name->time_ms;
        self->took_s = cli_now_s() - self->shell.began_s;
    }
    /* retention may have removed the file */
    if (!is_sent && place_get(path.text, &(char){0}, 1, &(size_t){0}) != ERR_NOT_FOUND) {
        self->retry_s = cli_now_s() + RETRY_S;
    } else if (++self->next > self->queue.count / 2) {
        self->queue.count -= self->next;
        memmove(self->queue.at, self->queue.at + self->next, self->queue.count * sizeof *name);
        self->next = 0;
    }
}

bool offsite_poll(struct offsite *self)
{
    if (self->is_running && !shell_has_ended(&self->shell)) return true;
    if (self->is_running) take_result(self);
    self->is_running = self->queue.count > 0 && cli_now_s() >= self->retry_s;
    if (self->is_running) {
        backup_start_after(
            self->input, backup_path(self->place, &self->queue.at[self->next]).text, &self->shell);
    }
    return self->queue.count > 0;
}

void offsite_save(struct offsite *self, int64_t lag_ms)
{
    if (self->queue.count > 0 || self->last.time_ms <= self->marker.time_ms + lag_ms) return;
    /* the older marker only makes the next run send more */
    (void)!place_mark(self->place, backup_marker(self->last, MARKER_SENT, 0), &self->marker);
}

int64_t offsite_reached_ms(struct offsite *self, int64_t time_ms)
{
    if (self->queue.count == 0) self->reached_ms = time_ms;
    return self->reached_ms;
}
