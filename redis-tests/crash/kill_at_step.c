// With LD_PRELOAD, kills the process just before its change of a file with the number KILL_AT_STEP.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static atomic_int steps;

static void step(void) {
    if (++steps == atoi(getenv("KILL_AT_STEP"))) {
        kill(getpid(), SIGKILL);
        pause();
    }
}

// Sockets and the log do not count.
static void step_in(int file) {
    struct stat found;
    if (file > STDERR_FILENO && fstat(file, &found) == 0 && S_ISREG(found.st_mode)) step();
}

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

ssize_t write(int file, const void *bytes, size_t count) {
    step_in(file);
    return REAL(write)(file, bytes, count);
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t offset) {
    step_in(file);
    return REAL(pwrite64)(file, bytes, count, offset);
}

int ftruncate64(int file, off64_t length) {
    step();
    return REAL(ftruncate64)(file, length);
}

// A sync follows each change that matters, so this kills just after that change.
int fsync(int file) {
    step();
    return REAL(fsync)(file);
}

int fdatasync(int file) {
    step();
    return REAL(fdatasync)(file);
}

int rename(const char *from, const char *to) {
    step();
    return REAL(rename)(from, to);
}

int unlink(const char *path) {
    step();
    return REAL(unlink)(path);
}
