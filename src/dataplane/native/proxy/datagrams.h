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

#include "events.h"
#include "flow-tables.h"
#include "second-port.h"
#include "sockets.h"

namespace shoal {

class Proxy;

/** Datagrams received or sent by one system call. */
constexpr int kDatagramBatch = 64;
constexpr uint32_t kDatagramBytesMax = 64 * 1024;
/** Queued datagrams per flow, and bytes of all queues. */
constexpr size_t kQueuedMax = 16;
constexpr size_t kQueuedBytesMax = 8 << 20;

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
  /** As reported by the kernel: IPv4 is mapped on IPv6 sockets; link-local addresses have a scope. */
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
constexpr int64_t kConfirmNanos = 300'000'000;

/** `kIdle`: the flow has no backend and selects one with its next datagram. */
enum class DatagramState : uint8_t { kFree, kIdle, kNeedsBackend, kOpen };

struct DatagramFlow {
  DatagramState state = DatagramState::kFree;
  bool hasResponse = false;
  /** A backend failed before. */
  bool hasFailed = false;
  /** The socket is bound to the client's address. */
  bool asClient = false;
  /** This backend is sent to from this node's address only. */
  bool isSnatOnly = false;
  /** Nothing listens at the backend's IPv6 address. */
  bool wasIpv6Refused = false;
  /** `tuple` is registered in `tuples_`. */
  bool hasTuple = false;
  uint32_t generation = 0;
  int32_t slot = 0;
  int32_t backend = 0;
  int fd = -1;
  /** Until then `queued` contains copies of sent datagrams; 0: unsent datagrams. */
  int64_t confirmAtNanos = 0;
  UpstreamTuple tuple;
  SecondPort secondPort;
  /** The port's socket that the flow arrives on; -1: closed, while the port moves to other addresses. */
  int portFd = -1;
  DatagramKey key;
  /** PROXY protocol header, sent in front of each datagram. */
  uint32_t headerBytes = 0;
  uint8_t header[kProxyHeaderMax];
  uint64_t bytesUp = 0;
  uint64_t bytesDown = 0;
  int64_t lastActiveNanos = 0;
  std::vector<std::vector<uint8_t>> queued;
  /** Links in `lru_`. */
  int32_t before = -1;
  int32_t after = -1;
  /** Its datagrams in the current batch: first and last index, linked by `next_`. */
  int first = -1;
  int last = -1;
};

/** Drop reasons, in the order of DATAGRAM_DROPS in core/proxy-binding.ts. */
enum class DatagramDrop : size_t {
  /** The flow table is full. */
  kFlows = 0,
  /** The flow's queue is full. */
  kWaiting = 1,
  /** The socket buffer is full. */
  kFull = 2,
  /** The kernel rejected the datagram: too long, not permitted, no route. */
  kRefused = 3,
  kNoBackend = 4,
};
constexpr size_t kDatagramDrops = 5;

/** The loop and the life cycle of flows are in datagrams.cc, the transfer of datagrams in datagram-transfer.cc. */
class DatagramRelay {
 public:
  DatagramRelay(Proxy* proxy, int index, int flowsMax, int64_t idleNanos);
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
  BackendQueue* backendQueueOf(int number);
  /** @param backend 0: none is left, the flow ends. */
  void assignBackend(int32_t slot, uint32_t generation, int32_t backend);
  /** Has the flows of a backend select another one with their next datagram. */
  void moveFlows(int32_t backend);
  void notify();
  void stop();
  uint32_t readEvents(Event* to, uint32_t countMax) { return events_.read(to, countMax); }
  int flowCount() const { return flowCount_.load(std::memory_order_relaxed); }
  uint64_t drops(size_t reason) const { return drops_[reason].load(std::memory_order_relaxed); }

 private:
  struct Command {
    enum Kind { kListen, kClose, kUnlisten, kAssign, kMove, kStop } kind;
    /** A port, or the slot of a flow. */
    int32_t number = 0;
    uint32_t generation = 0;
    int32_t backend = 0;
    std::shared_ptr<DatagramPort> port = nullptr;
    std::promise<void>* done = nullptr;
    /** To add or to close. */
    std::vector<ListenSocket> sockets = {};
  };
  struct OpenPort {
    std::shared_ptr<DatagramPort> port;
    std::vector<ListenSocket> sockets;
  };
  /** Arguments and buffers of recvmmsg and sendmmsg. */
  struct Batch {
    mmsghdr messages[kDatagramBatch];
    iovec vectors[kDatagramBatch];
    Endpoint peers[kDatagramBatch];
    alignas(cmsghdr) uint8_t control[kDatagramBatch][64];
    /** Virtual memory: pages are allocated only where a datagram was long enough to touch them. */
    std::unique_ptr<uint8_t[]> bytes{new uint8_t[kDatagramBatch * kDatagramBytesMax]};

    /** Prepares the entries from `first` on for receiving. */
    void arm(int first, bool withPeers);
  };

  bool open();
  void post(Command command);
  /** Returns after the thread has executed the command; one iteration of its loop is short. */
  void postAndWait(Command command);
  void run();
  int timeoutMillis() const;
  void runCommands();
  void execute(Command& command);
  void addSockets(DatagramPort* port, const std::vector<ListenSocket>& sockets);
  void closeSockets(int number, const std::vector<ListenSocket>& sockets);
  void removePort(int number);

  DatagramFlow* find(DatagramPort* port, const DatagramKey& key);
  DatagramFlow* newFlow(const DatagramKey& key);
  bool isLongIdle(const DatagramFlow& flow) const;
  bool evictIdle();
  void evictIdleOf(const Endpoint& client);
  DatagramFlow* flowAt(int32_t slot, uint32_t generation);
  DatagramFlow* at(int32_t slot) const { return &(*chunks_[slot / kChunk])[slot % kChunk]; }
  auto slots() const {
    return [this](int32_t slot) { return at(slot); };
  }
  void selectBackend(DatagramFlow* flow, DatagramPort* port);
  void requestBackend(DatagramFlow* flow);
  void connectTo(DatagramFlow* flow, int32_t backend);
  void makeProxyHeader(DatagramFlow* flow, const Backend& backend);
  int connectUpstream(DatagramFlow* flow, const Backend& backend);
  void openSecondPort(DatagramFlow* flow, uint64_t tag);
  void closeUpstream(DatagramFlow* flow);
  /** @returns Whether the caller must call `reconnect`; otherwise another backend was requested. */
  bool onRefused(DatagramFlow* flow, int error);
  /** Closes the socket bound to the client's address; unconfirmed datagrams stay queued. */
  void fallBackToSnat(DatagramFlow* flow);
  /** Connects to the same backend again and sends the queued datagrams. */
  void reconnect(DatagramFlow* flow);
  /** Whether the flow uses IPv6 without a response, and another flow found that the backend is IPv4-only. */
  bool shouldUseIpv4(const DatagramFlow& flow) const;
  /** Drops the copies of sent datagrams. */
  void confirm(DatagramFlow* flow);
  void confirmDue();
  void leaveBackend(DatagramFlow* flow);
  void finish(DatagramFlow* flow, FlowEnd end);
  void expire();
  void touch(DatagramFlow* flow);

  void receive(DatagramPort* port, int fd);
  DatagramKey keyOf(int index, const DatagramPort& port) const;
  /** @returns The client's address, converted to IPv4 if mapped. */
  static Endpoint clientOf(const DatagramFlow& flow);
  void forwardBatch(DatagramFlow* flow, DatagramPort* port);
  void sendQueued(DatagramFlow* flow);
  /** @returns The number of datagrams sent or dropped; less than `count` if the backend refused. */
  int sendUp(DatagramFlow* flow, const iovec* datagrams, mmsghdr* out, int count,
             bool* mustReconnect);
  bool enqueue(DatagramFlow* flow, const iovec& datagram);
  void dropQueued(DatagramFlow* flow, DatagramDrop reason);
  void receiveReplies(DatagramFlow* flow);
  void noteIpv6Support(const DatagramFlow& flow);
  void addressReply(int index, const DatagramFlow& flow);
  void sendReplies();

  Event* report(EventKind kind, const DatagramFlow& flow);
  void drop(DatagramDrop reason, uint64_t count = 1) {
    drops_[static_cast<size_t>(reason)].fetch_add(count, std::memory_order_relaxed);
  }

  static constexpr int kChunk = 256;

  Proxy* proxy_;
  const int flowsMax_;
  ClientShares shares_;
  const int64_t idleNanos_;
  int epoll_ = -1;
  int wakeFd_ = -1;
  std::thread thread_;
  bool isStopping_ = false;
  int64_t nowNanos_ = 0;
  int64_t nextEvictionNanos_ = 0;

  /** Used by the main thread only. */
  std::unordered_map<int, OpenPort> openPorts_;
  std::unordered_map<int, std::shared_ptr<DatagramPort>> ports_;
  std::vector<std::unique_ptr<std::array<DatagramFlow, kChunk>>> chunks_;
  std::vector<int32_t> freeSlots_;
  std::unordered_map<DatagramKey, int32_t, DatagramKeyHash> flows_;
  /** All flows, the least recently active first. */
  SlotList lru_;
  size_t queuedBytes_ = 0;
  std::unordered_set<UpstreamTuple, UpstreamTupleHash> tuples_;
  struct Unconfirmed {
    int32_t slot;
    uint32_t generation;
    int64_t byNanos;
  };
  /** Flows with copies of sent datagrams, the oldest first. */
  std::deque<Unconfirmed> unconfirmed_;
  std::atomic<int> flowCount_{0};
  std::array<std::atomic<uint64_t>, kDatagramDrops> drops_{};

  std::unique_ptr<Batch> up_;
  int next_[kDatagramBatch];
  std::unique_ptr<Batch> down_;
  /** Replies collected in `down_`, all to be sent on `replyFd_`. */
  int replies_ = 0;
  int replyFd_ = -1;

  EventQueue events_;
  std::mutex commandsMutex_;
  std::vector<Command> commands_;
  std::atomic<bool> isNotified_{false};
};

}  // namespace shoal
