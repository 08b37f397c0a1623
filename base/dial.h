#ifndef BASE_DIAL_H
#define BASE_DIAL_H

struct addrinfo;

/* Connects over TCP to "host:port" or "[::1]:port", blocking. Connecting, and each later send and receive, fail after
 * `timeout_s` (0: never). Returns the socket, or -1 and the reason. */
int dial(const char *address, unsigned timeout_s, const char **reason_out);
/* Calls getaddrinfo() for an address of that form, which must have its colon, and returns that function's code. */
int dial_resolve(const char *address, struct addrinfo **list_out);
/* Returns whether the resolver says that the host of "host:port" does not exist. False after a temporary failure. */
bool dial_is_unknown(const char *address);

#endif
