/*
 * gap-probe ADDR PORT: sends a numbered datagram to a UDP echo server every 2 ms, and prints the longest traffic gap.
 *
 * A gap runs from sending a datagram until the echo of that datagram or a later one arrives, so it covers both loss
 * and queueing. After SIGTERM the probe continues until its next datagram is echoed, so an open gap counts in full.
 * It prints a line on standard error at the first echo, and fails after two minutes.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define INTERVAL_MS 2
#define DATAGRAMS_MAX 60000

static double sent_ms[DATAGRAMS_MAX];
static volatile sig_atomic_t stop_signal;

static void on_signal(int number) { stop_signal = number; }

static double now_ms(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return (double)t.tv_sec * 1e3 + (double)t.tv_nsec / 1e6;
}

int main(int argc, char** argv) {
  struct sockaddr_in to = {.sin_family = AF_INET};
  if (argc != 3 || inet_pton(AF_INET, argv[1], &to.sin_addr) != 1) {
    fprintf(stderr, "usage: gap-probe IPV4_ADDRESS PORT\n");
    return 2;
  }
  to.sin_port = htons((uint16_t)atoi(argv[2]));
  struct pollfd peer = {.fd = socket(AF_INET, SOCK_DGRAM | SOCK_NONBLOCK, 0), .events = POLLIN};
  if (connect(peer.fd, (struct sockaddr*)&to, sizeof to)) {
    perror("gap-probe: connect");
    return 1;
  }
  signal(SIGTERM, on_signal);
  uint32_t sent = 0, oldest_pending = 0, last = DATAGRAMS_MAX, echo;
  double gap_ms = 0;
  while (oldest_pending <= last) {
    if (sent == DATAGRAMS_MAX) {
      fprintf(stderr, "gap-probe: timed out\n");
      return 1;
    }
    if (stop_signal && last == DATAGRAMS_MAX) last = sent;
    if (sent == 0 || now_ms() - sent_ms[sent - 1] >= INTERVAL_MS) {
      sent_ms[sent] = now_ms();
      send(peer.fd, &sent, sizeof sent, 0);
      sent++;
    }
    poll(&peer, 1, INTERVAL_MS);
    while (recv(peer.fd, &echo, sizeof echo, 0) == sizeof echo) {
      if (echo < oldest_pending || echo >= sent) continue;
      double waited_ms = now_ms() - sent_ms[oldest_pending];
      if (oldest_pending == 0) fprintf(stderr, "started\n");
      else if (waited_ms > gap_ms) gap_ms = waited_ms;
      oldest_pending = echo + 1;
    }
  }
  printf("%.1f\n", gap_ms);
  return 0;
}
