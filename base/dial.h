#ifndef BASE_DIAL_H
#define BASE_DIAL_H

/* Connects over TCP to "host:port" or "[::1]:port", blocking. Connecting, and each later send and receive, fail after
 * `timeout_s` (0: never). Returns the socket, or -1 and the reason. */
int dial(const char *address, unsigned timeout_s, const char **reason_out);

#endif
