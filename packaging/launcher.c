#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

/* bin/duramen of the tarball, linked statically. An executable names its dynamic loader by an absolute path, so only a
 * launcher can start the program with the tarball's own loader and C library, wherever the tarball is unpacked. */

enum { EXIT_CANNOT_RUN = 127, OWN_ARGUMENTS = 7 };

/* The libraries look for CA certificates where Debian keeps them. */
static void find_certificates(void)
{
    static const char *const bundles[] = {"/etc/ssl/certs/ca-certificates.crt",
        "/etc/pki/tls/certs/ca-bundle.crt", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
        "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"};
    if (access("/usr/lib/ssl/certs", F_OK) == 0) return;
    for (size_t i = 0; i < sizeof bundles / sizeof *bundles; i++) {
        /* NOLINTNEXTLINE(concurrency-mt-unsafe): there is one thread */
        if (access(bundles[i], R_OK) == 0 && setenv("SSL_CERT_FILE", bundles[i], 0) == 0) return;
    }
}

int main(int argc, char **argv)
{
    char self[PATH_MAX], folder[PATH_MAX + 32], loader[PATH_MAX + 64], program[PATH_MAX + 64];
    /* unlike /proc/self/exe, this is there in an empty root */
    const char *started =
        (const char *)getauxval(AT_EXECFN); /* NOLINT(performance-no-int-to-ptr) */
    if (argc < 1 || started == NULL || realpath(started, self) == NULL) {
        perror("duramen: cannot find its own path");
        return EXIT_CANNOT_RUN;
    }
    int size = (int)(strrchr(self, '/') - self);
    (void)snprintf(folder, sizeof folder, "%.*s/../lib/duramen", size, self);
    /* the process gets the name of the loader's file */
    (void)snprintf(loader, sizeof loader, "%s/duramen", folder);
    (void)snprintf(program, sizeof program, "%s/program", folder);

    char *own[OWN_ARGUMENTS] = {self, (char[]){"--inhibit-cache"}, (char[]){"--library-path"},
        (char[]){"$ORIGIN"}, (char[]){"--argv0"}, self, program};
    char **all = (char **)calloc(OWN_ARGUMENTS + (size_t)argc, sizeof *all);
    if (all != NULL) {
        memcpy((void *)all, (const void *)own, sizeof own);
        memcpy((void *)(all + OWN_ARGUMENTS), (const void *)(argv + 1), (size_t)argc * sizeof *all);
        find_certificates();
        execv(loader, all);
    }
    perror(loader);
    free((void *)all);
    return EXIT_CANNOT_RUN;
}
