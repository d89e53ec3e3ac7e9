// The native proxy for published ports: relays flows on its own threads. JavaScript selects the backends.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <shared_mutex>
#include <thread>
#include <unordered_map>
#include <vector>

#include "datagrams.h"
#include "events.h"
#include "flow-tables.h"
#include "flow.h"
#include "sockets.h"

namespace shoal {

constexpr int kFlowsPerChunk = 1024;

struct ProxyConfig {
  int threads = 1;
  int flowsMax = 1024;
  int datagramFlowsMax = 1024;
  int64_t datagramIdleNanos = 0;
  int backendsMax = 1024;
  int backlog = 4096;
  /** Bytes read without a pause after which a direction is spliced; 0: never. */
  uint32_t spliceAfterBytes = 0;
  int64_t busyPollNanos = 0;
  int64_t responseTimeoutNanos = 0;
  int closingTimeoutMillis = 0;
  /** Has JavaScript call `readEvents`. Called from any thread. */
  std::function<void()> wake;
};

struct Listener {
  int number;
  std::vector<ListenSocket> sockets;
  BackendQueue backends;
};

class Proxy;

/** Carries TCP flows on one epoll loop. A flow stays on its thread. */
class ProxyThread {
 public:
  ProxyThread(Proxy* proxy, int index);
  ~ProxyThread();

  /** @returns False with `errno` set. */
  bool open();
  void start();
  /** Resets all flows and joins the thread. */
  void stop();

  // Called by other threads. Commands are executed after `notify`.
  bool watchListener(int number, int fd);
  void unwatchListener(int fd);
  /** @param backend 0: none is left, the flow ends. */
  void assignBackend(int32_t slot, uint32_t generation, int32_t backend, int32_t connectMillis);
  void resetFlows(int32_t backend);
  /** Takes over an accepted connection. */
  void adopt(int fd, int32_t listener, const Endpoint& client);
  void notify();
  uint32_t readEvents(Event* to, uint32_t countMax) { return events_.read(to, countMax); }
  int flowCount() const { return flowCount_.load(std::memory_order_relaxed); }

 private:
  struct Command {
    enum Kind { kAssign, kReset, kAdopt, kStop } kind;
    /** `kAdopt`: the listener. */
    int32_t slot;
    uint32_t generation;
    int32_t backend;
    int32_t connectMillis;
    int fd;
    Endpoint client;
  };

  void run();
  void resumeFlows();
  int timeoutMillis(int64_t nowNanos) const;
  void onEvent(uint64_t tag, uint32_t events);
  void runCommands();
  void execute(const Command& command);
  void publish();

  void acceptFrom(int number, int listenerFd);
  void rejectOne(int listenerFd, int number);
  void reportRejected(int number);
  void startFlow(int fd, int32_t listener, const Endpoint& client, Listener* from);
  Flow* newFlow();
  Flow* at(int32_t slot) const { return &chunks_[slot / kFlowsPerChunk][slot % kFlowsPerChunk]; }
  auto slots() const {
    return [this](int32_t slot) { return at(slot); };
  }
  Flow* flowAt(int32_t slot, uint32_t generation);
  void requestBackend(Flow* flow);
  void connectTo(Flow* flow, int32_t backend, int32_t connectMillis, Source source);
  static Source firstSource(const Flow& flow) {
    return flow.isSnatOnly ? Source::kNode : Source::kClient;
  }
  void onConnecting(Flow* flow, uint32_t events);
  void onRefused(Flow* flow);
  void retryFromNextSource(Flow* flow, int error);
  void onConnected(Flow* flow);
  void onRelaying(Flow* flow, int side, uint32_t events);
  void expireConnecting(int64_t nowNanos);

  /** @returns False if the flow ended. */
  bool relay(Flow* flow, int direction);
  enum class Step { kMoved, kBlocked, kNothing, kOver };
  Step flush(Flow* flow, int direction);
  Step copy(Flow* flow, int direction);
  Step splice(Flow* flow, int direction);
  void onRead(Flow* flow, int direction, uint64_t count);
  Step onReadFailed(Flow* flow, int direction, int error);
  Step onWriteFailed(Flow* flow, int direction);
  void keepPending(Direction* direction, const uint8_t* bytes, uint32_t count);
  bool acquirePipe(Direction* direction);
  void releasePipe(Direction* direction);
  void watchWritable(Flow* flow, int side);
  void onRequest(Flow* flow);
  void onResponse(Flow* flow);
  void expireResponses();
  void queueProxyHeader(Flow* flow);
  void noteIpv6Support(const Flow& flow);
  void noteIpv6Timeout(const Flow& flow);
  bool finishIfDone(Flow* flow);
  void reset(Flow* flow, FlowEnd end);
  void finish(Flow* flow, FlowEnd end);

  void queueConnecting(Flow* flow);
  void unqueueConnecting(Flow* flow);
  bool watch(int fd, uint64_t tag, uint32_t events, int operation);
  uint64_t tagOf(const Flow& flow, int side) const;
  Event* report(EventKind kind, const Flow& flow);

  Proxy* proxy_;
  int epoll_ = -1;
  int wakeFd_ = -1;
  /** Closed for a moment when no descriptor is left, to accept a connection and reset it. */
  int spareFd_ = -1;
  std::thread thread_;
  bool isStopping_ = false;
  /** Read once per loop iteration. */
  int64_t nowNanos_ = 0;

  std::vector<std::unique_ptr<Flow[]>> chunks_;
  std::vector<int32_t> freeSlots_;
  std::atomic<int> flowCount_{0};
  SlotList connecting_;
  /** Flows whose client has sent a request, the oldest first. */
  SlotList awaitingResponse_;
  /** When to check `connecting_` for timeouts. */
  int64_t expireNanos_ = INT64_MAX;
  /** Flows that used up their share of a loop iteration: slot and generation. */
  std::vector<std::pair<int32_t, uint32_t>> unfinished_;
  std::vector<std::pair<int, int>> pipes_;
  std::unique_ptr<uint8_t[]> buffer_;

  EventQueue events_;

  std::mutex commandsMutex_;
  std::vector<Command> commands_;
  std::atomic<bool> isNotified_{false};
};

class Proxy {
 public:
  explicit Proxy(ProxyConfig config);
  ~Proxy();

  /** @returns False with `errno` set. */
  bool open();
  void stop();

  /**
   * Opens a listener at these addresses, or moves it there.
   *
   * @param number Unique among TCP and UDP listeners.
   * @returns For each address 0 or a negative errno.
   */
  std::vector<int32_t> listen(int number, uint16_t port,
                              const std::vector<ListenAddress>& addresses);
  std::vector<int32_t> listenDatagrams(int number, uint16_t port,
                                       const std::vector<ListenAddress>& addresses) {
    return datagrams_->listen(number, port, addresses);
  }
  /** Closes a listener; its TCP flows continue. @returns Unused preselected backends. */
  std::vector<int32_t> unlisten(int number);
  /** Adds preselected backends for the next flows of a listener. */
  void queueBackends(int number, const int32_t* backends, uint32_t count, int32_t connectMillis);
  /** @returns Unused preselected backends. */
  std::vector<int32_t> unqueueBackends(int number);
  /** @param id From 1; must not be in use. */
  bool setBackend(int32_t id, Backend backend);
  void removeBackend(int32_t id);
  /** @param rows Flow (thread and slot), generation, backend (0: none), milliseconds to connect. */
  void assignBackends(const int32_t* rows, uint32_t count);
  /** Resets the TCP flows of a backend. */
  void resetFlows(int32_t id);
  /** Has the UDP flows of a backend select another one with their next datagram. */
  void moveFlows(int32_t id);
  uint32_t readEvents(Event* to, uint32_t countMax);
  int flowCount() const {
    return flowCount_.load(std::memory_order_relaxed) + datagrams_->flowCount();
  }
  uint64_t datagramDrops(size_t reason) const { return datagrams_->drops(reason); }

  // Called by the threads.
  const ProxyConfig& config() const { return config_; }
  const Backend* backendAt(int32_t id) const;
  std::shared_mutex& listenersMutex() { return listenersMutex_; }
  Listener* listenerAt(int number);
  /** Counts one more flow of this client. @returns False if there are too many. */
  bool admit(const Endpoint& client);
  void release(const Endpoint& client);
  /** @returns The thread for a flow accepted by `own`: another one if that has far fewer flows. */
  ProxyThread* threadFor(ProxyThread* own);
  void wake();
  /** JavaScript was woken and will read everything published until it runs. */
  bool isWaking() const { return isWaking_.load(); }
  /** Called when JavaScript runs. */
  void onAwake() { isWaking_.store(false); }

 private:
  int addSocket(Listener* listener, const ListenAddress& address, uint16_t port);
  void closeSocket(const ListenSocket& socket);
  /** @param number Of a TCP or UDP listener. */
  BackendQueue* backendQueueOf(int number);

  ProxyConfig config_;
  std::vector<std::unique_ptr<ProxyThread>> threads_;
  std::unique_ptr<DatagramRelay> datagrams_;
  std::shared_mutex listenersMutex_;
  std::unordered_map<int, std::unique_ptr<Listener>> listeners_;
  std::vector<std::unique_ptr<Backend>> backends_;
  std::atomic<int> flowCount_{0};
  std::unique_ptr<ClientShares> shares_;
  std::atomic<bool> isWaking_{false};
  bool isStopped_ = false;
};

}  // namespace shoal
