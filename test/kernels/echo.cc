// An echo server and a client that verifies every byte. Under emulation, Node would take seconds to
// start for each check.
//
//   echo serve            echoes TCP and UDP on port 80
//   echo ADDRESS PORT     prints "ok", or what has failed
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/udp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <future>
#include <random>
#include <set>
#include <string>
#include <thread>
#include <vector>

namespace {

/** Concurrent connections spread over the queues of a NIC and over the encryption threads. */
constexpr int STREAMS = 4;
constexpr size_t STREAM_BYTES = 128 * 1024 + 1;
constexpr size_t BUFFER_BYTES = 65536;
constexpr int TIMEOUT_SECONDS = 4;
constexpr int DATAGRAM_ATTEMPTS = 3;
constexpr int SEGMENT_BYTES = 1000;

std::string random_bytes(size_t count) {
  std::minstd_rand random(std::random_device{}());
  std::string bytes(count, 0);
  for (char& byte : bytes) {
    byte = static_cast<char>(random() >> 8);
  }
  return bytes;
}

int bind_port(int type) {
  sockaddr_in6 address{};
  address.sin6_family = AF_INET6;
  address.sin6_port = htons(80);
  const int fd = socket(AF_INET6, type, 0);
  if (bind(fd, reinterpret_cast<sockaddr*>(&address), sizeof address) != 0) {
    perror("bind");
    _exit(1);
  }
  return fd;
}

void echo_stream(int fd) {
  char buffer[BUFFER_BYTES];
  for (ssize_t count; (count = read(fd, buffer, sizeof buffer)) > 0;) {
    send(fd, buffer, count, MSG_NOSIGNAL);
  }
  close(fd);
}

void echo_datagrams(int fd) {
  char buffer[BUFFER_BYTES];
  for (;;) {
    sockaddr_in6 peer{};
    socklen_t size = sizeof peer;
    auto* from = reinterpret_cast<sockaddr*>(&peer);
    const ssize_t count = recvfrom(fd, buffer, sizeof buffer, 0, from, &size);
    if (count >= 0) {
      sendto(fd, buffer, count, 0, from, size);
    }
  }
}

[[noreturn]] void serve() {
  std::thread(echo_datagrams, bind_port(SOCK_DGRAM)).detach();
  const int listener = bind_port(SOCK_STREAM);
  listen(listener, SOMAXCONN);
  for (;;) {
    std::thread(echo_stream, accept(listener, nullptr, nullptr)).detach();
  }
}

/** @returns -1 on failure. */
int connect_to(const addrinfo* server, int type, int timeout_seconds) {
  const int fd = socket(server->ai_family, type, 0);
  const timeval timeout{timeout_seconds, 0};
  setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
  return connect(fd, server->ai_addr, server->ai_addrlen) == 0 ? fd : -1;
}

/** @returns The failure, or an empty string. */
std::string check_stream(const addrinfo* server) {
  const int fd = connect_to(server, SOCK_STREAM, TIMEOUT_SECONDS);
  if (fd == -1) {
    return std::string("TCP did not connect: ") + strerror(errno);
  }
  const std::string sent = random_bytes(STREAM_BYTES);
  const auto writer =
      std::async(std::launch::async, send, fd, sent.data(), sent.size(), MSG_NOSIGNAL);
  char buffer[BUFFER_BYTES];
  for (size_t at = 0; at < sent.size();) {
    const ssize_t count = read(fd, buffer, sizeof buffer);
    if (count <= 0) {
      return "TCP stopped after " + std::to_string(at) + " bytes";
    }
    if (sent.compare(at, count, buffer, count) != 0) {
      return "corrupt TCP payload";
    }
    at += count;
  }
  return "";
}

/** Sends more than `SEGMENT_BYTES` as one GSO batch. @returns The failure, or an empty string. */
std::string check_datagrams(const addrinfo* server, size_t bytes) {
  const std::string sent = random_bytes(bytes);
  for (int attempt = 0; attempt < DATAGRAM_ATTEMPTS; attempt++) {
    const int fd = connect_to(server, SOCK_DGRAM, 1);
    std::set<std::string> expected;
    for (size_t at = 0; at < bytes; at += SEGMENT_BYTES) {
      expected.insert(sent.substr(at, SEGMENT_BYTES));
    }
    int segment_bytes = expected.size() > 1 ? SEGMENT_BYTES : 0;
    setsockopt(fd, SOL_UDP, UDP_SEGMENT, &segment_bytes, sizeof segment_bytes);
    // Older kernels refuse a batch on a link without checksum offload.
    if (send(fd, sent.data(), bytes, 0) == -1 && errno == EIO) {
      segment_bytes = 0;
      setsockopt(fd, SOL_UDP, UDP_SEGMENT, &segment_bytes, sizeof segment_bytes);
      for (const std::string& segment : expected) {
        send(fd, segment.data(), segment.size(), 0);
      }
    }
    char buffer[BUFFER_BYTES];
    for (ssize_t count; (count = read(fd, buffer, sizeof buffer)) >= 0;) {
      if (expected.erase(std::string(buffer, count)) == 0) {
        return "corrupt or duplicate UDP payload";
      }
      if (expected.empty()) {
        return "";
      }
    }
  }
  return "UDP of " + std::to_string(bytes) + " bytes was lost";
}

std::string check(const addrinfo* server) {
  std::vector<std::future<std::string>> results;
  for (int i = 0; i < STREAMS; i++) {
    results.push_back(std::async(std::launch::async, check_stream, server));
  }
  // A NIC pads the frame of the smallest datagram.
  for (const size_t bytes : {1, SEGMENT_BYTES - 1, 5 * SEGMENT_BYTES + 77}) {
    results.push_back(std::async(std::launch::async, check_datagrams, server, bytes));
  }
  std::string failures;
  for (auto& result : results) {
    const std::string failure = result.get();
    if (failures.find(failure) == std::string::npos) {
      failures += failure + "; ";
    }
  }
  return failures.empty() ? "ok" : failures;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc == 2 && strcmp(argv[1], "serve") == 0) {
    serve();
  }
  addrinfo hints{};
  hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV;
  addrinfo* server = nullptr;
  if (argc != 3 || getaddrinfo(argv[1], argv[2], &hints, &server) != 0) {
    fputs("usage: echo serve | echo ADDRESS PORT\n", stderr);
    return 2;
  }
  puts(check(server).c_str());
}
