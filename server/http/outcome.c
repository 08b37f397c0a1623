/* Errors of the store as statuses and codes of HTTP. */

#include <stdio.h>

#include "base/text.h"
#include "server/http/internal.h"

struct outcome outcome_err(enum err err)
{
    switch (err) {
    case ERR_CORRUPT:
        return outcome_of(500, "corrupt", "the stored bytes fail their checksum");
    case ERR_NOMEM:
        return outcome_of(503, "no_memory", "the server is out of memory");
    default:
        return outcome_of(500, "internal", err_text(err));
    }
}

struct outcome outcome_page(const struct request *request)
{
    return request->value.failed ? outcome_err(ERR_NOMEM)
                                 : (struct outcome){.status = 200, .page = true};
}

void request_end_json(struct request *request, struct json_writer *json)
{
    json_end_document(json);
    request->outcome = outcome_page(request);
}

struct outcome outcome_no_client_memory(unsigned retry_s)
{
    return outcome_busy(
        "the memory for clients (--client-memory) is used up; try again later", retry_s);
}

struct outcome outcome_no_bucket(void)
{
    return outcome_of(404, "bucket_not_found", "there is no such bucket");
}

struct outcome outcome_bad_bucket(void)
{
    return outcome_of(400, "bad_bucket",
        "a bucket is a database number, or a letter and up to 63 letters, digits, '_', '.' or '-'");
}

struct outcome outcome_too_long(struct request *request, const char *what, size_t most)
{
    snprintf(request->message, sizeof request->message, "the %s is over the limit of %zu bytes",
        what, most);
    return outcome_of(400, "key_too_large", request->message);
}

struct outcome outcome_error(enum node_outcome outcome, bool writes)
{
    if (outcome == NODE_UNKNOWN && writes) {
        return outcome_of(
            504, "unknown", "the outcome is not known: it may or may not have been applied");
    }
    return outcome_of(
        503, "unavailable", "no majority of the replicas can be reached; nothing was changed");
}

struct outcome outcome_of_answer(
    struct request *request, enum answer_error error, struct bytes message)
{
    static const struct {
        unsigned status;
        const char *code;
    } outcomes[] = {
        [ANSWER_WRONG] = {400, "bad_command"},
        [ANSWER_DAMAGED] = {500, "corrupt"},
        [ANSWER_FAILED] = {503, "no_memory"},
        [ANSWER_NO_ROOM] = {507, "full"},
        [ANSWER_AGAIN] = {503, "overloaded"},
        [ANSWER_DISCARDED] = {409, "discarded"},
        [ANSWER_SEVERAL_RANGES] = {409, "several_ranges"},
        [ANSWER_UNAVAILABLE] = {503, "unavailable"},
        [ANSWER_UNKNOWN] = {504, "unknown"},
        [ANSWER_NUMBER_OLD] = {409, "sequence_old"},
        [ANSWER_CLIENT_EXPIRED] = {409, "session_expired"},
        [ANSWER_MOVED] = {503, "moved"}, /* only for doors that ask for it */
        [ANSWER_OWNED] = {409, "owned"},
        [ANSWER_FENCED] = {409, "fenced"},
        [ANSWER_WRONG_TYPE] = {409, "wrong_type"},
        [ANSWER_BAD_OBJECT] = {409, "wrong_type"},
        [ANSWER_KEY_EXISTS] = {409, "key_exists"},
        [ANSWER_NO_SCRIPT] = {404, "no_script"},
        [ANSWER_NOT_BUSY] = {400, "bad_command"},
        [ANSWER_NO_GROUP] = {404, "no_group"},
        [ANSWER_GROUP_EXISTS] = {409, "group_exists"},
        [ANSWER_JOB_FAILED] = {409, "job_failed"},
        [ANSWER_NOT_KNOWN] = {401, "unauthorized"},
        [ANSWER_UNBLOCKED] = {409, "unblocked"},
        [ANSWER_NOT_IN_MODE] = {400, "not_in_mode"},
        [ANSWER_OVER_RATE] = {429, "over_quota"},
        [ANSWER_READ_ONLY] = {409, "read_only"},
        [ANSWER_LOADING] = {503, "loading"},
        [ANSWER_BUSY] = {503, "busy"},
        [ANSWER_TOO_LARGE] = {413, "too_large"},
        [ANSWER_TOO_MANY_KEYS] = {409, "too_many_keys"},
        [ANSWER_TOO_MANY_BUCKETS] = {507, "too_many_buckets"},
        [ANSWER_OVER_QUOTA] = {507, "over_quota"},
        [ANSWER_BAD_KEY] = {400, "bad_key"},
        [ANSWER_BAD_CONDITION] = {400, "bad_condition"},
        [ANSWER_BUCKET_GONE] = {404, "bucket_not_found"},
        [ANSWER_FORBIDDEN] = {403, "forbidden"},
    };
    text_copy(request->message, sizeof request->message, message);
    struct outcome outcome =
        outcome_of(outcomes[error].status, outcomes[error].code, request->message);
    outcome.retry_s = error == ANSWER_AGAIN || error == ANSWER_OVER_RATE || error == ANSWER_BUSY;
    outcome.is_of_long_command = error == ANSWER_BUSY;
    return outcome;
}

struct outcome outcome_of_failure(struct request *request, const struct answer_failure *failure)
{
    return outcome_of_answer(request, failure->error, bytes_of_text(failure->text));
}

struct outcome outcome_of_reply(struct request *request, struct bytes text)
{
    struct bytes message;
    enum answer_error error = answer_error_of(text, &message);
    enum answer_error cause = answer_discard_cause(text);
    /* a full WAL, overload and a missing permission keep their status, also if they have aborted a transaction */
    if (cause == ANSWER_NO_ROOM || cause == ANSWER_AGAIN || cause == ANSWER_FORBIDDEN)
        error = cause;
    return outcome_of_answer(request, error, message);
}
