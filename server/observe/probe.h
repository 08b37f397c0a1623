#ifndef SERVER_OBSERVE_PROBE_H
#define SERVER_OBSERVE_PROBE_H

/* What the program's commands send first on each connection, to learn which front end they have reached, and that its
 * node lives (decision 70). Both front ends refuse it, but neither counts that: it is not a client's mistake.
 *
 * It is a well-framed HTTP request with an unknown method, and for RESP, because of its quotes, an unknown command of
 * two words. So older nodes refuse it, too, and none takes it for a protocol error or a browser's attack. It is longer
 * than the head of a message between nodes, so that a peer address closes the connection and does not wait. */

#define PROBE_PATH                                                                                 \
    "/a-duramen-command-asks-whether-this-is-the-resp-or-the-http-address-of-a-node"               \
    "-and-expects-an-error-for-an-answer'"
#define PROBE_REQUEST "'PROBE " PROBE_PATH " HTTP/1.0\r\n\r\n"
/* The refusal has this word while a long command, of any member, may be delaying replies. It is also a header
 * of each HTTP request's refusal for a long command. */
#define PROBE_BUSY "Duramen-Busy"

#endif
