// The receiving end of trials: one port, for TCP and UDP.
#include <thread>

#include "load.h"

namespace shoal {
namespace {

/// Connections served at once; more wait in the listen queue.
constexpr int CONNECTIONS_MAX = 64;

/// Copies the data like an application does.
void sink(int fd) {
  char chunk[CHUNK_BYTES];
  while (read(fd, chunk, sizeof(chunk)) > 0) continue;
}

void serve_connections(int listener, uint64_t key) {
  for (;;) {
    int fd = accept(listener, nullptr, nullptr);
    if (fd < 0 && errno == EMFILE) fail("accept");
    if (fd < 0) continue;
    for (Message message; receive_message(fd, message);) {
      if (message.is(key, SINK)) sink(fd);
      if (!message.is(key, ECHO) || !send_message(fd, message)) break;
    }
    close(fd);
  }
}

[[noreturn]] void serve_datagrams(int fd, uint64_t key) {
  Message messages[BATCH];
  Address senders[BATCH];
  iovec parts[BATCH];
  mmsghdr headers[BATCH] = {};
  for (int i = 0; i < BATCH; i++) {
    parts[i] = {&messages[i], sizeof(Message)};
    headers[i].msg_hdr.msg_iov = &parts[i];
    headers[i].msg_hdr.msg_iovlen = 1;
    headers[i].msg_hdr.msg_name = &senders[i];
    headers[i].msg_hdr.msg_namelen = sizeof(Address);
  }
  struct {
    uint64_t id, count;
    int64_t first_at, last_at;
  } flood = {};
  for (;;) {
    const int count = recvmmsg(fd, headers, BATCH, MSG_WAITFORONE, nullptr);
    const int64_t at = now();
    for (int i = 0; i < count; i++) {
      Message& message = messages[i];
      if (headers[i].msg_len != sizeof(Message)) continue;
      if (message.is(key, FLOOD)) {
        if (flood.id != message.first()) flood = {message.first(), 0, at, at};
        flood.count++;
        flood.last_at = at;
        continue;
      }
      if (message.is(key, FLOOD_COUNT)) {
        const uint64_t received = flood.id == message.first() ? flood.count : 0;
        message = Message(key, FLOOD_COUNT, received, flood.last_at - flood.first_at);
      } else if (!message.is(key, ECHO)) {
        continue;
      }
      sendto(fd, &message, sizeof(message), 0, &senders[i].any, headers[i].msg_hdr.msg_namelen);
    }
  }
}

int bound_socket(Address address, int type) {
  int fd = open_socket(address, type);
  if (type == SOCK_STREAM) set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
  if (bind(fd, &address.any, sizeof(address)) == 0) return fd;
  if (errno != EADDRNOTAVAIL) fail("bind");
  // Behind a NAT, the advertised address is not one of this host.
  if (address.any.sa_family == AF_INET) address.v4.sin_addr = {};
  else address.v6.sin6_addr = in6addr_any;
  if (bind(fd, &address.any, sizeof(address)) != 0) fail("bind");
  return fd;
}

}  // namespace

void serve(uint64_t key, Address address) {
  const int listener = bound_socket(address, SOCK_STREAM);
  const int datagrams = bound_socket(address, SOCK_DGRAM);
  if (listen(listener, SOMAXCONN) != 0) fail("listen");
  for (int i = 0; i < CONNECTIONS_MAX; i++) std::thread(serve_connections, listener, key).detach();
  puts("listening");
  fflush(stdout);
  serve_datagrams(datagrams, key);
}

}  // namespace shoal
