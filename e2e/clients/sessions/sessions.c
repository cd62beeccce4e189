// Holds sessions of Apache's C client. e2e/tests/kubernetes/clients/sessions.rs describes the arguments and the output.

#define THREADED
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <zookeeper/zookeeper.h>

static useconds_t interval_us;

static void report(const char *name, const char *state) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  dprintf(STDOUT_FILENO, "session %s %lld %s\n", name, now.tv_sec * 1000LL + now.tv_nsec / 1000000, state);
}

static void on_state(zhandle_t *client, int type, int state, const char *path, void *name) {
  report(name, state == ZOO_CONNECTED_STATE ? "CONNECTED" : state == ZOO_EXPIRED_SESSION_STATE ? "LOST" : "SUSPENDED");
}

static void on_change(zhandle_t *client, int type, int state, const char *path, void *notified) {
  if (type == ZOO_CHANGED_EVENT) sem_post(notified);
}

// Repeats a request until it succeeds. Returns from the calling function if the session has expired.
#define RETRY(request)                    \
  while ((request) != ZOK) {              \
    report(name, "FAILED");               \
    if (is_unrecoverable(client)) return; \
    usleep(10000);                        \
  }

static void write_until_expired(const char *name, zhandle_t *client, sem_t *notified) {
  char path[64];
  RETRY(zoo_create(client, "/session-", "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL_SEQUENTIAL, path, sizeof path))
  for (;;) {
    RETRY(zoo_wexists(client, path, on_change, notified, NULL))
    usleep(interval_us);
    RETRY(zoo_set(client, path, "", 0, -1))
    sem_wait(notified);
    report(name, "WROTE");
  }
}

static void *hold(void *argument) {
  char *rest = argument;
  char *name = strsep(&rest, "=");
  int timeout_ms = atoi(strsep(&rest, "="));
  zhandle_t *client;
  while ((client = zookeeper_init(rest, on_state, timeout_ms, NULL, name, 0))) {
    sem_t notified;
    sem_init(&notified, 0, 0);
    write_until_expired(name, client, &notified);
    // The library's thread must report the expiry before the handle is closed.
    usleep(interval_us);
    zookeeper_close(client);
  }
  perror(name);
  return NULL;
}

int main(int count, char **arguments) {
  interval_us = atol(arguments[1]) * 1000;
  for (int index = 2; index < count; index++) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, hold, arguments[index]) != 0) return 1;
  }
  pause();
}
