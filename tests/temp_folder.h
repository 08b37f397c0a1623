#ifndef TESTS_TEMP_FOLDER_H
#define TESTS_TEMP_FOLDER_H

#include <stdio.h>
#include <stdlib.h>

/* Makes a new folder below TMPDIR for what a test writes; the test removes it. False: that is not possible. */
static inline bool temp_folder(char *at, size_t size, const char *name)
{
    const char *parent = getenv("TMPDIR");
    int length = snprintf(at, size, "%s/duramen-%s-XXXXXX", parent == NULL ? "/tmp" : parent, name);
    return length > 0 && (size_t)length < size && mkdtemp(at) != NULL;
}

#endif
