#ifndef TESTS_SERVER_PLAYED_SERVER_H
#define TESTS_SERVER_PLAYED_SERVER_H

#include <criterion/criterion.h>

#include "server/redis/command.h"
#include "tests/server/fake_node.h"

/* Sessions of a server whose node, and whose turns, a test controls. */

extern struct fixture {
    struct server server;
    struct node *node;
    bool ends_turns; /* false: sessions keep their output */
} *fixture;

/* Of a suite. */
void start(void);
void finish(void);

void turn(void);
/* Returns a client's end of a new connection. */
int dial(void);
void say(int fd, const char *text);
/* What has come within a few turns; valid until the next call. */
const char *heard(int fd);
/* The oldest request is answered by the node that leads its range. */
void answer(enum node_outcome outcome);
void decide(ticket_t ticket, enum ticket_state state);

#define EXPECT(fd, wanted) cr_assert_str_eq(heard(fd), wanted)
#define ASK(fd, text, wanted)                                                                      \
    do {                                                                                           \
        say(fd, text);                                                                             \
        EXPECT(fd, wanted);                                                                        \
    } while (0)

#endif
