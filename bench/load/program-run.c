/*
 * Captures the frames of a load, and times tc programs on them with BPF_PROG_TEST_RUN, which sends nothing.
 *
 *   program-run capture MILLISECONDS              for each link, its count of received frames and one of the usual length
 *   program-run time ROUNDS (NETNS LINK ID HEX)…  for each round, the verdict and the nanoseconds of each program
 *
 * NETNS is a path, LINK an interface index in it, and ID that of a program. Each line of the output is JSON.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "percentile.h"

#define FRAME_BYTES_MAX 1600
#define LINKS_MAX 256
#define JOBS_MAX 64
/* A round takes the median of this many runs, so an interrupt does not count. */
#define RUNS 51

struct frame {
  uint8_t bytes[FRAME_BYTES_MAX];
  size_t length;
};

struct job {
  int netns, link, program, verdict;
  struct frame frame;
};

static int check(long result, const char* what) {
  if (result >= 0) return (int)result;
  fprintf(stderr, "program-run: %s: %s\n", what, strerror(errno));
  exit(1);
}

static long now_ms(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

/* A packet socket sees a frame before the tc programs do. The majority vote of Boyer and Moore finds the usual length. */
static int capture(long milliseconds) {
  static struct {
    struct frame frame;
    int count, lead;
  } links[LINKS_MAX];
  struct pollfd in = {check(socket(AF_PACKET, SOCK_RAW, htons(ETH_P_ALL)), "socket"), POLLIN, 0};
  for (long end = now_ms() + milliseconds; now_ms() < end;) {
    if (poll(&in, 1, 1) <= 0) continue;
    struct frame frame;
    struct sockaddr_ll from;
    socklen_t size = sizeof from;
    frame.length = check(
        recvfrom(in.fd, frame.bytes, FRAME_BYTES_MAX, 0, (struct sockaddr*)&from, &size), "recv");
    if (from.sll_pkttype == PACKET_OUTGOING || from.sll_ifindex >= LINKS_MAX) continue;
    typeof(*links)* link = &links[from.sll_ifindex];
    link->count++;
    link->lead += link->lead == 0 || link->frame.length == frame.length ? 1 : -1;
    if (link->lead > 0 && (link->lead == 1 || link->frame.length == frame.length))
      link->frame = frame;
  }
  for (int i = 0; i < LINKS_MAX; i++) {
    if (links[i].count == 0) continue;
    printf("{\"link\":%d,\"count\":%d,\"hex\":\"", i, links[i].count);
    for (size_t at = 0; at < links[i].frame.length; at++) printf("%02x", links[i].frame.bytes[at]);
    puts("\"}");
  }
  return 0;
}

static int bpf(int command, union bpf_attr* attributes) {
  return check(syscall(SYS_bpf, command, attributes, sizeof *attributes), "bpf");
}

static int by_value(const void* a, const void* b) {
  uint32_t x = *(const uint32_t*)a, y = *(const uint32_t*)b;
  return x < y ? -1 : x > y;
}

/* Each run is a call of its own, because the kernel's `repeat` would go on with the changed frame. */
static int time_program(int program, struct job* job) {
  uint32_t nanos[RUNS];
  struct __sk_buff context = {.ifindex = job->link};
  for (int i = 0; i < RUNS; i++) {
    union bpf_attr run = {.test = {.prog_fd = program,
                                   .data_in = (uintptr_t)job->frame.bytes,
                                   .data_size_in = job->frame.length,
                                   .ctx_in = (uintptr_t)&context,
                                   .ctx_size_in = sizeof context}};
    bpf(BPF_PROG_TEST_RUN, &run);
    nanos[i] = run.test.duration;
    job->verdict = (int)run.test.retval;
  }
  qsort(nanos, RUNS, sizeof *nanos, by_value);
  return (int)percentile(nanos, RUNS, 50);
}

/* The time of this program is that of the kernel's clock readings. */
static int load_empty_program(void) {
  struct bpf_insn code[] = {{.code = BPF_ALU64 | BPF_MOV | BPF_K}, {.code = BPF_JMP | BPF_EXIT}};
  union bpf_attr load = {.prog_type = BPF_PROG_TYPE_SCHED_CLS,
                         .insn_cnt = 2,
                         .insns = (uintptr_t)code,
                         .license = (uintptr_t) "Apache-2.0"};
  return bpf(BPF_PROG_LOAD, &load);
}

static int time_jobs(int rounds, int count, char** words) {
  static struct job jobs[JOBS_MAX];
  for (struct job* job = jobs; job < jobs + count; job++, words += 4) {
    job->netns = check(open(words[0], O_RDONLY), words[0]);
    job->link = atoi(words[1]);
    union bpf_attr id;
    memset(&id, 0, sizeof id);
    id.prog_id = atoi(words[2]);
    job->program = bpf(BPF_PROG_GET_FD_BY_ID, &id);
    struct frame* frame = &job->frame;
    while (frame->length < FRAME_BYTES_MAX &&
           sscanf(words[3] + 2 * frame->length, "%2hhx", &frame->bytes[frame->length]) == 1)
      frame->length++;
  }
  int empty = load_empty_program();
  for (int round = 0; round < rounds; round++)
    for (int i = 0; i < count; i++) {
      struct job* job = &jobs[i];
      check(setns(job->netns, CLONE_NEWNET), "setns");
      int overhead = time_program(empty, job);
      int nanos = time_program(job->program, job) - overhead;
      printf("%s[%d,%d]%s", i == 0 ? "[" : ",", job->verdict, nanos, i == count - 1 ? "]\n" : "");
    }
  return 0;
}

int main(int argc, char** argv) {
  if (argc == 3 && !strcmp(argv[1], "capture")) return capture(atol(argv[2]));
  if (argc > 3 && argc % 4 == 3 && argc / 4 <= JOBS_MAX && !strcmp(argv[1], "time"))
    return time_jobs(atoi(argv[2]), argc / 4, argv + 3);
  fprintf(stderr, "program-run: see the head of its source for the modes\n");
  return 2;
}
