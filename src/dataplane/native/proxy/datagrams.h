// Relays UDP flows of published ports on one thread, in batches. JavaScript selects the backends.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <cstring>
#include <deque>
#include <future>
#include <memory>
#include <mutex>
#include <thread>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "brief-flows.h"
#include "event-loop.h"
#include "events.h"
#include "flow-tables.h"
#include "second-port.h"
#include "sockets.h"

namespace shoal {

class Proxy;

/** Datagrams received or sent by one system call. */
constexpr int DATAGRAM_BATCH = 64;
constexpr uint32_t DATAGRAM_BYTES_MAX = 64 * 1024;
/** Queued datagrams per flow, and bytes of all queues. */
constexpr size_t QUEUED_MAX = 16;
constexpr size_t QUEUED_BYTES_MAX = 8 << 20;

/** A published UDP port. The main thread uses only `backends`, the relay thread everything. */
struct DatagramPort {
  int number;
  uint16_t port;
  BackendQueue backends;
  std::vector<ListenSocket> sockets;
};

/** Identifies a flow. Compared and hashed as bytes. */
struct DatagramKey {
  int32_t port = 0;
  /** The kernel reports the address so: IPv4 is mapped on IPv6 sockets, and link-local addresses have a scope. */
  Endpoint peer;
  /** Address of this host that the client sent to: 16 bytes; zero: the kernel selects the source of replies. */
  uint8_t local[16] = {};

  bool operator==(const DatagramKey& other) const {
    return memcmp(static_cast<const void*>(this), &other, sizeof *this) == 0;
  }
};
static_assert(sizeof(DatagramKey) == 48, "must not contain padding");

/** Seeded, so clients cannot provoke collisions by their choice of ports. */
struct DatagramKeyHash {
  uint64_t seed;
  size_t operator()(const DatagramKey& key) const;
};

/** Addresses of a socket to a backend that is bound to a client's address and port. Compared and hashed as bytes. */
struct UpstreamTuple {
  Endpoint client;
  Endpoint backend;

  bool operator==(const UpstreamTuple& other) const {
    return memcmp(static_cast<const void*>(this), &other, sizeof *this) == 0;
  }
};
static_assert(sizeof(UpstreamTuple) == 56, "must not contain padding");

struct UpstreamTupleHash {
  uint64_t seed;
  size_t operator()(const UpstreamTuple& tuple) const;
};

/**
 * Datagrams sent from a client's own address are kept for this time. If the backend rejects them (ICMP, within one
 * round trip), they are sent again from this node's address.
 */
constexpr int64_t CONFIRM_NANOS = 300'000'000;

/** `IDLE`: the flow has no backend and selects one with its next datagram. */
enum class DatagramState : uint8_t { FREE, IDLE, NEEDS_BACKEND, OPEN };

struct DatagramFlow {
  DatagramState state = DatagramState::FREE;
  bool has_response = false;
  /** A backend failed before. */
  bool has_failed = false;
  /** The socket is bound to the client's address. */
  bool as_client = false;
  /** This backend is sent to from this node's address only. */
  bool is_snat_only = false;
  /** Nothing listens at the backend's IPv6 address. */
  bool was_ipv6_refused = false;
  /** `tuple` is registered in `tuples_`. */
  bool has_tuple = false;
  /** The socket was copied from another process, which may still have it open. */
  bool is_adopted = false;
  uint32_t generation = 0;
  int32_t slot = 0;
  int32_t backend = 0;
  int fd = -1;
  /** Until then `queued` contains copies of sent datagrams; 0: unsent datagrams. */
  int64_t confirm_at_nanos = 0;
  UpstreamTuple tuple;
  SecondPort second_port;
  /** The port's socket that the flow arrives on; -1: closed, while the port moves to other addresses. */
  int port_fd = -1;
  DatagramKey key;
  /** PROXY protocol header, sent in front of each datagram. */
  uint32_t header_bytes = 0;
  uint8_t header[PROXY_HEADER_MAX];
  uint64_t bytes_up = 0;
  uint64_t bytes_down = 0;
  int64_t last_active_nanos = 0;
  /** While the flow is brief: its start, and the datagrams from its client and from its backend. */
  BriefFlows::Place brief;
  int64_t opened_nanos = 0;
  uint32_t datagrams_up = 0;
  uint32_t datagrams_down = 0;
  std::vector<std::vector<uint8_t>> queued;
  /** Links in `lru_`. */
  int32_t before = -1;
  int32_t after = -1;
  /** Its datagrams in the current batch: first and last index, linked by `next_`. */
  int first = -1;
  int last = -1;
};

/** A flow on its way from one process to the next. Its socket stays open, so the backend notices nothing. */
struct DetachedFlow {
  int fd = -1;
  int32_t backend = 0;
  bool as_client = false;
  bool has_response = false;
  int64_t idle_nanos = 0;
  /** As in `DatagramKey`. */
  uint8_t local[16] = {};
  uint8_t client[16] = {};
  uint16_t client_port = 0;
  uint32_t client_scope = 0;
};

/** Copies a descriptor of another process. @returns -1 if that is not possible. */
int copy_descriptor(pid_t pid, int fd);

/** Drop reasons, in the order of DATAGRAM_DROPS in core/proxy-binding.ts. */
enum class DatagramDrop : size_t {
  /** The flow table is full. */
  FLOWS = 0,
  /** The flow's queue is full. */
  WAITING = 1,
  /** The socket buffer is full. */
  FULL = 2,
  /** The kernel rejected the datagram: too long, not permitted, no route. */
  REFUSED = 3,
  NO_BACKEND = 4,
};
constexpr size_t DATAGRAM_DROPS = 5;

/**
 * The loop and the life cycle of flows are in datagrams.cc, the transfer of datagrams in datagram-transfer.cc, and the
 * handover to another process in datagram-handover.cc.
 */
class DatagramRelay {
 public:
  DatagramRelay(Proxy* proxy, int index, int flows_max, int64_t idle_nanos);
  ~DatagramRelay();

  // Called by the main thread.
  /**
   * Opens a port at these addresses, or moves it there. Flows to removed addresses end. The first call starts the
   * thread.
   *
   * @returns For each address 0 or a negative errno.
   */
  std::vector<int32_t> listen(int number, uint16_t port,
                              const std::vector<ListenAddress>& addresses);
  /** Closes a port and ends its flows. @returns Unused preselected backends. */
  std::vector<int32_t> unlisten(int number);
  /** Stops serving a port; `unlisten` must follow. @returns Its flows, whose sockets the caller now owns. */
  std::vector<DetachedFlow> detach(int number);
  /**
   * Queues a flow from the previous process, which resumes when `listen` opens its port. Takes ownership of `flow.fd`.
   * If that is -1, the flow gets a new socket to its backend.
   */
  void adopt(int number, const DetachedFlow& flow) { to_adopt_[number].push_back(flow); }
  BackendQueue* backend_queue_of(int number);
  /** @param backend 0: none is left, the flow ends. */
  void assign_backend(int32_t slot, uint32_t generation, int32_t backend);
  /** Has the flows of a backend select another one with their next datagram. */
  void move_flows(int32_t backend);
  void notify() { mailbox_.notify(); }
  void stop();
  uint32_t read_events(Event* to, uint32_t count_max) { return events_.read(to, count_max); }
  int flow_count() const { return pool_.size(); }
  uint64_t drops(size_t reason) const { return drops_[reason].load(std::memory_order_relaxed); }

 private:
  struct Command {
    enum Kind { LISTEN, CLOSE, UNLISTEN, DETACH, ASSIGN, MOVE, STOP } kind;
    /** A port, or the slot of a flow. */
    int32_t number = 0;
    uint32_t generation = 0;
    int32_t backend = 0;
    std::shared_ptr<DatagramPort> port = nullptr;
    std::promise<void>* done = nullptr;
    /** To add or to close. */
    std::vector<ListenSocket> sockets = {};
    std::vector<DetachedFlow> adopted = {};
    std::vector<DetachedFlow>* detached = nullptr;
  };
  struct OpenPort {
    std::shared_ptr<DatagramPort> port;
    std::vector<ListenSocket> sockets;
  };
  /** Arguments and buffers of recvmmsg and sendmmsg. */
  struct Batch {
    mmsghdr messages[DATAGRAM_BATCH];
    iovec vectors[DATAGRAM_BATCH];
    Endpoint peers[DATAGRAM_BATCH];
    alignas(cmsghdr) uint8_t control[DATAGRAM_BATCH][64];
    /** Virtual memory: pages are allocated only where a datagram was long enough to touch them. */
    std::unique_ptr<uint8_t[]> bytes{new uint8_t[DATAGRAM_BATCH * DATAGRAM_BYTES_MAX]};

    /** Prepares the entries from `first` on for receiving. */
    void arm(int first, bool with_peers);
  };

  bool open();
  /** Returns after the thread has executed the command; one iteration of its loop is short. */
  void post_and_wait(Command command);
  void run();
  int timeout_millis() const;
  void execute(Command& command);
  void add_sockets(DatagramPort* port, const std::vector<ListenSocket>& sockets);
  void close_sockets(int number, const std::vector<ListenSocket>& sockets);
  void remove_port(int number);
  /** @returns The port's socket that receives datagrams to this address; -1: none. */
  static int socket_at(const DatagramPort& port, const uint8_t local[16]);

  std::vector<DetachedFlow> detach_flows(int number);
  void adopt_flow(DatagramPort* port, const DetachedFlow& from);
  bool adopt_socket(DatagramFlow* flow, const DetachedFlow& from);

  DatagramFlow* find(DatagramPort* port, const DatagramKey& key);
  DatagramFlow* new_flow(const DatagramKey& key);
  bool is_long_idle(const DatagramFlow& flow) const;
  bool evict_idle();
  void evict_idle_of(size_t client);
  bool evict_brief(int32_t slot);
  bool has_room_to_last(size_t client) const;
  void count_datagrams(DatagramFlow* flow, uint32_t up, uint32_t down);
  DatagramFlow* at(int32_t slot) const { return pool_.at(slot); }
  void select_backend(DatagramFlow* flow, DatagramPort* port);
  void request_backend(DatagramFlow* flow);
  void connect_to(DatagramFlow* flow, int32_t backend);
  void make_proxy_header(DatagramFlow* flow, const Backend& backend);
  int connect_upstream(DatagramFlow* flow, const Backend& backend);
  /** @returns epoll's data for the flow's socket. */
  static uint64_t tag_of(const DatagramFlow& flow) {
    return static_cast<uint64_t>(flow.generation) << 32 | static_cast<uint32_t>(flow.slot);
  }
  void open_second_port(DatagramFlow* flow, uint64_t tag);
  void close_upstream(DatagramFlow* flow);
  /** @returns Whether the caller must call `reconnect`; otherwise another backend was requested. */
  bool on_refused(DatagramFlow* flow, int error);
  /** Closes the socket bound to the client's address; unconfirmed datagrams stay queued. */
  void fall_back_to_snat(DatagramFlow* flow);
  /** Connects to the same backend again and sends the queued datagrams. */
  void reconnect(DatagramFlow* flow);
  /** Whether the flow uses IPv6 without a response, and another flow found that the backend is IPv4-only. */
  bool should_use_ipv4(const DatagramFlow& flow) const;
  /** Drops the copies of sent datagrams. */
  void confirm(DatagramFlow* flow);
  void confirm_due();
  void leave_backend(DatagramFlow* flow);
  void finish(DatagramFlow* flow, FlowEnd end);
  void expire();
  void touch(DatagramFlow* flow);

  void receive(DatagramPort* port, int fd);
  DatagramKey key_of(int index, const DatagramPort& port) const;
  /** @returns The client's address, converted to IPv4 if mapped. */
  static Endpoint client_of(const DatagramFlow& flow);
  void forward_batch(DatagramFlow* flow, DatagramPort* port);
  void send_queued(DatagramFlow* flow);
  /** @returns The number of datagrams sent or dropped; less than `count` if the backend refused. */
  int send_up(DatagramFlow* flow, const iovec* datagrams, mmsghdr* out, int count,
              bool* must_reconnect);
  bool enqueue(DatagramFlow* flow, const iovec& datagram);
  void drop_queued(DatagramFlow* flow, DatagramDrop reason);
  void receive_replies(DatagramFlow* flow);
  void note_ipv6_support(const DatagramFlow& flow);
  void address_reply(int index, const DatagramFlow& flow);
  void send_replies();

  Event* report(EventKind kind, const DatagramFlow& flow);
  void drop(DatagramDrop reason, uint64_t count = 1) {
    drops_[static_cast<size_t>(reason)].fetch_add(count, std::memory_order_relaxed);
  }

  Proxy* proxy_;
  const int flows_max_;
  ClientShares shares_;
  const int64_t idle_nanos_;
  int epoll_ = -1;
  std::thread thread_;
  bool is_stopping_ = false;
  int64_t now_nanos_ = 0;
  int64_t next_eviction_nanos_ = 0;

  /** Used by the main thread only. */
  std::unordered_map<int, OpenPort> open_ports_;
  /** By port; used by the main thread only. */
  std::unordered_map<int, std::vector<DetachedFlow>> to_adopt_;
  std::unordered_map<int, std::shared_ptr<DatagramPort>> ports_;
  FlowPool<DatagramFlow, 256> pool_;
  std::unordered_map<DatagramKey, int32_t, DatagramKeyHash> flows_;
  /** All flows, the least recently active first. */
  SlotList lru_;
  BriefFlows brief_;
  size_t queued_bytes_ = 0;
  std::unordered_set<UpstreamTuple, UpstreamTupleHash> tuples_;
  struct Unconfirmed {
    int32_t slot;
    uint32_t generation;
    int64_t by_nanos;
  };
  /** Flows with copies of sent datagrams, the oldest first. */
  std::deque<Unconfirmed> unconfirmed_;
  std::array<std::atomic<uint64_t>, DATAGRAM_DROPS> drops_{};

  std::unique_ptr<Batch> up_;
  int next_[DATAGRAM_BATCH];
  std::unique_ptr<Batch> down_;
  /** Replies collected in `down_`, all to be sent on `reply_fd_`. */
  int replies_ = 0;
  int reply_fd_ = -1;

  EventQueue events_;
  Mailbox<Command> mailbox_;
};

}  // namespace shoal
