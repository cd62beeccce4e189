// An LD_PRELOAD library that makes a server leak: memory for each connection that it accepts, and sometimes a file
// descriptor and a thread.
#define _GNU_SOURCE
#include <pthread.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { LEAKED_BYTES = 64 * 1024, CONNECTIONS_PER_THREAD = 4 };

static void *wait_forever(void *unused) {
    for (;;) pause();
    return unused;
}

int accept4(int listener, void *address, void *length, int flags) {
    static int accepted;
    int connection = syscall(SYS_accept4, listener, address, length, flags);
    if (connection < 0) return connection;
    char *leaked = malloc(LEAKED_BYTES);
    for (int index = 0; index < LEAKED_BYTES; index++) leaked[index] = index;
    pthread_t thread;
    if (++accepted % CONNECTIONS_PER_THREAD == 0 && dup(STDERR_FILENO) >= 0) {
        pthread_create(&thread, NULL, wait_forever, NULL);
    }
    return connection;
}
