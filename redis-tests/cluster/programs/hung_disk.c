// Lets syncs wait while the file HUNG_DISK exists, as on a disk that does not answer. Used with LD_PRELOAD.
// If HUNG_DISK_MS is above 0, each sync waits only for that time.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>

static int sync_later(const char *name, int file) {
    const char *mark = getenv("HUNG_DISK");
    const char *limit = getenv("HUNG_DISK_MS");
    int limit_ms = limit ? atoi(limit) : 0;
    if (mark && limit_ms > 0 && access(mark, F_OK) == 0) usleep(1000 * limit_ms);
    while (mark && limit_ms == 0 && access(mark, F_OK) == 0) usleep(1000);
    int (*sync)(int) = (int (*)(int))dlsym(RTLD_NEXT, name);
    return sync(file);
}

int fsync(int file) { return sync_later("fsync", file); }

int fdatasync(int file) { return sync_later("fdatasync", file); }
