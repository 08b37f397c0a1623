#ifndef TESTS_LIB_ADDRESS_SPACE_H
#define TESTS_LIB_ADDRESS_SPACE_H

#include <criterion/criterion.h>
#include <sys/resource.h>

/* Limits the address space of this process. qemu-user ignores that, so the test is then skipped. */
static inline void limit_address_space(rlim_t bytes)
{
    struct rlimit limit;
    cr_assert_eq(getrlimit(RLIMIT_AS, &limit), 0);
    limit.rlim_cur = bytes;
    cr_assert(setrlimit(RLIMIT_AS, &limit) == 0 && getrlimit(RLIMIT_AS, &limit) == 0);
    if (limit.rlim_cur != bytes) cr_skip_test("the address space cannot be limited here");
}

#endif
