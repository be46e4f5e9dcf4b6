// A disk that keeps only what was synced, and a power switch. Used with LD_PRELOAD by rack.py.
//
// When a sync ends, the data of the file, or the names in the directory, are copied to the folder RACK_DURABLE, under the
// number of the inode. The files must be on tmpfs, which uses no such number twice.

#define _GNU_SOURCE
#include <dirent.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define MACHINES 8

// Shared by all nodes and the test. `Control` in rack.py describes the fields.
static struct control {
    double sync_s[MACHINES], stalled_until_s[MACHINES];
    int pids[MACHINES], is_dark[MACHINES];
    int is_steady, watched, armed, victims, syncs_left, cuts_after_sync;
    char first[32], counted[32], ignored[32], cut_at[96];
} *control;

// What a file has received since its last sync. Without `has_copy`, the next sync copies all of it.
static struct file {
    ino_t inode;
    off_t low, high;
    int has_copy;
    pthread_mutex_t syncing;
} files[65536];
static pthread_mutex_t table = PTHREAD_MUTEX_INITIALIZER;

static int machine;

__attribute__((constructor)) static void start(void) {
    int shared = open(getenv("RACK_CONTROL"), O_RDWR);
    control = mmap(0, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, shared, 0);
    close(shared);
    machine = atoi(getenv("RACK_MACHINE"));
    srand48(getpid());
}

static double now_s(void) {
    struct timespec time;
    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

int clock_gettime(clockid_t id, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, id, time);
    if (id == CLOCK_REALTIME) time->tv_sec -= atoi(getenv("RACK_CLOCK_BACK_S"));
    return result;
}

// The caller must unlock the table.
static struct file *lock_file(int fd) {
    struct stat status;
    fstat(fd, &status);
    pthread_mutex_lock(&table);
    struct file *file = files;
    while (file->inode && file->inode != status.st_ino) file++;
    file->inode = status.st_ino;
    return file;
}

ssize_t pwrite64(int fd, const void *data, size_t size, off_t at) {
    ssize_t written = syscall(SYS_pwrite64, fd, data, size, at);
    if (written <= 0) return written;
    struct file *file = lock_file(fd);
    if (!file->high || at < file->low) file->low = at;
    if (at + written > file->high) file->high = at + written;
    pthread_mutex_unlock(&table);
    return written;
}

static void forget_copy(int fd) {
    lock_file(fd)->has_copy = 0;
    pthread_mutex_unlock(&table);
}

int ftruncate64(int fd, off_t size) {
    int result = syscall(SYS_ftruncate, fd, size);
    if (!result) forget_copy(fd);
    return result;
}

int open64(const char *path, int flags, ...) {
    va_list more;
    va_start(more, flags);
    int fd = syscall(SYS_openat, AT_FDCWD, path, flags, va_arg(more, int));
    va_end(more);
    if (fd >= 0 && flags & O_TRUNC) forget_copy(fd);
    return fd;
}

// No sync of the victims ends any more, and their processes fall silent without closing a connection.
static void cut_power(const char *path) {
    for (int victim = 0; victim < MACHINES; victim++) control->is_dark[victim] |= control->victims >> victim & 1;
    const char *when = control->cuts_after_sync ? "after" : "in";
    snprintf(control->cut_at, sizeof control->cut_at, "%s %.40s of node %d", when, strrchr(path, '/') + 1, machine);
    for (int step = 1; step <= MACHINES; step++) {
        int victim = (machine + step) % MACHINES, pid = control->pids[victim];
        if (control->is_dark[victim] && pid > 0) kill(pid, SIGSTOP);
    }
}

// Whether the power fails at this sync.
static int counts_down(const char *path) {
    int own = 1 << machine;
    if (control->watched & own && !fnmatch(control->first, path, 0)) __sync_fetch_and_or(&control->armed, own);
    if (!(control->armed & own) || fnmatch(control->counted, path, FNM_EXTMATCH)) return 0;
    return __sync_sub_and_fetch(&control->syncs_left, 1) == 0;
}

static void copy_names(int from, int to) {
    DIR *directory = fdopendir(dup(from));
    for (struct dirent *entry; (entry = readdir(directory));)
        if (entry->d_name[0] != '.') dprintf(to, "%s %lu %d\n", entry->d_name, entry->d_ino, entry->d_type == DT_DIR);
    closedir(directory);
}

// Skips zeros, because the journal reserves large files.
static void copy_data(int from, int to, off_t size) {
    char piece[65536];
    off_t at = 0, length;
    for (; (at = lseek(from, at, SEEK_DATA)) >= 0 && (length = pread(from, piece, sizeof piece, at)) > 0; at += length)
        if (piece[0] || memcmp(piece, piece + 1, length - 1)) syscall(SYS_pwrite64, to, piece, length, at);
    syscall(SYS_ftruncate, to, size);
}

static void wait_for_disk(void) {
    double luck = drand48(), factor = control->is_steady ? 1 : luck < 0.02 ? 5 : 0.2 + 1.4 * luck;
    double end_s = now_s() + control->sync_s[machine] * factor;
    while (now_s() < end_s) usleep(end_s - now_s() > 0.005 ? 5000 : 300);
    while (now_s() < control->stalled_until_s[machine]) usleep(5000);
    while (control->is_dark[machine]) pause();
}

int fsync(int fd) {
    char self[32], path[512] = "", durable[256], draft[260], *range = 0;
    sprintf(self, "/proc/self/fd/%d", fd);
    if (readlink(self, path, sizeof path - 1) < 0) return -1;
    int cuts = counts_down(path), is_ignored = !fnmatch(control->ignored, path, 0);
    if (cuts && !control->cuts_after_sync) cut_power(path);

    // A sync covers only what was written before it began.
    struct file *file = lock_file(fd);
    pthread_mutex_unlock(&table);
    pthread_mutex_lock(&file->syncing);
    struct stat status;
    fstat(fd, &status);
    pthread_mutex_lock(&table);
    off_t low = file->low, length = file->high - low;
    int is_whole = !file->has_copy || !file->high || S_ISDIR(status.st_mode);
    if (!is_ignored) file->high = 0, file->has_copy = 1;
    pthread_mutex_unlock(&table);

    snprintf(durable, sizeof durable, "%s/%lu", getenv("RACK_DURABLE"), status.st_ino);
    sprintf(draft, "%s.new", durable);
    int from = open(self, O_RDONLY), to = open(is_whole ? draft : durable, O_WRONLY | O_CREAT | O_TRUNC * is_whole, 0600);
    if (S_ISDIR(status.st_mode)) copy_names(from, to);
    else if (is_whole) copy_data(from, to, status.st_size);
    else length = pread(from, range = malloc(length), length, low);

    wait_for_disk();
    if (!is_ignored && is_whole) rename(draft, durable);
    if (!is_ignored && !is_whole) {
        syscall(SYS_pwrite64, to, range, length, low);
        syscall(SYS_ftruncate, to, status.st_size);
    }
    close(from), close(to), free(range);
    pthread_mutex_unlock(&file->syncing);
    if (cuts && control->cuts_after_sync) cut_power(path);
    return 0;
}

int fdatasync(int fd) { return fsync(fd); }
