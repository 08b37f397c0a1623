#define _GNU_SOURCE
#include "storage/folder/cut_off.h"

#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/file.h"

void cut_off_remove_folder(int parent_fd, const char *name, int depth)
{
    DIR *folder = file_list_folder(parent_fd, name, O_NOFOLLOW);
    if (folder == NULL) return;
    for (struct dirent *entry = readdir(folder); entry != NULL; entry = readdir(folder)) {
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) continue;
        if (unlinkat(file_listing_fd(folder), entry->d_name, 0) != 0 && depth > 0)
            cut_off_remove_folder(file_listing_fd(folder), entry->d_name, depth - 1);
    }
    closedir(folder);
    (void)unlinkat(parent_fd, name, AT_REMOVEDIR); /* what is left over shows by its name */
}

static bool has_name(const char *name, const char *front)
{
    static const char word[] = "restore-";
    size_t size = strlen(front);
    return strncmp(name, front, size) == 0 && strlen(name + size) == strlen(CUT_OFF_TEMPLATE) &&
        strncmp(name + size, word, sizeof word - 1) == 0;
}

bool cut_off_is_one(int folder_fd, const char *name, const char *front, bool *moving_out)
{
    *moving_out = false;
    if (!has_name(name, front)) return false;
    int fd = openat(folder_fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
    bool over = fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) == 0;
    *moving_out = over && faccessat(fd, "identity", F_OK, 0) == 0;
    if (fd >= 0) close(fd);
    return over;
}

void cut_off_remove(int folder_fd, const char *front, bool moved)
{
    DIR *folder = file_list_folder(folder_fd, ".", 0);
    bool moving;
    if (folder == NULL) return;
    /* first: without the identity beside them they would pass for data that has lost it */
    if (moved) {
        cut_off_remove_folder(folder_fd, "db", 0);
        cut_off_remove_folder(folder_fd, "wal", 0);
    }
    for (struct dirent *entry = readdir(folder); entry != NULL; entry = readdir(folder)) {
        if (cut_off_is_one(folder_fd, entry->d_name, front, &moving))
            cut_off_remove_folder(folder_fd, entry->d_name, 1);
    }
    closedir(folder);
}
