#ifndef STORAGE_LMDB_LMDB_VERSION_H
#define STORAGE_LMDB_LMDB_VERSION_H

/* NULL if the LMDB that the program has loaded has the file format of 0.9; else its name and version. With such a
 * library every store would look damaged. */
const char *lmdb_version_if_unusable(void);

#endif
