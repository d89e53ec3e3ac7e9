/*
 * http-task PORT
 *
 * A task behind a published port, like test/chaos/programs/http-server.ts, but as fast at its first request as later.
 *
 * Responds with `SLOT VERSION` from its environment; `/slow?ms=N` takes N milliseconds. On SIGTERM it stops listening and
 * closes each connection after its current response. SIGUSR2 toggles a delay of every response, SIGHUP toggles resetting
 * every connection that sends a request.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define DESCRIPTORS 65536
#define EVENTS 256
#define HEAD 4096
#define CHUNK (16 * 1024)
#define CHUNK_MS 100
#define SLOW_MS 900
#define TICK_MS 10
/* Idle connections are closed this long after SIGTERM. */
#define GRACE_MS 5000
#define BACKLOG 1024

struct connection {
  int is_open;
  size_t bytes;
  char head[HEAD + 1];
  int is_last;
  /* Time of the next part of a delayed response; 0: none. */
  uint64_t due_ms;
  int chunks_left;
  size_t unsent;
};

static struct connection* connections[DESCRIPTORS];
static int highest, open_count;
static int loop;
static int is_ending, is_slow, is_resetting;
static uint64_t ending_since;
static char body[256];
static char chunk[CHUNK];

static uint64_t now_ms(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return t.tv_sec * 1000ull + t.tv_nsec / 1000000;
}

static void refuse(const char* why) {
  fprintf(stderr, "http-task: %s: %s\n", why, strerror(errno));
  exit(1);
}

static void close_connection(int fd) {
  connections[fd]->is_open = 0;
  open_count -= 1;
  close(fd);
}

static void reset(int fd) {
  const struct linger hard = {.l_onoff = 1};
  setsockopt(fd, SOL_SOCKET, SO_LINGER, &hard, sizeof hard);
  close_connection(fd);
}

static void watch(int fd, uint32_t what) {
  struct epoll_event event = {.events = what, .data.fd = fd};
  epoll_ctl(loop, EPOLL_CTL_MOD, fd, &event);
}

/* Sends a header or a short response, which fits into the empty socket buffer. */
static int send_all(int fd, const char* text, size_t bytes) {
  if (send(fd, text, bytes, MSG_NOSIGNAL) == (ssize_t)bytes) return 1;
  close_connection(fd);
  return 0;
}

static void next_request(int fd);

static void respond(int fd) {
  struct connection* c = connections[fd];
  char text[512];
  const int bytes =
      snprintf(text, sizeof text, "HTTP/1.1 200 OK\r\n%sContent-Length: %zu\r\n\r\n%s",
               c->is_last ? "Connection: close\r\n" : "", strlen(body), body);
  c->due_ms = 0;
  if (!send_all(fd, text, bytes)) return;
  if (c->is_last) close_connection(fd);
  else next_request(fd);
}

static void start_slow_response(int fd, uint64_t ms) {
  struct connection* c = connections[fd];
  char text[256];
  c->chunks_left = (ms + CHUNK_MS - 1) / CHUNK_MS;
  c->unsent = 0;
  c->due_ms = now_ms() + CHUNK_MS;
  const int bytes =
      snprintf(text, sizeof text, "HTTP/1.1 200 OK\r\n%sContent-Length: %zu\r\n\r\n",
               c->is_last ? "Connection: close\r\n" : "", (size_t)c->chunks_left * CHUNK);
  send_all(fd, text, bytes);
}

/* Sends the due part of a slow response; waits for buffer space if necessary. */
static void continue_response(int fd) {
  struct connection* c = connections[fd];
  while (c->unsent > 0) {
    const ssize_t sent = send(fd, chunk, c->unsent < CHUNK ? c->unsent : CHUNK, MSG_NOSIGNAL);
    if (sent < 0 && errno == EAGAIN) {
      watch(fd, EPOLLIN | EPOLLOUT);
      return;
    }
    if (sent < 0) {
      close_connection(fd);
      return;
    }
    c->unsent -= sent;
  }
  watch(fd, EPOLLIN);
  if (c->chunks_left > 0) return;
  c->due_ms = 0;
  if (c->is_last) close_connection(fd);
  else next_request(fd);
}

static void handle_request(int fd, char* end) {
  struct connection* c = connections[fd];
  const char saved = end[4];
  end[4] = 0;
  unsigned long long ms = 0;
  sscanf(c->head, "GET /slow?ms=%llu", &ms);
  c->is_last = is_ending || strcasestr(c->head, "\r\nconnection: close\r\n") != NULL;
  end[4] = saved;
  c->bytes -= end + 4 - c->head;
  memmove(c->head, end + 4, c->bytes);
  if (is_resetting) reset(fd);
  else if (ms > 0) start_slow_response(fd, ms);
  else if (is_slow) {
    c->chunks_left = 0;
    c->due_ms = now_ms() + SLOW_MS;
  } else respond(fd);
}

static void next_request(int fd) {
  struct connection* c = connections[fd];
  c->head[c->bytes] = 0;
  char* end = strstr(c->head, "\r\n\r\n");
  if (end != NULL) handle_request(fd, end);
  else if (c->bytes == HEAD) reset(fd);
}

static void on_readable(int fd) {
  struct connection* c = connections[fd];
  char rest[256];
  const int is_full = c->bytes == HEAD;
  const ssize_t got =
      is_full ? read(fd, rest, sizeof rest) : read(fd, c->head + c->bytes, HEAD - c->bytes);
  if (got < 0 && errno == EAGAIN) return;
  if (got <= 0) {
    close_connection(fd);
    return;
  }
  if (is_full) {
    reset(fd);
    return;
  }
  c->bytes += got;
  if (c->due_ms == 0) next_request(fd);
}

static void on_tick(void) {
  const uint64_t now = now_ms();
  for (int fd = 0; fd <= highest; fd += 1) {
    struct connection* c = connections[fd];
    if (c == NULL || !c->is_open) continue;
    if (c->due_ms == 0) {
      if (is_ending && now - ending_since > GRACE_MS) close_connection(fd);
      continue;
    }
    if (now < c->due_ms) continue;
    if (c->chunks_left == 0 && c->unsent == 0) {
      respond(fd);
      continue;
    }
    if (c->chunks_left == 0) continue;
    c->chunks_left -= 1;
    c->unsent += CHUNK;
    c->due_ms += CHUNK_MS;
    continue_response(fd);
  }
}

static void on_accept(int listener) {
  for (;;) {
    const int fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0) return;
    if (fd >= DESCRIPTORS) {
      close(fd);
      return;
    }
    const int on = 1;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    if (connections[fd] == NULL) connections[fd] = malloc(sizeof(struct connection));
    if (connections[fd] == NULL) refuse("memory");
    memset(connections[fd], 0, offsetof(struct connection, head));
    connections[fd]->due_ms = 0;
    connections[fd]->unsent = 0;
    connections[fd]->chunks_left = 0;
    connections[fd]->is_open = 1;
    open_count += 1;
    if (fd > highest) highest = fd;
    struct epoll_event event = {.events = EPOLLIN, .data.fd = fd};
    if (epoll_ctl(loop, EPOLL_CTL_ADD, fd, &event) < 0) close_connection(fd);
  }
}

static int listen_at(int port) {
  const int fd = socket(AF_INET6, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  const int on = 1, off = 0;
  setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off);
  struct sockaddr_in6 all = {.sin6_family = AF_INET6, .sin6_port = htons(port)};
  if (fd < 0 || bind(fd, (struct sockaddr*)&all, sizeof all) < 0 || listen(fd, BACKLOG) < 0)
    refuse("listen");
  return fd;
}

static void on_signal(int signals, int* listener) {
  struct signalfd_siginfo info;
  while (read(signals, &info, sizeof info) == sizeof info) {
    if (info.ssi_signo == SIGUSR2) is_slow = !is_slow;
    else if (info.ssi_signo == SIGHUP) is_resetting = !is_resetting;
    else if (!is_ending) {
      is_ending = 1;
      ending_since = now_ms();
      /* Connections in the accept queue still belong to this task. */
      on_accept(*listener);
      close(*listener);
      *listener = -1;
    }
  }
}

int main(int argc, char** argv) {
  const char *slot = getenv("SLOT"), *version = getenv("VERSION");
  snprintf(body, sizeof body, "%s %s\n", slot ? slot : "?", version ? version : "1");
  memset(chunk, 'x', sizeof chunk);
  struct rlimit limit;
  getrlimit(RLIMIT_NOFILE, &limit);
  limit.rlim_cur = limit.rlim_max;
  setrlimit(RLIMIT_NOFILE, &limit);
  sigset_t set;
  sigemptyset(&set);
  sigaddset(&set, SIGTERM);
  sigaddset(&set, SIGUSR2);
  sigaddset(&set, SIGHUP);
  sigprocmask(SIG_BLOCK, &set, NULL);
  const int signals = signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC);
  int listener = listen_at(argc > 1 ? atoi(argv[1]) : 80);
  loop = epoll_create1(EPOLL_CLOEXEC);
  const int own[] = {signals, listener};
  for (int i = 0; i < 2; i += 1) {
    struct epoll_event event = {.events = EPOLLIN, .data.fd = own[i]};
    if (epoll_ctl(loop, EPOLL_CTL_ADD, own[i], &event) < 0) refuse("epoll");
  }
  struct epoll_event events[EVENTS];
  uint64_t ticked = now_ms();
  while (!is_ending || open_count > 0) {
    const int ready = epoll_wait(loop, events, EVENTS, TICK_MS);
    for (int i = 0; i < ready; i += 1) {
      const int fd = events[i].data.fd;
      if (fd == signals) on_signal(signals, &listener);
      else if (fd == listener) on_accept(listener);
      else if (connections[fd] == NULL || !connections[fd]->is_open) continue;
      else if (events[i].events & EPOLLOUT) continue_response(fd);
      else on_readable(fd);
    }
    if (now_ms() - ticked < TICK_MS) continue;
    ticked = now_ms();
    on_tick();
  }
  return 0;
}
