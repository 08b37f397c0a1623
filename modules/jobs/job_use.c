#include "base/check.h"
#include "modules/jobs/job.h"

/* What the functions of a program do with a collection that is open. Positions count from 1, as all in the language. */

uint8_t job_use_type(enum job_use use)
{
    static const uint8_t types[] = {
        [JOB_USE_HGET] = TYPE_HASH,
        [JOB_USE_HSET] = TYPE_HASH,
        [JOB_USE_HDEL] = TYPE_HASH,
        [JOB_USE_SISMEMBER] = TYPE_SET,
        [JOB_USE_SADD] = TYPE_SET,
        [JOB_USE_SREM] = TYPE_SET,
        [JOB_USE_ZSCORE] = TYPE_ZSET,
        [JOB_USE_ZRANK] = TYPE_ZSET,
        [JOB_USE_ZADD] = TYPE_ZSET,
        [JOB_USE_ZREM] = TYPE_ZSET,
        [JOB_USE_LPUSH] = TYPE_LIST,
        [JOB_USE_RPUSH] = TYPE_LIST,
        [JOB_USE_LPOP] = TYPE_LIST,
        [JOB_USE_RPOP] = TYPE_LIST,
    };
    return types[use];
}

static struct job_value number_of(uint64_t number)
{
    return (struct job_value){.type = JOB_INTEGER, .integer = (int64_t)number};
}

static struct job_value text_of(struct bytes text)
{
    return (struct job_value){.type = JOB_BYTES, .bytes = text};
}

/* Hashes and sets have no positions but those of a walk. */
static void element_at(struct collection *collection, int64_t number, struct job_reply *reply)
{
    uint8_t type = collection_type(collection);
    uint64_t count = collection_count(collection);
    uint64_t position = number < 0 ? count + (uint64_t)number : (uint64_t)number - 1;
    struct element element;
    if (position >= count) return;
    if (type == TYPE_HASH || type == TYPE_SET) reply->walked = position;
    if (reply->walked > JOB_STEPS_MAX) return; /* the run breaks */
    collection_walk(collection, position - reply->walked, type == TYPE_LIST ? 0 : WALK_NO_VALUES);
    for (uint64_t i = 0; i <= reply->walked; i++) {
        if (!collection_next(collection, &element)) return;
    }
    reply->value = text_of(type == TYPE_LIST ? element.value : element.member);
}

static void pop(struct collection *list, bool last, struct job_reply *reply)
{
    element_at(list, last ? -1 : 1, reply);
    if (reply->value.type != JOB_NULL)
        collection_cut(list, last ? collection_count(list) - 1 : 0, 1);
}

static struct job_value find(
    struct collection *collection, const struct job_request *request, char room[SCORE_TEXT_MAX])
{
    struct element found;
    if (!collection_find(collection, request->texts[0], &found))
        return (struct job_value){.type = JOB_NULL};
    if (request->use == JOB_USE_HGET) return text_of(found.value);
    if (request->use == JOB_USE_ZSCORE) return text_of(score_text(found.score, room));
    return number_of(1 + collection_rank(collection, found.score, request->texts[0], false));
}

enum err job_use_collection(struct collection *collection, const struct job_request *request,
    char room[SCORE_TEXT_MAX], struct job_reply *reply_out)
{
    struct element element = {.member = request->texts[0], .value = request->texts[1]};
    switch (request->use) {
    case JOB_USE_COUNT:
        reply_out->value = number_of(collection_count(collection));
        break;
    case JOB_USE_ELEMENT:
        element_at(collection, request->number, reply_out);
        break;
    case JOB_USE_HGET:
    case JOB_USE_ZSCORE:
    case JOB_USE_ZRANK:
        reply_out->value = find(collection, request, room);
        break;
    case JOB_USE_SISMEMBER:
        reply_out->value = number_of(collection_find(collection, element.member, NULL));
        break;
    case JOB_USE_ZADD:
        element = (struct element){.member = request->texts[1]};
        if (!score_parse(request->texts[0], &element.score)) return ERR_INVALID;
        reply_out->value = number_of(collection_put(collection, &element));
        break;
    case JOB_USE_HSET:
    case JOB_USE_SADD:
        reply_out->value = number_of(collection_put(collection, &element));
        break;
    case JOB_USE_HDEL:
    case JOB_USE_SREM:
    case JOB_USE_ZREM:
        reply_out->value = number_of(collection_remove(collection, element.member));
        break;
    case JOB_USE_LPUSH:
    case JOB_USE_RPUSH:
        collection_insert(collection,
            request->use == JOB_USE_LPUSH ? 0 : collection_count(collection), request->texts[0]);
        reply_out->value = number_of(collection_count(collection));
        break;
    case JOB_USE_LPOP:
    case JOB_USE_RPOP:
        pop(collection, request->use == JOB_USE_RPOP, reply_out);
        break;
    case JOB_USE_TYPE:
    case JOB_USE_EXPIRE:
        UNREACHABLE();
    }
    return OK;
}
