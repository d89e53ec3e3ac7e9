// The load generator of `shoal bench`: messages and helpers of both server and trials.
#pragma once

#include <endian.h>
#include <errno.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include <initializer_list>

namespace shoal {

constexpr int64_t MS = 1'000'000;
constexpr int64_t SECOND = 1000 * MS;
/// Longest wait for a connection or a reply.
constexpr int64_t TIMEOUT = 5 * SECOND;
constexpr size_t CHUNK_BYTES = 128 * 1024;
/// Datagrams per system call.
constexpr int BATCH = 64;

enum Operation : uint8_t {
  /// Sent back unchanged, without the padding of a longer datagram.
  ECHO = 1,
  /// TCP: discard all that follows.
  SINK = 2,
  /// UDP: count this datagram for the flood with the id `first`.
  FLOOD = 3,
  /// UDP: reply with the datagrams of flood `first`, and the ns between the first and the last.
  FLOOD_COUNT = 4,
};

/// Request and reply; numbers in network byte order. The server ignores messages without the run's key.
struct Message {
  Message() = default;
  Message(uint64_t key, Operation operation, uint64_t first = 0, uint64_t second = 0)
      : key_(htobe64(key)),
        first_(htobe64(first)),
        second_(htobe64(second)),
        operation_(operation) {}
  bool is(uint64_t key, Operation operation) const {
    return be64toh(key_) == key && operation_ == operation;
  }
  uint64_t first() const { return be64toh(first_); }
  uint64_t second() const { return be64toh(second_); }

  uint64_t key_ = 0, first_ = 0, second_ = 0;
  uint8_t operation_ = 0, padding_[39] = {};
};
static_assert(sizeof(Message) == 64);

union Address {
  sockaddr_in6 v6;
  sockaddr_in v4;
  sockaddr any;
};

struct Trial {
  uint64_t key;
  Address target;
  int64_t warm_up;
  int64_t duration;
  int streams;
  /// Of all streams together; 0: no limit.
  double bits_per_second;
  /// A DNS name of one label.
  const char* name;
  /// Only for the kind `loaded`.
  int64_t ping_interval;
};

[[noreturn]] void serve(uint64_t key, Address address);
/// Prints the result as one line of JSON.
void run_trial(const char* kind, const Trial& trial);
/// Prints the interface that leads to `target` as one line of JSON.
void print_link(const Address& target);

/// Prints `prefix`, then `text` as a JSON string.
inline void print_string(const char* prefix, const char* text) {
  printf("%s\"", prefix);
  for (; *text; text++) {
    if (uint8_t(*text) < ' ' || *text == '"' || *text == '\\') printf("\\u%04x", *text);
    else putchar(*text);
  }
  putchar('"');
}

[[noreturn]] inline void fail(const char* what, int error = errno) {
  // The lock is never released, so that only the first of several failing threads prints.
  flockfile(stderr);
  // Blocking calls report their timeout as one of these, socket(7).
  if (error == EAGAIN || error == EINPROGRESS) error = ETIMEDOUT;
  fprintf(stderr, "%s%s%s\n", what, error ? ": " : "", error ? strerror(error) : "");
  _exit(1);
}

/// All times are nanoseconds.
inline int64_t now() {
  timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * SECOND + time.tv_nsec;
}

template <typename Value>
int set_option(int fd, int level, int name, Value value) {
  return setsockopt(fd, level, name, &value, sizeof(value));
}

/// A blocking socket with timeouts. Accepted connections inherit its options.
inline int open_socket(const Address& address, int type) {
  int fd = socket(address.any.sa_family, type, 0);
  if (fd < 0) fail("socket");
  for (int name : {SO_RCVTIMEO, SO_SNDTIMEO})
    set_option(fd, SOL_SOCKET, name, timeval{TIMEOUT / SECOND, 0});
  if (type == SOCK_DGRAM) set_option(fd, SOL_SOCKET, SO_RCVBUF, 4 << 20);
  return fd;
}

inline bool send_message(int fd, const Message& message) {
  return send(fd, &message, sizeof(message), MSG_NOSIGNAL) == sizeof(message);
}

inline bool receive_message(int fd, Message& message) {
  // An end of stream sets no error, so this one is reported for it.
  errno = ECONNRESET;
  return recv(fd, &message, sizeof(message), MSG_WAITALL) == sizeof(message);
}

}  // namespace shoal
