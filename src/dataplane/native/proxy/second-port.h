// Relays between a UDP client on this host and a server that answers from a second port, as TFTP servers do (RFC 1350 §4).
//
// Such answers bypass the proxy and go to the client's address and port. A client on this host holds that port itself, so
// its flow uses another one, where the answers then arrive.
#pragma once

#include <cstddef>
#include <cstdint>

#include "sockets.h"

namespace shoal {

class SecondPort {
 public:
  /**
   * Opens an unconnected socket at the address of `flow_fd`, which receives what that socket does not.
   *
   * @returns The descriptor; -1 on failure, or if the flow has the client's port.
   */
  int open(int flow_fd, const Endpoint& client);
  void close();
  /** The client has sent a request: the next sender is taken for the server. */
  void expect_server() { is_expecting_ = true; }
  bool has_server() const { return server_.is_set(); }
  /** Relays one datagram in either direction. @returns Whether it did. */
  bool relay(const Endpoint& client, uint8_t* buffer, size_t buffer_bytes);

 private:
  int fd_ = -1;
  bool is_expecting_ = false;
  Endpoint server_;
};

}  // namespace shoal
