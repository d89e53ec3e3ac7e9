/*
 * name-task PORT NAME [MARK]
 *
 * A task that sends NAME to each TCP connection and in reply to each datagram. MARK only serves to find the process.
 */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define BACKLOG 128
/* A closed connection that still retransmits keeps the task's namespace and its links, by default for minutes. */
#define RETRANSMIT_MS_MAX 1000

static void stop(int number) {
  (void)number;
  _exit(0);
}

static int open_socket(int type, int port) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
  int fd = socket(AF_INET, type | SOCK_NONBLOCK, 0);
  if (fd < 0 || bind(fd, (struct sockaddr*)&address, sizeof address) < 0 ||
      (type == SOCK_STREAM && listen(fd, BACKLOG) < 0)) {
    perror("name-task");
    exit(1);
  }
  return fd;
}

int main(int argc, char** argv) {
  if (argc < 3) {
    fputs("usage: name-task PORT NAME [MARK]\n", stderr);
    return 2;
  }
  const char* name = argv[2];
  struct pollfd fds[] = {{open_socket(SOCK_STREAM, atoi(argv[1])), POLLIN, 0},
                         {open_socket(SOCK_DGRAM, atoi(argv[1])), POLLIN, 0}};
  const unsigned timeout_ms = RETRANSMIT_MS_MAX;
  setsockopt(fds[0].fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof timeout_ms);
  /* The first process of a PID namespace gets only the signals that it handles. */
  signal(SIGTERM, stop);
  for (;;) {
    poll(fds, 2, -1);
    int connection = accept(fds[0].fd, NULL, NULL);
    if (connection >= 0) {
      send(connection, name, strlen(name), MSG_NOSIGNAL);
      close(connection);
    }
    char byte;
    struct sockaddr_in peer;
    socklen_t peer_bytes = sizeof peer;
    if (recvfrom(fds[1].fd, &byte, 1, 0, (struct sockaddr*)&peer, &peer_bytes) >= 0)
      sendto(fds[1].fd, name, strlen(name), 0, (struct sockaddr*)&peer, peer_bytes);
  }
}
