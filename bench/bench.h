#ifndef BENCH_BENCH_H
#define BENCH_BENCH_H

#include "base/subcommand.h"

/* `duramen bench`: puts load on any RESP server, or on a storage engine in this process, and reports
 * throughput and latency. What is measured and how: docs/BENCH.md.
 *
 * Exit codes: 0 done, 1 the run failed or replies were wrong, 2 wrong usage. */
extern const struct subcommand bench_command;

#endif
