/*
 * udp-flows RATE PORT ADDRESS...
 *
 * Sends RATE numbered datagrams per second to `echo-task`, spread over six flows that use the IPv4 addresses in turn.
 * Prints a line on standard error when it starts, and on SIGTERM a report as JSON (`DatagramReport` in
 * test/chaos/restart/clients.ts).
 *
 * The kernel timestamps each echo, so the program wakes only to send, and its own delays are not counted as gaps.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define FLOWS 6
#define DATAGRAMS_MAX (1 << 23)
#define TEXT_BYTES 128
/* How long the last echoes may take. */
#define LINGER_MS 5000

struct flow {
  int fd;
  struct sockaddr_in to;
  long sent;
  /* The number after the highest one that was echoed. */
  long next;
  char slot[TEXT_BYTES];
  double sent_ms[DATAGRAMS_MAX];
  char is_echoed[DATAGRAMS_MAX];
};

static struct flow flows[FLOWS];
static double start_ms, gap_ms, gap_at_ms;
static long moves;
static volatile sig_atomic_t is_ending;

static double to_ms(const struct timespec* t) { return t->tv_sec * 1e3 + t->tv_nsec / 1e6; }

/* Reads the clock of SO_TIMESTAMPNS. */
static double now_ms(void) {
  struct timespec t;
  clock_gettime(CLOCK_REALTIME, &t);
  return to_ms(&t);
}

static void on_term(int signal) { is_ending = signal; }

static void open_flow(struct flow* flow, const char* address, int port) {
  const int on = 1, buffer_bytes = 1 << 20;
  flow->to = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(port)};
  if (inet_pton(AF_INET, address, &flow->to.sin_addr) != 1) errx(2, "invalid address %s", address);
  flow->fd = socket(AF_INET, SOCK_DGRAM, 0);
  if (setsockopt(flow->fd, SOL_SOCKET, SO_TIMESTAMPNS, &on, sizeof on) < 0) err(1, "socket");
  setsockopt(flow->fd, SOL_SOCKET, SO_RCVBUF, &buffer_bytes, sizeof buffer_bytes);
}

static void send_next(struct flow* flow) {
  if (flow->sent == DATAGRAMS_MAX) errx(1, "too many datagrams: lower the rate");
  char text[TEXT_BYTES];
  const int bytes = sprintf(text, "%ld", flow->sent);
  flow->sent_ms[flow->sent++] = now_ms();
  sendto(flow->fd, text, bytes, 0, (struct sockaddr*)&flow->to, sizeof flow->to);
}

static void end_gap(struct flow* flow, long next, double at_ms) {
  if (next <= flow->next) return;
  if (at_ms - flow->sent_ms[flow->next] > gap_ms) {
    gap_ms = at_ms - flow->sent_ms[flow->next];
    gap_at_ms = at_ms - start_ms;
  }
  flow->next = next;
}

static void read_echoes(struct flow* flow) {
  for (;;) {
    char text[TEXT_BYTES] = "", *slot;
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(struct timespec))];
    struct iovec part = {text, sizeof text - 1};
    struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1};
    message.msg_control = control;
    message.msg_controllen = sizeof control;
    if (recvmsg(flow->fd, &message, MSG_DONTWAIT) < 0) return;
    const long number = strtol(text, &slot, 10);
    if (number < 0 || number >= flow->sent || *slot != ' ') errx(1, "wrong echo: %s", text);
    moves += flow->slot[0] != 0 && strcmp(slot, flow->slot) != 0;
    strcpy(flow->slot, slot);
    flow->is_echoed[number] = 1;
    struct timespec arrival;
    memcpy(&arrival, CMSG_DATA(CMSG_FIRSTHDR(&message)), sizeof arrival);
    end_gap(flow, number + 1, to_ms(&arrival));
  }
}

static void report(double rate) {
  const double end_ms = now_ms() + LINGER_MS;
  long sent = 0, lost = 0, longest_series = 0;
  for (struct flow* flow = flows; flow < flows + FLOWS; flow += 1) {
    do {
      usleep(10000);
      read_echoes(flow);
    } while (flow->next < flow->sent && now_ms() < end_ms);
    end_gap(flow, flow->sent, now_ms());
    sent += flow->sent;
    for (long i = 0, series = 0; i < flow->sent; i += 1) {
      lost += !flow->is_echoed[i];
      series = flow->is_echoed[i] ? 0 : series + 1;
      if (series > longest_series) longest_series = series;
    }
  }
  printf("{\"datagrams\":%ld,\"lostDatagrams\":%ld,\"moves\":%ld,", sent, lost, moves);
  printf("\"lossMs\":%.0f,", longest_series * FLOWS * 1e3 / rate);
  printf("\"gapMs\":%.0f,\"gapAtMs\":%.0f}\n", gap_ms, gap_at_ms);
}

int main(int argc, char** argv) {
  if (argc < 4 || atof(argv[1]) < 1) errx(2, "usage: udp-flows RATE PORT ADDRESS...");
  const double rate = atof(argv[1]);
  for (int i = 0; i < FLOWS; i += 1) open_flow(&flows[i], argv[3 + i % (argc - 3)], atoi(argv[2]));
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  signal(SIGTERM, on_term);
  start_ms = now_ms();
  fputs("load started\n", stderr);
  for (long sent = 0; !is_ending; sent += 1) {
    const double wait_ms = start_ms + sent * 1e3 / rate - now_ms();
    if (wait_ms > 0) usleep(wait_ms * 1e3);
    read_echoes(&flows[sent % FLOWS]);
    send_next(&flows[sent % FLOWS]);
  }
  report(rate);
  return 0;
}
