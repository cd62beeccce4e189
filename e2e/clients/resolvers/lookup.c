// Prints the first address of a host name, or "none", and the milliseconds that the lookup took.
#include <netdb.h>
#include <stdio.h>
#include <time.h>

static long now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

int main(int count, char **arguments) {
  char address[NI_MAXHOST] = "none";
  struct addrinfo *found;
  long start_ms = now_ms();
  if (count == 2 && getaddrinfo(arguments[1], NULL, NULL, &found) == 0) {
    getnameinfo(found->ai_addr, found->ai_addrlen, address, sizeof address, NULL, 0, NI_NUMERICHOST);
  }
  printf("%s %ld\n", address, now_ms() - start_ms);
}
