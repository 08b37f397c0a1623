#include <criterion/criterion.h>

#include "base/memory_shares.h"

#define MIB (UINT64_C(1) << 20)

/* From 128 MiB to 1 TiB, with sizes that are no power of two. */
#define EACH_CONTAINER(bytes)                                                                      \
    for (uint64_t bytes = 128 * MIB; (bytes) <= MIB * MIB; (bytes) += (bytes) / 4)

Test(memory_shares, the_defaults_leave_a_quarter_of_the_container)
{
    EACH_CONTAINER(bytes)
    {
        struct container_shares shares = container_shares_of(bytes);
        cr_assert_leq(shares.memory + shares.client_memory + shares.script_memory, bytes / 4 * 3);
        cr_assert_lt(shares.memory_max + shares.client_memory, bytes);
        cr_assert_lt(2 * shares.replicated_write, bytes);
    }
}

Test(memory_shares, all_shares_of_clients_fit_beside_the_store_and_a_script)
{
    EACH_CONTAINER(bytes)
    {
        struct container_shares node = container_shares_of(bytes);
        struct client_shares shares = client_shares_of(node.client_memory, bytes);
        /* Queued input and that of the I/O threads are the first bytes of commands, as allowances are. */
        uint64_t first_bytes = shares.allowances > shares.queued_input + shares.io_threads
            ? shares.allowances
            : shares.queued_input + shares.io_threads;
        uint64_t clients =
            shares.total + first_bytes + shares.forwarded + 2 * shares.strangers + shares.tracking;
        cr_assert_leq(node.memory + node.script_memory + clients, bytes, "%llu MiB",
            (unsigned long long)(bytes / MIB));
    }
}

Test(memory_shares, the_largest_value_can_be_written_and_read)
{
    EACH_CONTAINER(bytes)
    {
        struct container_shares node = container_shares_of(bytes);
        struct client_shares shares = client_shares_of(node.client_memory, bytes);
        cr_assert(shares.unpaced < shares.paced && shares.paced < shares.pool);
        cr_assert_lt(shares.pool, shares.total);
        cr_assert(shares.value <= shares.write && shares.write <= shares.command);
        cr_assert(shares.value <= shares.pool && shares.value <= shares.work);
        cr_assert_leq(shares.write, node.replicated_write);
    }
}

Test(memory_shares, an_unknown_container_limits_no_command)
{
    cr_assert_eq(command_memory(0, MIB, 512 * MIB), 512 * MIB);
    cr_assert_eq(command_memory(256 * MIB, MIB, 512 * MIB), 64 * MIB);
    cr_assert_eq(command_memory(256 * MIB, 100 * MIB, 512 * MIB), 100 * MIB);
}
