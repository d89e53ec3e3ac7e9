/*
 * echo-task PORT
 *
 * Echoes TCP streams and UDP datagrams. It appends a space and $SLOT to each datagram, which identifies the task. A
 * client that does not read its echoes is disconnected.
 */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#define EVENTS 256
#define BACKLOG 4096
#define PAYLOAD_BYTES 2048
#define SLOT_BYTES 64

static int loop;
static char buffer[PAYLOAD_BYTES + SLOT_BYTES + 2];

static void watch(int fd) {
  struct epoll_event event = {.events = EPOLLIN, .data.fd = fd};
  if (epoll_ctl(loop, EPOLL_CTL_ADD, fd, &event) < 0) err(1, "epoll");
}

static int open_port(int type, int port) {
  const int fd = socket(AF_INET, type | SOCK_NONBLOCK, 0);
  const struct sockaddr_in any = {.sin_family = AF_INET, .sin_port = htons(port)};
  if (bind(fd, (const struct sockaddr*)&any, sizeof any) < 0) err(1, "bind");
  if (type == SOCK_STREAM && listen(fd, BACKLOG) < 0) err(1, "listen");
  watch(fd);
  return fd;
}

static void accept_all(int listener) {
  for (int fd; (fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK)) >= 0;) watch(fd);
}

static void echo_datagrams(int fd, const char* slot) {
  for (int i = 0; i < EVENTS; i += 1) {
    struct sockaddr_in from;
    socklen_t length = sizeof from;
    ssize_t bytes = recvfrom(fd, buffer, PAYLOAD_BYTES, 0, (struct sockaddr*)&from, &length);
    if (bytes < 0) return;
    bytes += sprintf(buffer + bytes, " %.*s", SLOT_BYTES, slot);
    sendto(fd, buffer, bytes, 0, (struct sockaddr*)&from, length);
  }
}

static void echo_stream(int fd) {
  const ssize_t bytes = read(fd, buffer, PAYLOAD_BYTES);
  if (bytes < 0 && errno == EAGAIN) return;
  if (bytes <= 0 || send(fd, buffer, bytes, MSG_NOSIGNAL) != bytes) close(fd);
}

int main(int argc, char** argv) {
  const char* slot = getenv("SLOT");
  if (argc != 2 || slot == NULL) errx(2, "usage: SLOT=NAME echo-task PORT");
  struct rlimit limit;
  getrlimit(RLIMIT_NOFILE, &limit);
  limit.rlim_cur = limit.rlim_max;
  setrlimit(RLIMIT_NOFILE, &limit);
  loop = epoll_create1(0);
  const int listener = open_port(SOCK_STREAM, atoi(argv[1]));
  const int datagrams = open_port(SOCK_DGRAM, atoi(argv[1]));
  const int buffer_bytes = 1 << 20;
  setsockopt(datagrams, SOL_SOCKET, SO_RCVBUF, &buffer_bytes, sizeof buffer_bytes);
  for (;;) {
    struct epoll_event events[EVENTS];
    const int ready = epoll_wait(loop, events, EVENTS, -1);
    for (int i = 0; i < ready; i += 1) {
      const int fd = events[i].data.fd;
      if (fd == listener) accept_all(fd);
      else if (fd == datagrams) echo_datagrams(fd, slot);
      else echo_stream(fd);
    }
  }
}
