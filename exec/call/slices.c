#include "exec/call/slices.h"

#include <stdlib.h>

bool slices_init(struct slices *slices, const struct call *call)
{
    uint32_t count = call->argc - 1;
    size_t bytes = count * sizeof(struct bytes) + arguments_size(count, call->argv + 1);
    *slices = (struct slices){0};
    if (count == 0) return true;
    struct bytes *argv = client_is_greedy(call->client, bytes) ? NULL : malloc(bytes);
    if (argv == NULL) return false;
    arguments_copy(argv, count, call->argv + 1);
    *slices = (struct slices){.argv = argv, .count = count, .bytes = bytes};
    return true;
}

void slices_deinit(struct slices *slices)
{
    free(slices->argv);
    *slices = (struct slices){0};
}

uint32_t slices_next(struct slices *slices, const struct bytes **argv_out)
{
    uint32_t first = slices->taken;
    for (size_t bytes = 0;
        !slices_done(slices) && slices->taken - first < SLICE_ARGUMENTS && bytes < SLICE_BYTES;)
        bytes += slices->argv[slices->taken++].size;
    *argv_out = slices->argv == NULL ? NULL : slices->argv + first;
    return slices->taken - first;
}
