// The sending end. Each stream of a trial is a thread with blocking sockets; `protocol.ts` describes the kinds.
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>

#include <algorithm>
#include <charconv>
#include <deque>
#include <optional>
#include <thread>
#include <vector>

#include "load.h"

namespace shoal {
namespace {

constexpr size_t SAMPLES_MAX = 4096;
/// A message with all headers down to the underlay's Ethernet, rounded up.
constexpr size_t PACKET_BYTES = 200;
/// A datagram counts as lost this long after the last request of its trial.
constexpr int64_t LOSS_TIMEOUT = SECOND;
constexpr int MTU_MIN = 128, MTU_MAX = 16384;

/// The counters of one TCP connection, or the sum of several.
struct TcpCounters {
  /// Bytes that have arrived. Unlike the receiver's reads these include segments behind a lost one, which would
  /// otherwise count for a later moment, and distort a short trial.
  double bytes = 0;
  double segments = 0, retransmitted = 0, busy_us = 0, buffer_limited_us = 0, window_limited_us = 0;
  char congestion_control[17] = {};

  void add(const TcpCounters& other, int sign = 1) {
    bytes += sign * other.bytes;
    segments += sign * other.segments;
    retransmitted += sign * other.retransmitted;
    busy_us += sign * other.busy_us;
    buffer_limited_us += sign * other.buffer_limited_us;
    window_limited_us += sign * other.window_limited_us;
    memcpy(congestion_control, other.congestion_control, sizeof(congestion_control));
  }

  void print() const {
    print_string(",\"tcp\":{\"congestionControl\":", congestion_control);
    printf(",\"segments\":%.0f,\"retransmitted\":%.0f,\"busyUs\":%.0f,\"bufferLimitedUs\":%.0f}",
           segments, retransmitted, busy_us, buffer_limited_us);
  }
};

/// The time that a thread has spent on a CPU, and waiting for one on a run queue.
struct ThreadTimes {
  int64_t elapsed, run, wait;

  /// Of the calling thread; none if the kernel does not account them.
  static std::optional<ThreadTimes> read() {
    char text[96] = {};
    const int fd = open("/proc/thread-self/schedstat", O_RDONLY);
    if (fd < 0) return {};
    const char* end = text + std::max<ssize_t>(::read(fd, text, sizeof(text) - 1), 0);
    close(fd);
    ThreadTimes times = {now(), 0, 0};
    const char* space = std::from_chars(text, end, times.run).ptr;
    // The third number counts time slices, and is 0 only if accounting is off.
    if (space == end || strcmp(text, "0 0 0\n") == 0) return {};
    std::from_chars(space + 1, end, times.wait);
    return times;
  }

  ThreadTimes since(const ThreadTimes& start) const {
    return {elapsed - start.elapsed, run - start.run, wait - start.wait};
  }
};

/// The outcome of one stream.
struct Result {
  TcpCounters tcp;
  /// Of a bulk stream after its warm-up, and its length with the warm-up.
  std::optional<ThreadTimes> times;
  int64_t total = 0;
  double value = 0;
  uint64_t done = 0, failed = 0;
  /// A uniform sample of the latencies (Vitter's algorithm R).
  std::vector<int64_t> latencies;
  unsigned seed = 1;

  void add(int64_t latency) {
    done++;
    if (latencies.size() < SAMPLES_MAX) latencies.push_back(latency);
    else if (size_t at = rand_r(&seed) % done; at < SAMPLES_MAX) latencies[at] = latency;
  }
};

/// Waits until the time `end` at most. @return The events that occurred.
int wait_for(int fd, short events, int64_t end) {
  const int64_t left = std::max<int64_t>(end - now(), 0);
  const timespec timeout = {left / SECOND, left % SECOND};
  pollfd polled = {fd, events, 0};
  return ppoll(&polled, 1, &timeout, nullptr) > 0 ? polled.revents : 0;
}

void sleep_until(int64_t end) {
  if (end > now()) wait_for(-1, 0, end);
}

/// Keeps one stream at its share of the bandwidth.
class Pacer {
 public:
  explicit Pacer(const Trial& trial)
      : ns_per_byte_(
            trial.bits_per_second > 0 ? 8.0 * SECOND * trial.streams / trial.bits_per_second : 0) {}
  int64_t time_of(size_t bytes) const { return bytes * ns_per_byte_; }
  /// The bytes of one millisecond, within the bounds.
  size_t burst(size_t min, size_t max) const {
    return ns_per_byte_ == 0 ? max : std::clamp<size_t>(MS / ns_per_byte_, min, max);
  }
  void sent(size_t bytes) {
    if (ns_per_byte_ == 0) return;
    due_ = std::max(due_, now() - CREDIT) + time_of(bytes);
    sleep_until(due_);
  }

 private:
  /// Longest delay that is made up for.
  static constexpr int64_t CREDIT = 20 * MS;
  const double ns_per_byte_;
  int64_t due_ = now();
};

/// @return -1 with `errno` set if it fails.
int connect_to(const Trial& trial, int type) {
  int fd = open_socket(trial.target, type);
  // Ends with a reset: no unsent data disturbs the next trial, and TIME-WAIT takes none of the host's ports.
  set_option(fd, SOL_SOCKET, SO_LINGER, linger{1, 0});
  if (connect(fd, &trial.target.any, sizeof(trial.target)) == 0) return fd;
  const int error = errno;
  close(fd);
  errno = error;
  return -1;
}

int must_connect(const Trial& trial, int type) {
  const int fd = connect_to(trial, type);
  if (fd < 0) fail("connect");
  return fd;
}

/// A bulk TCP connection. Another thread may read its counters while it sends.
class Stream {
 public:
  explicit Stream(const Trial& trial)
      : fd_(must_connect(trial, SOCK_STREAM)),
        pacer_(trial),
        chunk_(pacer_.burst(256, CHUNK_BYTES)) {
    // Random, because links may compress.
    unsigned seed = 1;
    for (char& byte : chunk_) byte = rand_r(&seed);
    if (chunk_.size() < CHUNK_BYTES) set_option(fd_, IPPROTO_TCP, TCP_NODELAY, 1);
    if (!send_message(fd_, Message(trial.key, SINK))) fail("send");
  }
  Stream(const Stream&) = delete;
  ~Stream() { close(fd_); }

  void send_for(int64_t duration) {
    for (const int64_t end = now() + duration; wait_for(fd_, POLLOUT, end) && now() < end;) {
      const ssize_t sent = send(fd_, chunk_.data(), chunk_.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
      if (sent < 0 && errno != EAGAIN) fail("send");
      if (sent > 0) pacer_.sent(sent);
    }
  }

  TcpCounters counters() const {
    TcpCounters counters;
    tcp_info info = {};
    socklen_t length = sizeof(info);
    if (getsockopt(fd_, IPPROTO_TCP, TCP_INFO, &info, &length) != 0) fail("TCP_INFO");
    length = sizeof(counters.congestion_control) - 1;
    getsockopt(fd_, IPPROTO_TCP, TCP_CONGESTION, counters.congestion_control, &length);
    const double sacked = info.tcpi_sacked * std::min<double>(info.tcpi_snd_mss, chunk_.size());
    // The SYN and the request are no payload, and pass even where full segments do not.
    counters.bytes = std::max(sacked + info.tcpi_bytes_acked - 1 - sizeof(Message), 0.0);
    counters.segments = info.tcpi_data_segs_out;
    counters.retransmitted = info.tcpi_total_retrans;
    counters.busy_us = info.tcpi_busy_time;
    counters.buffer_limited_us = info.tcpi_rwnd_limited + info.tcpi_sndbuf_limited;
    counters.window_limited_us = info.tcpi_rwnd_limited;
    return counters;
  }

 private:
  const int fd_;
  Pacer pacer_;
  std::vector<char> chunk_;
};

void stream(const Trial& trial, Result& result) {
  Stream stream(trial);
  const int64_t connected = now();
  stream.send_for(trial.warm_up);
  const auto times_before = ThreadTimes::read();
  const TcpCounters before = stream.counters();
  const int64_t started = now();
  stream.send_for(trial.duration);
  for (; (result.tcp = stream.counters()).bytes <= before.bytes; stream.send_for(20 * MS))
    if (now() > started + TIMEOUT) fail("the transfer stalled", 0);
  result.tcp.add(before, -1);
  result.value = 8.0 * result.tcp.bytes * SECOND / (now() - started);
  if (const auto times = ThreadTimes::read(); times && times_before)
    result.times = times->since(*times_before);
  result.total = now() - connected;
}

void flood(const Trial& trial, Result& result) {
  const int fd = must_connect(trial, SOCK_DGRAM);
  const int64_t started = now();
  Message message(trial.key, FLOOD, started);
  iovec part = {&message, sizeof(message)};
  mmsghdr headers[BATCH] = {};
  for (mmsghdr& header : headers) {
    header.msg_hdr.msg_iov = &part;
    header.msg_hdr.msg_iovlen = 1;
  }
  Pacer pacer(trial);
  const size_t count = pacer.burst(PACKET_BYTES, BATCH * PACKET_BYTES) / PACKET_BYTES;
  do {
    sendmmsg(fd, headers, count, 0);
    pacer.sent(count * PACKET_BYTES);
  } while (now() < started + trial.duration);
  const uint64_t took = now() - started;
  for (const int64_t end = now() + TIMEOUT; now() < end;) {
    const int64_t retry = now() + 50 * MS;
    send_message(fd, Message(trial.key, FLOOD_COUNT, started));
    if (wait_for(fd, POLLIN, retry) && receive_message(fd, message) &&
        message.is(trial.key, FLOOD_COUNT)) {
      // Queues on the path may deliver for longer than was sent.
      result.value = 1.0 * message.first() * SECOND / std::max(took, message.second());
      return;
    }
    sleep_until(retry);
  }
  fail("no reply over UDP", 0);
}

/// Waits for the first echo, which may need ARP or an endpoint record. @return Its round-trip time.
int64_t first_echo(int fd, const Trial& trial) {
  for (const int64_t end = now() + TIMEOUT; now() < end;) {
    const int64_t retry = now() + 50 * MS;
    Message message(trial.key, ECHO, UINT64_MAX, now());
    send_message(fd, message);
    if (wait_for(fd, POLLIN, retry) && receive_message(fd, message) && message.is(trial.key, ECHO))
      return std::min<uint64_t>(now() - message.second(), TIMEOUT);
    sleep_until(retry);
  }
  fail("no reply over UDP", 0);
}

/// An open loop: a slow or lost reply delays no request.
void ping(const Trial& trial, Result& result) {
  const int fd = must_connect(trial, SOCK_DGRAM);
  int64_t due = now() + trial.warm_up;
  const int64_t patience = LOSS_TIMEOUT + first_echo(fd, trial);
  // A twentieth of the bandwidth, because it also runs beside streams.
  const int64_t interval = std::max(5 * MS, Pacer(trial).time_of(20 * PACKET_BYTES));
  // 0 unless a reply is outstanding.
  std::vector<int64_t> sent_at(std::max<int64_t>(trial.duration / interval, 1));
  for (size_t sent = 0; result.done < sent_at.size();) {
    if (Message reply; wait_for(fd, POLLIN, due)) {
      if (!receive_message(fd, reply) || !reply.is(trial.key, ECHO)) continue;
      if (reply.first() >= sent || sent_at[reply.first()] == 0) continue;
      result.add(now() - sent_at[reply.first()]);
      sent_at[reply.first()] = 0;
    } else if (sent < sent_at.size()) {
      const int64_t at = sent_at[sent] = now();
      send_message(fd, Message(trial.key, ECHO, sent++));
      due = sent == sent_at.size() ? at + patience : std::max(due + interval, at + interval / 2);
    } else {
      break;
    }
  }
  result.failed = sent_at.size() - result.done;
}

/// Pings beside bulk streams, and prints a line for each `LoadSample` of `loaded-trial.ts`. The agent decides from
/// these when to end the process; the duration is only an upper bound.
void loaded(const Trial& trial) {
  const int fd = must_connect(trial, SOCK_DGRAM);
  first_echo(fd, trial);
  std::deque<Stream> streams;
  for (int i = 0; i < trial.streams; i++) streams.emplace_back(trial);
  const int64_t started = now();
  std::vector<std::thread> threads;
  for (Stream& stream : streams) threads.emplace_back(&Stream::send_for, &stream, trial.duration);
  // 0 once the reply has arrived.
  std::vector<int64_t> sent_at;
  for (int64_t ping_due = started, elapsed = 0; elapsed < trial.duration;) {
    // Samples get longer with the trial, which keeps their number small.
    const int64_t sample_due = now() + std::max(20 * MS, elapsed / 40);
    const char* separator = "";
    printf("{\"replies\":[");
    for (int64_t at; (at = now()) < sample_due;) {
      if (at >= ping_due) {
        send_message(fd, Message(trial.key, ECHO, sent_at.size()));
        sent_at.push_back(at);
        ping_due = at + std::max(trial.ping_interval, MS);
      }
      Message reply;
      if (!wait_for(fd, POLLIN, std::min(ping_due, sample_due))) continue;
      if (!receive_message(fd, reply) || !reply.is(trial.key, ECHO)) continue;
      if (reply.first() >= sent_at.size() || sent_at[reply.first()] == 0) continue;
      int64_t& sent = sent_at[reply.first()];
      printf("%s{\"sequence\":%u,\"sentMs\":%.4f,\"rttMs\":%.4f}", separator,
             unsigned(reply.first()), 1.0 * (sent - started) / MS, 1.0 * (now() - sent) / MS);
      sent = 0;
      separator = ",";
    }
    TcpCounters total;
    for (const Stream& stream : streams) total.add(stream.counters());
    elapsed = now() - started;
    printf("],\"atMs\":%.4f,\"bytes\":%.0f", 1.0 * elapsed / MS, total.bytes);
    total.print();
    puts("}");
    fflush(stdout);
  }
  for (std::thread& thread : threads) thread.join();
}

/// Searches with probes that must not be fragmented (RFC 8899), so it needs no ICMP.
void mtu(const Trial& trial, Result& result) {
  constexpr int SIZES = 12, COPIES = 4;
  const int64_t patience = LOSS_TIMEOUT + first_echo(must_connect(trial, SOCK_DGRAM), trial);
  // The socket is not connected, so that EMSGSIZE means the MTU of the interface and not an earlier ICMP error.
  const int fd = open_socket(trial.target, SOCK_DGRAM);
  const bool is_v4 = trial.target.any.sa_family == AF_INET;
  if (is_v4) set_option(fd, IPPROTO_IP, IP_MTU_DISCOVER, IP_PMTUDISC_PROBE);
  else set_option(fd, IPPROTO_IPV6, IPV6_MTU_DISCOVER, IPV6_PMTUDISC_PROBE);
  Message probe[MTU_MAX / sizeof(Message)];
  Pacer pacer(trial);
  int passed = MTU_MIN;
  for (int step = (MTU_MAX - MTU_MIN) / SIZES;;) {
    const int base = passed;
    int largest = passed;
    for (int i = 0; i < SIZES * COPIES; i++) {
      const int size = std::min(base + (i % SIZES + 1) * step, MTU_MAX);
      probe[0] = Message(trial.key, ECHO, size);
      if (sendto(fd, probe, size - (is_v4 ? 28 : 48), 0, &trial.target.any, sizeof(trial.target)) <
          0)
        continue;
      largest = std::max(largest, size);
      pacer.sent(size);
      sleep_until(now() + MS / 4);
    }
    for (Message reply; passed < largest && wait_for(fd, POLLIN, now() + patience);)
      if (receive_message(fd, reply) && reply.is(trial.key, ECHO) && reply.first() <= MTU_MAX)
        passed = std::max<int>(passed, reply.first());
    // A late reply from an earlier round: search above it.
    if (passed >= base + SIZES * step) continue;
    if (step == 1) break;
    step = (step + SIZES - 1) / SIZES;
  }
  result.value = passed;
}

/// A closed loop of `operation`, which sends `packets` and returns whether it succeeded.
template <typename Function>
void repeat(const Trial& trial, Result& result, int packets, Function operation) {
  Pacer pacer(trial);
  const int64_t started = now();
  do {
    if (const int64_t at = now(); operation()) {
      result.add(now() - at);
    } else {
      result.failed++;
      sleep_until(now() + MS);
    }
    pacer.sent(packets * PACKET_BYTES);
  } while (now() < started + trial.duration);
  result.value = 1.0 * result.done * SECOND / (now() - started);
}

bool echo(int fd, uint64_t key) {
  Message message(key, ECHO);
  return fd >= 0 && send_message(fd, message) && receive_message(fd, message) &&
         message.is(key, ECHO);
}

void connections(const Trial& trial, Result& result) {
  repeat(trial, result, 5, [&] {
    const int fd = connect_to(trial, SOCK_STREAM);
    const bool is_answered = echo(fd, trial.key);
    close(fd);
    return is_answered;
  });
}

void requests(const Trial& trial, Result& result) {
  int fd = must_connect(trial, SOCK_STREAM);
  // A proxy connects to its backend only now.
  if (!echo(fd, trial.key)) fail("no reply over TCP");
  repeat(trial, result, 1, [&] {
    if (echo(fd, trial.key)) return true;
    close(fd);
    fd = connect_to(trial, SOCK_STREAM);
    return false;
  });
}

/// Whether the name has an A record (RFC 1035 §4.1).
bool resolves(int fd, const char* name, uint16_t id) {
  uint8_t packet[512] = {uint8_t(id >> 8), uint8_t(id), 1, 0, 0, 1};
  const size_t length = packet[12] = strnlen(name, 63);
  memcpy(packet + 13, name, length);
  memcpy(packet + 13 + length, "\0\0\1\0\1", 5);
  if (send(fd, packet, 18 + length, 0) < 0) return false;
  while (recv(fd, packet, sizeof(packet), 0) >= 12)
    if ((packet[0] << 8 | packet[1]) == id) return (packet[3] & 0xf) == 0 && packet[7] > 0;
  return false;
}

void queries(const Trial& trial, Result& result) {
  const int fd = must_connect(trial, SOCK_DGRAM);
  uint16_t id = 0;
  repeat(trial, result, 1, [&] { return resolves(fd, trial.name, id++); });
}

void await_name(const Trial& trial, Result&) {
  const int fd = must_connect(trial, SOCK_DGRAM);
  const int64_t end = now() + trial.duration;
  for (uint16_t id = 0; !resolves(fd, trial.name, id); id++) {
    if (now() > end) fail("the name does not resolve", 0);
    sleep_until(now() + 2 * MS);
  }
}

constexpr struct {
  const char* name;
  void (*run)(const Trial&, Result&);
} KINDS[] = {
    {"stream", stream},
    {"flood", flood},
    {"ping", ping},
    {"mtu", mtu},
    {"connections", connections},
    {"requests", requests},
    {"queries", queries},
    {"await-name", await_name},
};

void print(const std::vector<Result>& results) {
  double value = 0, done = 0, failed = 0;
  TcpCounters tcp;
  uint64_t most = SAMPLES_MAX;
  for (const Result& result : results) most = std::max(most, result.done);
  const char* separator = "";
  printf("{\"latenciesMs\":[");
  for (const Result& result : results) {
    tcp.add(result.tcp);
    value += result.value;
    done += result.done;
    failed += result.failed;
    // The same share of each stream, or slow streams would weigh too much.
    const size_t count = result.done * SAMPLES_MAX / most;
    for (size_t i = 0; i < count; i++, separator = ",")
      printf("%s%.4f", separator, 1.0 * result.latencies[i * result.latencies.size() / count] / MS);
  }
  printf("],\"value\":%.2f,\"done\":%.0f,\"failed\":%.0f", value, done, failed);
  if (tcp.bytes > 0) tcp.print();
  if (const auto& times = results[0].times; times && results.size() == 1) {
    printf(",\"sending\":{\"totalUs\":%.0f,\"measuredUs\":%.0f", results[0].total / 1e3,
           times->elapsed / 1e3);
    printf(",\"runUs\":%.0f,\"waitUs\":%.0f,\"windowLimitedUs\":%.0f}", times->run / 1e3,
           times->wait / 1e3, tcp.window_limited_us);
  }
  puts("}");
}

}  // namespace

void run_trial(const char* kind, const Trial& trial) {
  if (strcmp(kind, "loaded") == 0) return loaded(trial);
  if (strcmp(kind, "host") == 0) return print_link(trial.target);
  for (const auto& [name, run] : KINDS) {
    if (strcmp(name, kind) != 0) continue;
    std::vector<Result> results(trial.streams);
    std::vector<std::thread> threads;
    for (Result& result : results) threads.emplace_back(run, std::cref(trial), std::ref(result));
    for (std::thread& thread : threads) thread.join();
    return print(results);
  }
  fail("unknown kind of trial", 0);
}

}  // namespace shoal
