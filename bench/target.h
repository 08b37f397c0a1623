#ifndef BENCH_TARGET_H
#define BENCH_TARGET_H

#include "bench/bench_internal.h"
#include "resp/reply.h"

/* The servers that are measured over RESP, as they are met before the load begins: a blocking connection, a greeting,
 * and who answers there. What fails is said on stderr. */

/* Connects to HOST:PORT, and, as the options say, authenticates, asks for RESP3 and selects the bucket. `number`: of
 * the connection among --clients. True: *remote_out is the caller's to close. */
bool target_connect(const struct bench_options *options, const char *node, uint32_t number,
    struct remote *remote_out);
/* Makes the options' bucket, unless there is one of that name, which must have the mode that was asked for. */
bool target_make_bucket(const struct bench_options *options);
/* Defines the program that OPERATION_JOB runs. */
#define TARGET_JOB "duramen-bench"
bool target_define_job(const struct bench_options *options);
/* Fills name and detail of *result with versions and how the first node syncs; *servers_out: their processes, as far as
 * they run on this machine. */
bool target_describe(
    const struct bench_options *options, struct run_result *result, struct servers *servers_out);

static inline bool reply_is_busy(const struct reply *reply)
{
    return reply->type == '-' && bytes_have_prefix(reply->text, bytes_of_text("BUSY "));
}

#endif
