#ifndef BENCH_BENCH_H
#define BENCH_BENCH_H

#include "base/subcommand.h"
#include "tls/remote.h"

/* `duramen bench`: puts load on any RESP server, or on a storage engine in this process, and reports
 * throughput and latency. What is measured and how: docs/BENCH.md.
 *
 * Exit codes: 0 done, 1 the run failed or replies were wrong, 2 wrong usage. */
extern const struct subcommand bench_command;

/* Makes an address of --node that of a RESP server; false: there is none, and `why` has a sentence. `last`: if this
 * fails, all have. */
typedef bool (*bench_finder)(const struct remote_access *access, const char *password, bool last,
    char address[OPTION_ADDRESS_SIZE], char *why, size_t why_size);
/* Returns whether the server is a node whose cluster runs a long command. */
typedef bool (*bench_prober)(const struct remote_access *access, const char *address);
/* Runs it without the nodes that are not found. Both functions may be NULL. */
int bench_run(const struct command_line *line, bench_finder find, bench_prober is_busy);

#endif
