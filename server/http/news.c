#include "server/http/news.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/list.h"
#include "server/http/changes.h"

/* Shared by those that read it; the last one frees it. */
struct event {
    uint32_t users;
    struct buffer text;
};

struct news {
    uint64_t *counted;
    struct changes changes;
    struct buffer report; /* the newest */
    struct event *whole; /* the same as an event; NULL: nobody has needed it yet */
    struct list readers;
};

struct news_reader {
    struct news *news;
    struct event *event; /* NULL: has read everything */
    size_t at;
    bool behind; /* missed a change */
    struct list_link link;
};

enum err news_open(uint64_t *counted, struct news **news_out)
{
    struct news *news = calloc(1, sizeof *news);
    if (news == NULL) return ERR_NOMEM;
    news->counted = counted;
    *news_out = news;
    return OK;
}

static struct event *event_new(struct news *news, const char *name, struct bytes data)
{
    struct event *event = calloc(1, sizeof *event);
    if (event == NULL) return NULL;
    event->users = 1;
    if (buffer_printf(&event->text, "event: %s\ndata: ", name) != OK ||
        buffer_append(&event->text, data.at, data.size) != OK ||
        buffer_append(&event->text, "\n\n", 2) != OK) {
        buffer_deinit(&event->text);
        free(event);
        return NULL;
    }
    *news->counted += event->text.capacity;
    return event;
}

static void event_drop(struct news *news, struct event **event)
{
    if (*event != NULL && --(*event)->users == 0) {
        *news->counted -= (*event)->text.capacity;
        buffer_deinit(&(*event)->text);
        free(*event);
    }
    *event = NULL;
}

static void give(struct news_reader *reader, struct event *event)
{
    ASSERT(reader->event == NULL);
    event->users++;
    reader->event = event;
    reader->at = 0;
}

static enum err give_whole(struct news_reader *reader)
{
    struct news *news = reader->news;
    if (buffer_view(&news->report).size == 0) return ERR_NOMEM;
    if (news->whole == NULL) news->whole = event_new(news, "status", buffer_view(&news->report));
    if (news->whole == NULL) return ERR_NOMEM;
    give(reader, news->whole);
    reader->behind = false;
    return OK;
}

void news_close(struct news *news)
{
    ASSERT(news->readers.count == 0);
    event_drop(news, &news->whole);
    *news->counted -= news->report.capacity;
    buffer_deinit(&news->report);
    changes_deinit(&news->changes);
    free(news);
}

static enum err keep_report(struct news *news, struct bytes report)
{
    *news->counted -= news->report.capacity;
    buffer_reset(&news->report, report.size * 2);
    enum err err = buffer_append(&news->report, report.at, report.size);
    *news->counted += news->report.capacity;
    return err;
}

enum err news_tell(struct news *news, struct bytes report)
{
    struct buffer change = {0};
    struct event *event = NULL;
    bool whole = false;
    event_drop(news, &news->whole);
    enum err err = keep_report(news, report);
    if (err == OK) err = changes_take(&news->changes, report, &change, &whole);
    if (err == OK && !whole) {
        event = event_new(news, "change", buffer_view(&change));
        if (event == NULL) err = ERR_NOMEM;
    }
    buffer_deinit(&change);
    if (err != OK) changes_deinit(&news->changes);
    /* without a change to tell, everybody begins anew */
    LIST_EACH (&news->readers, struct news_reader, link, reader) {
        if (reader->event != NULL || event == NULL) {
            reader->behind = true;
        } else if (!reader->behind) {
            give(reader, event);
        }
    }
    event_drop(news, &event);
    return err;
}

enum err news_join(struct news *news, struct news_reader **reader_out)
{
    struct news_reader *reader = calloc(1, sizeof *reader);
    if (reader == NULL) return ERR_NOMEM;
    reader->news = news;
    enum err err = give_whole(reader);
    if (err != OK) {
        free(reader);
        return err;
    }
    list_append(&news->readers, &reader->link);
    *reader_out = reader;
    return OK;
}

void news_leave(struct news_reader *reader)
{
    list_remove(&reader->link);
    event_drop(reader->news, &reader->event);
    free(reader);
}

enum err news_read(struct news_reader *reader, void *at, size_t capacity, size_t *size_out)
{
    if (reader->event == NULL) {
        if (!reader->behind) return ERR_AGAIN;
        TRY(give_whole(reader));
    }
    struct bytes held = buffer_view(&reader->event->text);
    size_t size = held.size - reader->at < capacity ? held.size - reader->at : capacity;
    memcpy(at, held.at + reader->at, size);
    reader->at += size;
    if (reader->at == held.size) event_drop(reader->news, &reader->event);
    *size_out = size;
    return OK;
}
