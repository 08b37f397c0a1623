#ifndef SIM_SIM_DIRECTORY_H
#define SIM_SIM_DIRECTORY_H

#include <stdbool.h>
#include <stdint.h>

#include "base/array.h"
#include "modules/directory/trees/directory.h"

/* `duramen sim --scenario directory`: the shipped directory trees (modules/directory/trees/directory.h). First many
 * small ones under faults: vertices that come, do not answer for a while and are repaired, mostly without need, while
 * clients want the right; everything is checked after each event. Then what a request costs, by policy and tree. The
 * same options give the same result. */

enum { DIRECTORY_SIM_VERTICES_MAX = 1000 };

/* ---- sim_directory.c: one tree under faults ---- */

struct sim_directory_result {
    uint64_t events, grants, repairs, needless, retirements;
    char broken[160]; /* what was found wrong; empty: nothing */
    struct sim_directory_trace *trace; /* gets what has happened, too; NULL: nobody wants to know */
};

/* Adds to the counts. The seed decides everything. */
void sim_directory_run(uint64_t seed, struct sim_directory_result *result);

/* ---- sim_directory_trace.c: one run, for the dashboard ---- */

struct sim_directory_event {
    uint64_t at_ms;
    enum { SIM_ASKED, SIM_GRANTED, SIM_MOVED } kind;
    uint32_t from, to; /* vertices */
    uint64_t number; /* of who asked at first; or the fence */
};

struct sim_directory_trace {
    enum directory_policy policy;
    ARRAY(struct sim_directory_event) events;
    ARRAY(struct directory_vertex) vertices; /* at the end */
};

/* In the form of GET /directory/{bucket}/{key}. False: the file cannot be written. */
bool sim_directory_write_trace(
    const char *path, uint64_t seed, const struct sim_directory_result *result);

/* ---- sim_directory_cost.c: what a request costs ---- */

enum sim_directory_tree {
    SIM_TREE_STAR,
    SIM_TREE_ZONESTAR,
    SIM_TREE_ATTACH3,
    SIM_TREE_MST,
    SIM_TREE_RANDOM,
    SIM_TREE_HOME, /* a star, too, but around any vertex; see below */
};

enum sim_directory_load {
    SIM_LOAD_UNIFORM, /* any vertex asks */
    SIM_LOAD_LOCAL, /* in nine of ten cases one in the quarter of the square where the right is, else any */
    SIM_LOAD_WORST, /* the one whose way is the longest, compared with the direct one */
};

struct sim_directory_trial {
    uint64_t seed;
    uint32_t vertices;
    enum directory_policy policy;
    enum sim_directory_tree tree; /* to begin with */
    enum sim_directory_load load;
    uint32_t requests; /* the second half is measured; two or more */
};

/* Arrow on SIM_TREE_HOME is what trees are compared with: a home, found by the key's hash, which knows who has the
 * right. Its requests go the same way: to the home, and from there to that vertex. */

struct sim_directory_cost {
    double hops; /* of a request until it has joined the queue, */
    double way; /* and its length; 1 is the mean distance of two vertices */
};

/* Requests one after the other, by vertices that lie anywhere in a square. False: no memory. */
bool sim_directory_cost(
    const struct sim_directory_trial *trial, struct sim_directory_cost *cost_out);

/* ---- sim_directory_plot.c ---- */

enum { SIM_PLOT_SIZES = 6, SIM_PLOT_LOADS = SIM_LOAD_LOCAL + 1 };

struct sim_directory_curve {
    char name[32];
    bool is_baseline; /* dashed */
    double ways[SIM_PLOT_LOADS][SIM_PLOT_SIZES]; /* with 8, 16 and so on vertices */
};

/* An SVG with a panel for each load. False: the file cannot be written. */
bool sim_directory_plot(const char *path, const struct sim_directory_curve *curves, int count);

/* ---- sim_directory_report.c ---- */

struct sim_directory_options {
    uint64_t seed;
    uint32_t vertices; /* of the trees whose cost is measured */
    uint32_t runs;
    const char *json, *plot; /* NULL: no file */
    const char *trace; /* not NULL: only the first run takes place, and is written there */
};

/* Runs both, prints the tables. The exit code: 0, 1 a rule was broken. */
int sim_directory(const struct sim_directory_options *options);

#endif
