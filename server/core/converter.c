#include "server/core/converter.h"

#include "base/check.h"

static void wake_loop(const struct converter *converter)
{
    converter->host->wake(converter->host->ctx);
}

bool converter_write(void *ctx, struct bytes bytes)
{
    struct converter *converter = ctx;
    thread_lock(&converter->thread);
    converter->out = bytes;
    wake_loop(converter);
    while (converter->out.size > 0 && !converter->thread.stop)
        thread_wait(&converter->thread);
    thread_unlock(&converter->thread);
    return !converter->thread.stop;
}

bool converter_read(struct converter *converter, struct bytes *bytes_out)
{
    thread_lock(&converter->thread);
    converter->in_size -= converter->in_given;
    wake_loop(converter);
    while (converter->in_size == 0 && !converter->in_ended && !converter->thread.stop)
        thread_wait(&converter->thread);
    converter->in_given = converter->in_size;
    thread_unlock(&converter->thread);
    *bytes_out = bytes_of(converter->in, converter->in_given);
    return bytes_out->size > 0;
}

static void run(void *ctx)
{
    struct converter *converter = ctx;
    converter->convert(converter);
    thread_lock(&converter->thread);
    converter->finished = true;
    thread_unlock(&converter->thread);
    wake_loop(converter);
}

enum err converter_start(struct converter *converter, const char *name)
{
    return thread_start(
        &converter->thread, (struct thread_config){.name = name, .run = run, .ctx = converter});
}

enum err converter_poll(struct converter *converter, struct bytes *out)
{
    thread_lock(&converter->thread);
    if (converter->in_size == 0 && !converter->in_ended) {
        size_t size = 0;
        enum err err = node_backup_read(converter->backup, converter->in, CONVERTER_CHUNK, &size);
        converter->in_size = err == OK ? size : 0;
        converter->has_input |= err == OK;
        converter->in_ended = err != OK && err != ERR_AGAIN;
        if (err != ERR_AGAIN) thread_wake(&converter->thread);
    }
    *out = converter->out;
    bool finished = converter->finished;
    thread_unlock(&converter->thread);
    if (!finished) return out->size > 0 ? OK : ERR_AGAIN;
    return converter->failure[0] != '\0' ? ERR_CLOSED : ERR_NOT_FOUND;
}

void converter_consume(struct converter *converter, size_t size)
{
    thread_lock(&converter->thread);
    ASSERT(size <= converter->out.size);
    converter->out = bytes_skip(converter->out, size);
    thread_wake(&converter->thread);
    thread_unlock(&converter->thread);
    wake_loop(converter);
}
