/* Slow links and slow disks for lab.py, which sets them in the file CONTROL.
 *
 *   lab CONTROL wire FD...               carries IP packets between TUN devices; the address of host N ends with N + 1
 *   lab CONTROL disk HOST PROGRAM ARG... runs a program whose syncs only wait. With seccomp, so that it works for Go.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { HOSTS = 4, PACKET_BYTES = 1500, PARALLEL_SYNCS = 4 };

/* In seconds. Points in time are those of the monotonic clock. */
static volatile struct {
    double delay[HOSTS][HOSTS], sync[HOSTS], stalled_until[HOSTS], silent_until;
} *control;

struct packet {
    struct packet *next;
    double due;
    ssize_t size;
    unsigned char data[PACKET_BYTES];
};

static struct link {
    struct packet *first, *last;
} links[HOSTS][HOSTS];

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void receive(int from, int device) {
    struct packet packet = {0};
    while ((packet.size = read(device, packet.data, PACKET_BYTES)) >= 20) {
        int to = packet.data[19] - 1;
        if (packet.data[0] >> 4 != 4 || to < 0 || to >= HOSTS || now() < control->silent_until) continue;
        packet.due = now() + control->delay[from][to];
        struct link *link = &links[from][to];
        struct packet *copy = memcpy(malloc(sizeof packet), &packet, sizeof packet);
        *(link->first ? &link->last->next : &link->first) = copy;
        link->last = copy;
    }
}

/* Returns the time until the next packet is due, or `wait` if that is less. */
static double deliver(struct link *link, int device, double wait) {
    for (struct packet *packet; (packet = link->first); free(packet)) {
        double left = packet->due - now();
        if (left > 0) return left < wait ? left : wait;
        if (write(device, packet->data, packet->size) < 0) warn("a packet is lost");
        link->first = packet->next;
    }
    return wait;
}

static _Noreturn void wire(char **descriptors) {
    struct pollfd devices[HOSTS];
    for (int host = 0; host < HOSTS; host++) devices[host] = (struct pollfd){atoi(descriptors[host]), POLLIN, 0};
    for (;;) {
        double wait = 0.5;
        for (int from = 0; from < HOSTS; from++)
            for (int to = 0; to < HOSTS; to++) wait = deliver(&links[from][to], devices[to].fd, wait);
        ppoll(devices, HOSTS, &(struct timespec){0, wait * 1e9}, NULL);
        for (int from = 0; from < HOSTS; from++)
            if (devices[from].revents) receive(from, devices[from].fd);
    }
}

static _Noreturn void answer_syncs(int listener, int host) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    for (;;) {
        struct seccomp_notif sync = {0};
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &sync)) continue;
        usleep(control->sync[host] * 1e6);
        for (double left; (left = control->stalled_until[host] - now()) > 0;) usleep(left * 1e6);
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &(struct seccomp_notif_resp){.id = sync.id});
    }
}

static _Noreturn void disk(int host, char **command) {
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
    int listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
    if (listener < 0) err(1, "seccomp");
    for (int count = 0; count < PARALLEL_SYNCS; count++)
        if (fork() == 0) answer_syncs(listener, host);
    execvp(command[0], command);
    err(1, "%s", command[0]);
}

int main(int count, char **words) {
    if (count < 5) errx(2, "too few arguments");
    control = mmap(NULL, sizeof *control, PROT_READ, MAP_SHARED, open(words[1], O_RDONLY | O_CLOEXEC), 0);
    if (control == MAP_FAILED) err(1, "%s", words[1]);
    if (strcmp(words[2], "wire") == 0) wire(words + 3);
    disk(atoi(words[3]), words + 4);
}
