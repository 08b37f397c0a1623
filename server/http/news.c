#include "server/http/news.h"

void news_deinit(struct news *news)
{
    changes_deinit(&news->changes);
    buffer_deinit(&news->report);
    buffer_deinit(&news->change);
}

void news_tell(struct news *news, struct buffer report)
{
    bool whole;
    buffer_deinit(&news->report);
    buffer_deinit(&news->change);
    news->report = report;
    news->serial++;
    if (changes_take(&news->changes, buffer_view(&report), &news->change, &whole) != OK)
        buffer_deinit(&news->change);
}

const char *news_next(const struct news *news, uint64_t *seen, struct bytes *data_out)
{
    if (*seen == news->serial) return NULL;
    bool follows = *seen + 1 == news->serial && news->change.size > 0;
    *seen = news->serial;
    *data_out = buffer_view(follows ? &news->change : &news->report);
    return follows ? "change" : "status";
}
