#define _GNU_SOURCE
#include "sim/sim_campaign.h"

#include <errno.h>
#include <inttypes.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/io.h"
#include "base/output.h"
#include "cluster/map/release.h"

/* A run is a forked child that leaves its result in memory shared with the campaign. A child without a result has
 * crashed, or was ended because it did not come to an end; what it said on stderr is then the reason. */

enum { PROGRESS_S = 10, PROCESSOR_SECONDS_MAX = 600, SAID_MAX = 400 };

struct slot {
    struct sim_cluster_result result;
    bool done;
    pid_t pid; /* 0: free */
    uint64_t seed, nodes;
    const char *scenario;
    int said; /* the child's stderr */
};

struct campaign {
    const struct sim_campaign_options *options;
    struct slot *slots; /* shared */
    unsigned slot_count, running;
    uint64_t started, began_ns;
    uint64_t unsafe, stuck, crashed;
    struct sim_totals totals;
    bool stopping;
};

void sim_totals_add(struct sim_totals *totals, const struct sim_cluster_result *result)
{
    totals->runs++;
    totals->events += result->events;
    totals->simulated_ms += result->simulated_ms;
    for (int i = 0; i < SIM_FAULTS; i++)
        totals->faults[i] += result->faults[i];
    for (int i = 0; i < SIM_SEEN; i++)
        totals->seen[i] += result->seen[i];
}

void sim_totals_print(const struct sim_totals *totals)
{
    printf("faults:\n");
    for (int i = 0; i < SIM_FAULTS; i++)
        printf("  %-44s %" PRIu64 "\n", sim_fault_text((enum sim_fault)i), totals->faults[i]);
    printf("seen:\n");
    for (int i = 0; i < SIM_SEEN; i++)
        printf("  %-44s %" PRIu64 "\n", sim_seen_text((enum sim_seen)i), totals->seen[i]);
}

void sim_replay_print(
    FILE *file, uint64_t nodes, uint64_t seed, uint64_t ticks, const char *scenario)
{
    fprintf(file, "  replay: duramen sim --nodes %" PRIu64 " --seed %" PRIu64 " --ticks %" PRIu64,
        nodes, seed, ticks);
    if (scenario != NULL) fprintf(file, " --scenario %s", scenario);
    fprintf(file, "\n");
}

static uint64_t now_ns(void)
{
    struct clock clock = clock_real();
    return clock.monotonic_ns(clock.ctx);
}

/* ---- one run ---- */

static _Noreturn void child(const struct campaign *campaign, struct slot *slot)
{
    const struct rlimit patience = {PROCESSOR_SECONDS_MAX, PROCESSOR_SECONDS_MAX};
    const struct rlimit no_core = {0, 0};
    struct sim_cluster_options options = {.seed = slot->seed,
        .nodes = (uint32_t)slot->nodes,
        .ticks = campaign->options->ticks,
        .scenario = slot->scenario};
    (void)!prctl(PR_SET_PDEATHSIG, SIGKILL); /* without it a killed campaign leaves runs behind */
    (void)!setrlimit(RLIMIT_CPU, &patience);
    (void)!setrlimit(RLIMIT_CORE, &no_core);
    if (dup2(slot->said, STDERR_FILENO) < 0) _exit(1);
    sim_cluster_run(&options, &slot->result);
    slot->done = true;
    _exit(0);
}

/* Every scenario meets every size of a cluster, whatever the first seed is. The order rotates now and then, or else a
 * scenario could always get the same `seed % 5`, which decides whether buckets are regrouped. */
static void choose(const struct campaign *campaign, struct slot *slot, uint64_t seed)
{
    const struct sim_campaign_options *options = campaign->options;
    const char *const *names = sim_cluster_scenarios();
    uint64_t count = 0;
    while (names[count] != NULL)
        count++;
    slot->seed = seed;
    slot->nodes = options->nodes > 0 ? options->nodes : 3 + 2 * (seed % 3);
    slot->scenario = options->scenario != NULL ? options->scenario
                                               : names[(seed / 3 + seed / (15 * count)) % count];
}

static bool start_run(struct campaign *campaign, struct slot *slot)
{
    choose(campaign, slot, campaign->options->seed + campaign->started);
    slot->done = false;
    if (ftruncate(slot->said, 0) != 0 || lseek(slot->said, 0, SEEK_SET) != 0) return false;
    pid_t pid = fork();
    if (pid < 0) return false;
    if (pid == 0) child(campaign, slot);
    slot->pid = pid;
    campaign->started++;
    campaign->running++;
    return true;
}

static void print_failure(const struct campaign *campaign, const struct slot *slot, FILE *file,
    const char *verdict, const char *detail)
{
    fprintf(file, "%s, duramen %s: %s\n", verdict, release_own.version, detail);
    sim_replay_print(file, slot->nodes, slot->seed, campaign->options->ticks, slot->scenario);
    fflush(file);
}

static void failed(const struct campaign *campaign, const struct slot *slot, const char *verdict,
    const char *detail)
{
    print_failure(campaign, slot, stdout, verdict, detail);
    FILE *file = fopen(campaign->options->failures, "a");
    if (file != NULL) print_failure(campaign, slot, file, verdict, detail);
    if (file == NULL || fclose(file) != 0)
        output_complain(
            "sim", NULL, "%s cannot be written: %s", campaign->options->failures, strerror(errno));
}

static void crashed(struct campaign *campaign, const struct slot *slot, int status)
{
    char said[SAID_MAX];
    ssize_t size = pread(slot->said, said, sizeof said - 1, 0);
    said[size > 0 ? size : 0] = '\0';
    said[strcspn(said, "\n")] = '\0';
    int signal = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    if (said[0] == '\0')
        snprintf(said, sizeof said, "%s",
            signal == SIGXCPU || signal == SIGKILL ? "it did not come to an end"
                : signal != 0                      ? strsignal(signal)
                                                   : "it left no result");
    campaign->crashed++;
    campaign->totals.runs++;
    failed(campaign, slot, "CRASHED", said);
}

static void run_ended(struct campaign *campaign, struct slot *slot, int status)
{
    slot->pid = 0;
    campaign->running--;
    if (!slot->done) {
        crashed(campaign, slot, status);
        return;
    }
    sim_totals_add(&campaign->totals, &slot->result);
    switch (slot->result.outcome) {
    case SIM_OK:
        return;
    case SIM_UNSAFE:
        campaign->unsafe++;
        failed(campaign, slot, "SAFETY VIOLATED", slot->result.detail);
        return;
    case SIM_STUCK:
        campaign->stuck++;
        failed(campaign, slot, "STUCK", slot->result.detail);
        return;
    }
}

/* ---- all of them ---- */

static void print_progress(const struct campaign *campaign)
{
    printf("%6.0f s: %" PRIu64 " runs, %" PRIu64 " operations acknowledged, %.1f h simulated, "
           "%" PRIu64 " unsafe, %" PRIu64 " stuck, %" PRIu64 " crashed\n",
        (double)(now_ns() - campaign->began_ns) / 1e9, campaign->totals.runs,
        campaign->totals.seen[SIM_SEEN_ACKNOWLEDGED],
        (double)campaign->totals.simulated_ms / 3600e3, campaign->unsafe, campaign->stuck,
        campaign->crashed);
    fflush(stdout);
}

static void start_runs(struct campaign *campaign)
{
    uint64_t most = campaign->options->runs;
    for (unsigned i = 0; i < campaign->slot_count; i++) {
        if (campaign->slots[i].pid != 0) continue;
        if (campaign->stopping || (most > 0 && campaign->started == most)) return;
        if (!start_run(campaign, &campaign->slots[i])) {
            output_complain("sim", NULL, "no further run can be started: %s", strerror(errno));
            campaign->stopping = true;
        }
    }
}

static void take_results(struct campaign *campaign)
{
    int status;
    for (unsigned i = 0; i < campaign->slot_count; i++) {
        struct slot *slot = &campaign->slots[i];
        if (slot->pid != 0 && waitpid(slot->pid, &status, WNOHANG) == slot->pid)
            run_ended(campaign, slot, status);
    }
}

static void stop(struct campaign *campaign)
{
    for (unsigned i = 0; campaign->stopping && i < campaign->slot_count; i++) {
        struct slot *slot = &campaign->slots[i];
        if (slot->pid == 0) continue;
        kill(slot->pid, SIGKILL);
        (void)waitpid(slot->pid, NULL, 0);
        slot->pid = 0;
        campaign->running--;
    }
    campaign->stopping = true;
}

static void run_all(struct campaign *campaign)
{
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGCHLD);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    uint64_t told_ns = campaign->began_ns;
    start_runs(campaign);
    while (campaign->running > 0) {
        const struct timespec patience = {.tv_sec = 1};
        int signal = sigtimedwait(&signals, NULL, &patience);
        if (signal == SIGINT || signal == SIGTERM) stop(campaign);
        take_results(campaign);
        start_runs(campaign);
        if (now_ns() - told_ns < PROGRESS_S * UINT64_C(1000000000)) continue;
        told_ns = now_ns();
        print_progress(campaign);
    }
    sigprocmask(SIG_UNBLOCK, &signals, NULL);
}

static unsigned processors(void)
{
    cpu_set_t set;
    int count = sched_getaffinity(0, sizeof set, &set) == 0 ? CPU_COUNT(&set) : 1;
    return count < 1 ? 1 : (unsigned)count;
}

int sim_campaign(const struct sim_campaign_options *options)
{
    struct campaign campaign = {
        .options = options, .slot_count = processors(), .began_ns = now_ns()};
    size_t size = campaign.slot_count * sizeof *campaign.slots;
    void *slots = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (slots == MAP_FAILED) return SIM_UNSAFE;
    campaign.slots = slots;
    for (unsigned i = 0; i < campaign.slot_count; i++)
        campaign.slots[i].said = memfd_create("duramen-sim", MFD_CLOEXEC);
    printf("%u runs at a time; those that fail are written to %s\n", campaign.slot_count,
        options->failures);
    fflush(stdout);
    run_all(&campaign);
    print_progress(&campaign);
    if (options->coverage) sim_totals_print(&campaign.totals);
    for (unsigned i = 0; i < campaign.slot_count; i++)
        close(campaign.slots[i].said);
    munmap(slots, size);
    if (campaign.unsafe + campaign.crashed > 0) return SIM_UNSAFE;
    return campaign.stuck > 0 ? SIM_STUCK : SIM_OK;
}
