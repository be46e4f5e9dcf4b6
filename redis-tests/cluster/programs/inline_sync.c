// A disk that syncs at once, except for a fault that only an I/O thread can trigger. Used with LD_PRELOAD.
//
// The target of the link FAULT names the fault, and each one appends a byte to the file HITS:
//   hang    the sync waits until the link is gone
//   error   it then fails
//   slow    it takes 25 ms
//   full    the write fails, and so do those of all threads until the link is gone

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

static _Atomic int is_full;

static int has_fault(const char *name) {
    char target[16] = {0};
    return readlink(getenv("FAULT"), target, sizeof target - 1) > 0 && strcmp(target, name) == 0;
}

static int is_hit_by(const char *name) {
    char thread[16] = {0};
    prctl(PR_GET_NAME, thread);
    if (strncmp(thread, "io-", 3) != 0 || !has_fault(name)) return 0;

    int hits = open(getenv("HITS"), O_WRONLY | O_APPEND);
    if (write(hits, "x", 1) != 1) abort();
    close(hits);
    return 1;
}

int fdatasync(int file) {
    (void)file;
    int fails = is_hit_by("error");
    if (fails || is_hit_by("hang")) {
        while (has_fault("error") || has_fault("hang")) usleep(1000);
    }
    if (is_hit_by("slow")) usleep(25000);
    if (fails) errno = EIO;
    return fails ? -1 : 0;
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t offset) {
    if (is_hit_by("full")) is_full = 1;
    if (is_full && has_fault("full")) {
        errno = ENOSPC;
        return -1;
    }
    return syscall(SYS_pwrite64, file, bytes, count, offset);
}
