#include "second-port.h"

#include <unistd.h>

namespace shoal {

int SecondPort::open(int flow_fd, const Endpoint& client) {
  Endpoint own;
  socklen_t length = sizeof own;
  if (getsockname(flow_fd, &own.any, &length) != 0 || own.port() == client.port()) return -1;
  fd_ = socket(own.any.sa_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd_ < 0) return -1;
  const int on = 1;
  for (const int fd : {flow_fd, fd_}) setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  expect_server();
  if (bind(fd_, &own.any, length) != 0) close();
  return fd_;
}

void SecondPort::close() {
  if (fd_ >= 0) ::close(fd_);
  *this = SecondPort();
}

bool SecondPort::relay(const Endpoint& client, uint8_t* buffer, size_t buffer_bytes) {
  Endpoint from;
  socklen_t length = sizeof from;
  const ssize_t got = fd_ < 0 ? -1 : recvfrom(fd_, buffer, buffer_bytes, 0, &from.any, &length);
  if (got < 0) return false;
  const bool is_from_client = from == client;
  if (!is_from_client && !(from == server_)) {
    if (!is_expecting_) return false;
    server_ = from;
    is_expecting_ = false;
  }
  const Endpoint& to = is_from_client ? server_ : client;
  return to.is_set() && sendto(fd_, buffer, static_cast<size_t>(got), 0, &to.any, to.length()) >= 0;
}

}  // namespace shoal
