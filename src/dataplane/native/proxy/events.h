// Queues between the proxy's threads and JavaScript: events to JavaScript, preselected backends to the threads.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <vector>

#include "sockets.h"

namespace shoal {

/** core/proxy-binding.ts has the same numbers and describes the events. */
enum class EventKind : int32_t {
  ACCEPTED = 1,
  /** The flow waits for `assign_backend`. */
  NEEDS_BACKEND = 2,
  CONNECTED = 3,
  /** `detail` 0: the backend sent its first byte; 1: it did so after NO_RESPONSE; 2: it closed without one. */
  RESPONDED = 4,
  /** Refused, timed out, or reset before its first byte. `detail` 1: the flow no longer uses this backend. */
  FAILED = 5,
  ENDED = 6,
  /** Half of the preselected backends are used up. */
  QUEUE_LOW = 7,
  /** The backend did not respond to a request within `response_timeout_nanos`. */
  NO_RESPONSE = 8,
  /** The flow no longer uses this backend, and continues (UDP). */
  RELEASED = 9,
};

/** How a flow ended: index in FLOW_ENDS of proxy-driver.ts. */
enum class FlowEnd : int32_t {
  CLOSED = 0,
  CLIENT_RESET = 1,
  BACKEND_RESET = 2,
  BACKEND_GONE = 3,
  NO_BACKEND = 4,
  UNREACHABLE = 5,
  LIMIT = 6,
};

struct Event {
  EventKind kind;
  int32_t listener;
  int32_t backend;
  /** Thread (upper 6 bits) and slot; unique together with the generation. */
  int32_t flow;
  int32_t generation;
  int32_t client_port;
  /** `ENDED`: a FlowEnd. `NEEDS_BACKEND`: 1 if another backend failed before. */
  int32_t detail;
  int32_t unused;
  union {
    /** `CONNECTED`, `RESPONDED`: latency in ms. `ENDED`: bytes from and to the client. */
    double numbers[4];
    uint8_t client[16];
  };

  void set_client(const Endpoint& endpoint) {
    client_port = endpoint.port();
    endpoint.write_address(client);
  }
};
static_assert(sizeof(Event) == 64, "JavaScript reads events of 64 bytes");

/** Events of one thread. */
class EventQueue {
 public:
  /** @param thread Its index, part of `Event::flow`. */
  explicit EventQueue(int thread) : thread_(thread) {}

  // Called by the thread itself.
  Event* add(EventKind kind, int32_t listener, int32_t backend, int32_t slot, uint32_t generation);
  /** Reports a flow that a limit has refused. */
  void add_rejected(int32_t listener) {
    add(EventKind::ACCEPTED, listener, 0, 0, 0);
    add(EventKind::ENDED, listener, 0, 0, 0)->detail = static_cast<int32_t>(FlowEnd::LIMIT);
  }
  /** Has the next `publish` wake JavaScript without delay. */
  void request_delivery() { is_urgent_ = true; }
  /** Above this limit only events that JavaScript must answer should be added. */
  bool is_full() const {
    return events_.size() + count_.load(std::memory_order_relaxed) >= UNREAD_EVENTS_MAX;
  }
  /** Makes added events readable. @returns Whether JavaScript should be woken. */
  bool publish(int64_t now_nanos);
  /** Time of the next `publish`; INT64_MAX: none needed. */
  int64_t due_nanos() const;

  /** Called by the main thread. @returns The number of events copied. */
  uint32_t read(Event* to, uint32_t count_max);

 private:
  /** 4 MiB. Datagrams of rejected flows may flood the queue while JavaScript is busy. */
  static constexpr size_t UNREAD_EVENTS_MAX = 65'536;

  const int thread_;
  std::vector<Event> events_;
  bool is_urgent_ = false;
  int64_t published_since_nanos_ = 0;
  std::mutex mutex_;
  std::vector<Event> published_;
  size_t read_count_ = 0;
  std::atomic<uint32_t> count_{0};
};

/** Backends that JavaScript selected in advance for the next flows of a published port. Shared by all threads. */
class BackendQueue {
 public:
  /**
   * @param is_low Set once, when half of the last refill is used up.
   * @returns 0 if empty.
   */
  int32_t pop(bool* is_low, int32_t* connect_millis);
  void add(const int32_t* backends, uint32_t count, int32_t connect_millis);
  /** @returns The unused backends. */
  std::vector<int32_t> clear();

 private:
  std::mutex mutex_;
  std::vector<int32_t> backends_;
  size_t next_ = 0;
  size_t low_at_ = 0;
  int32_t connect_millis_ = 0;
  bool is_low_ = true;
};

}  // namespace shoal
