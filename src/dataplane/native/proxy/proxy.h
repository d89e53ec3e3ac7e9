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
#include "event-loop.h"
#include "events.h"
#include "flow-tables.h"
#include "flow.h"
#include "sockets.h"

namespace shoal {

struct ProxyConfig {
  int threads = 1;
  int flows_max = 1024;
  int datagram_flows_max = 1024;
  int64_t datagram_idle_nanos = 0;
  int backends_max = 1024;
  int backlog = 4096;
  /** Bytes read without a pause after which a direction is spliced; 0: never. */
  uint32_t splice_after_bytes = 0;
  int64_t busy_poll_nanos = 0;
  int64_t response_timeout_nanos = 0;
  int closing_timeout_millis = 0;
  /** Has JavaScript call `read_events`. Called from any thread. */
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
  bool watch_listener(int number, int fd);
  void unwatch_listener(int fd);
  /** @param backend 0: none is left, the flow ends. */
  void assign_backend(int32_t slot, uint32_t generation, int32_t backend, int32_t connect_millis);
  void reset_flows(int32_t backend);
  /** Empties a listener's accept queue, whether epoll has reported it or not. */
  void accept_queued(int number, int fd);
  /** Takes over an accepted connection. */
  void adopt(int fd, int32_t listener, const Endpoint& client);
  void notify() { mailbox_.notify(); }
  uint32_t read_events(Event* to, uint32_t count_max) { return events_.read(to, count_max); }
  int flow_count() const { return pool_.size(); }

 private:
  struct Command {
    enum Kind { ASSIGN, RESET, ACCEPT, ADOPT, STOP } kind;
    /** `ACCEPT` and `ADOPT`: the listener. */
    int32_t slot;
    uint32_t generation;
    int32_t backend;
    int32_t connect_millis;
    int fd;
    Endpoint client;
  };

  void run();
  void resume_flows();
  int timeout_millis(int64_t now_nanos) const;
  void on_event(uint64_t tag, uint32_t events);
  void execute(const Command& command);

  void accept_from(int number, int listener_fd, int count_max);
  void reject_one(int listener_fd, int number);
  void start_flow(int fd, int32_t listener, const Endpoint& client, Listener* from);
  Flow* at(int32_t slot) const { return pool_.at(slot); }
  void request_backend(Flow* flow);
  void connect_to(Flow* flow, int32_t backend, int32_t connect_millis, SourceKind source);
  static SourceKind first_source(const Flow& flow) {
    return flow.is_snat_only ? SourceKind::NODE : SourceKind::CLIENT;
  }
  void on_connecting(Flow* flow, uint32_t events);
  void on_refused(Flow* flow);
  void retry_from_next_source(Flow* flow, int error);
  void on_connected(Flow* flow);
  void on_relaying(Flow* flow, int side, uint32_t events);
  void expire_connecting(int64_t now_nanos);

  /** @returns False if the flow ended. */
  bool relay(Flow* flow, int direction);
  enum class Step { MOVED, BLOCKED, NOTHING, OVER };
  Step flush(Flow* flow, int direction);
  Step copy(Flow* flow, int direction);
  Step splice(Flow* flow, int direction);
  void on_read(Flow* flow, int direction, uint64_t count);
  Step on_read_failed(Flow* flow, int direction, int error);
  Step on_write_failed(Flow* flow, int direction);
  void keep_pending(Direction* direction, const uint8_t* bytes, uint32_t count);
  bool acquire_pipe(Direction* direction);
  void release_pipe(Direction* direction);
  void watch_writable(Flow* flow, int side);
  void on_request(Flow* flow);
  void on_response(Flow* flow);
  void expire_responses();
  void queue_proxy_header(Flow* flow);
  void note_ipv6_support(const Flow& flow);
  void note_ipv6_timeout(const Flow& flow);
  bool finish_if_done(Flow* flow);
  void reset(Flow* flow, FlowEnd end);
  void finish(Flow* flow, FlowEnd end);

  void queue_connecting(Flow* flow);
  void unqueue_connecting(Flow* flow);
  uint64_t tag_of(const Flow& flow, int side) const;
  Event* report(EventKind kind, const Flow& flow);

  Proxy* proxy_;
  int epoll_ = -1;
  /** Closed for a moment when no descriptor is left, to accept a connection and reset it. */
  int spare_fd_ = -1;
  std::thread thread_;
  bool is_stopping_ = false;
  /** Read once per loop iteration. */
  int64_t now_nanos_ = 0;

  FlowPool<Flow, 1024> pool_;
  SlotList connecting_;
  /** Flows whose client has sent a request, the oldest first. */
  SlotList awaiting_response_;
  /** When to check `connecting_` for timeouts. */
  int64_t expire_nanos_ = INT64_MAX;
  /** Flows that used up their share of a loop iteration: slot and generation. */
  std::vector<std::pair<int32_t, uint32_t>> unfinished_;
  std::vector<std::pair<int, int>> pipes_;
  std::unique_ptr<uint8_t[]> buffer_;

  EventQueue events_;
  Mailbox<Command> mailbox_;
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
  std::vector<int32_t> listen_datagrams(int number, uint16_t port,
                                        const std::vector<ListenAddress>& addresses) {
    return datagrams_->listen(number, port, addresses);
  }
  std::vector<DetachedFlow> detach_flows(int number) { return datagrams_->detach(number); }
  void adopt_flow(int number, const DetachedFlow& flow) { datagrams_->adopt(number, flow); }
  /**
   * Accepts the connections that wait on all TCP listeners. With `EPOLLEXCLUSIVE` a connection wakes one thread, which
   * may belong to a process that shared the socket and has closed it without accepting.
   */
  void accept_queued();
  /** Closes a listener; its TCP flows continue. @returns Unused preselected backends. */
  std::vector<int32_t> unlisten(int number);
  /** Adds preselected backends for the next flows of a listener. */
  void queue_backends(int number, const int32_t* backends, uint32_t count, int32_t connect_millis);
  /** @returns Unused preselected backends. */
  std::vector<int32_t> unqueue_backends(int number);
  /** @param id From 1; must not be in use. */
  bool set_backend(int32_t id, Backend backend);
  void remove_backend(int32_t id);
  /** @param rows Flow (thread and slot), generation, backend (0: none), milliseconds to connect. */
  void assign_backends(const int32_t* rows, uint32_t count);
  /** Resets the TCP flows of a backend. */
  void reset_flows(int32_t id);
  /** Has the UDP flows of a backend select another one with their next datagram. */
  void move_flows(int32_t id);
  uint32_t read_events(Event* to, uint32_t count_max);
  int flow_count() const {
    return flow_count_.load(std::memory_order_relaxed) + datagrams_->flow_count();
  }
  uint64_t datagram_drops(size_t reason) const { return datagrams_->drops(reason); }

  // Called by the threads.
  const ProxyConfig& config() const { return config_; }
  const Backend* backend_at(int32_t id) const;
  std::shared_mutex& listeners_mutex() { return listeners_mutex_; }
  Listener* listener_at(int number);
  /** Counts one more flow of this client. @returns False if there are too many. */
  bool admit(const Endpoint& client);
  void release(const Endpoint& client);
  /** @returns The thread for a flow accepted by `own`: another one if that has far fewer flows. */
  ProxyThread* thread_for(ProxyThread* own);
  void wake();
  /** JavaScript was woken and will read everything published until it runs. */
  bool is_waking() const { return is_waking_.load(); }
  /** Called when JavaScript runs. */
  void on_awake() { is_waking_.store(false); }

 private:
  int add_socket(Listener* listener, const ListenAddress& address, uint16_t port);
  void close_socket(const ListenSocket& socket);
  /** @param number The number of a TCP or UDP listener. */
  BackendQueue* backend_queue_of(int number);

  ProxyConfig config_;
  std::vector<std::unique_ptr<ProxyThread>> threads_;
  std::unique_ptr<DatagramRelay> datagrams_;
  std::shared_mutex listeners_mutex_;
  std::unordered_map<int, std::unique_ptr<Listener>> listeners_;
  std::vector<std::unique_ptr<Backend>> backends_;
  std::atomic<int> flow_count_{0};
  std::unique_ptr<ClientShares> shares_;
  std::atomic<bool> is_waking_{false};
  bool is_stopped_ = false;
};

}  // namespace shoal
