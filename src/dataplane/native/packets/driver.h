// Moves packets between TAPs and the underlay. JavaScript decides about each batch in between.
#pragma once

#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

#include "coalesce.h"
#include "encryption.h"
#include "flow-queues.h"
#include "poller.h"
#include "segment.h"
#include "underlay.h"

namespace shoal {

/** Pointers into the typed arrays of a `PacketBatch` (batch.ts). */
struct BatchMemory {
  uint8_t* arena = nullptr;
  uint32_t arena_bytes = 0;
  /** Size of the arena without its scratch. */
  uint32_t row_bytes = 0;
  uint32_t rows_max = 0;
  uint32_t outputs_max = 0;
  int32_t* row_offset = nullptr;
  int32_t* row_length = nullptr;
  int32_t* row_port = nullptr;
  uint8_t* row_gso_type = nullptr;
  uint16_t* row_gso_size = nullptr;
  uint8_t* row_flags = nullptr;
  int32_t* row_sender = nullptr;
  int32_t* row_vtep = nullptr;
  int32_t* row_relay = nullptr;
  uint8_t* out_kind = nullptr;
  int32_t* out_row = nullptr;
  int32_t* out_offset = nullptr;
  int32_t* out_length = nullptr;
  int32_t* out_target = nullptr;
  int32_t* out_vni = nullptr;
  uint8_t* out_copies_dscp = nullptr;
  uint16_t* out_cacheable_mtu = nullptr;
  uint32_t* out_hash = nullptr;
};

/** `out_kind` of a batch. */
constexpr uint8_t TO_VTEP = 1;
constexpr uint8_t TO_PORT = 2;
constexpr uint8_t TO_VTEP_ENCRYPTED = 3;
constexpr uint8_t TO_PEER_FRAME = 4;
constexpr uint8_t TO_PEER_MESSAGE = 5;

/** `row_flags` of a batch, besides `NEEDS_CHECKSUM`. */
constexpr uint8_t ROW_MESSAGE = 8;

/** The message of a frame (paths/wire/messages.ts) starts with this kind and the VNI. */
constexpr uint8_t KIND_FRAME = 2;
constexpr uint32_t FRAME_MESSAGE_HEADER_BYTES = 4;

struct DriverConfig {
  UnderlayConfig underlay;
  int64_t busy_poll_micros;
};

/**
 * The lifecycle is in driver.cc. driver-ports.cc reads TAPs, driver-receive.cc reads the underlay, driver-transmit.cc
 * sends, and driver-envelopes.cc builds and opens envelopes.
 */
class Driver final : FrameSink {
 public:
  static constexpr int VTEPS_MAX = 65536;
  /** VTEPs have the even slots, and hops the odd ones. */
  static constexpr size_t GSO_SLOTS = 2 * VTEPS_MAX;

  /** @param encryption The keys of the VTEPs. They must outlive the driver. */
  Driver(const DriverConfig& config, const BatchMemory& egress, const BatchMemory& ingress,
         double* stats, Encryption* encryption);
  ~Driver();

  /** Opens sockets, epoll and eventfd. @returns The failed call, with `errno` set; null on success. */
  const char* open();

  int wake_fd() const { return poller_.wake_fd(); }
  const Receiver* receiver(bool is_ipv6) const { return receivers_[is_ipv6].get(); }
  Encryption& keys() { return *encryption_; }
  const BatchMemory& egress() const { return egress_; }
  const BatchMemory& ingress() const { return ingress_; }
  int vtep_count() const { return static_cast<int>(vteps_.size()); }
  const VtepAddress& vtep(int index) const { return vteps_[index]; }
  /** Takes ownership of `fd`. */
  void add_port(int index, int fd);
  void remove_port(int index);
  /** IPv4 addresses are `::ffff:a.b.c.d`. @param source `::` leaves the choice to the route. */
  void set_vtep(int index, const uint8_t address[16], const uint8_t source[16], uint16_t udp_port);
  void remove_vtep(int index);
  /** From now on the driver decrypts and builds envelopes. @param keys They must outlive the driver. */
  void carry_envelopes(Encryption* keys) { envelope_keys_ = keys; }
  /** Adds a duplicate of a socket, as for `SendQueue`. @returns Its number; -1 on failure. */
  int add_sender(int fd, uint16_t raw_port);
  /**
   * Sets where envelopes for a peer are sent.
   *
   * @param sender A result of `add_sender`; -1: the sockets that send VXLAN.
   * @param relay The peer at that address, if it is a relay; otherwise -1.
   */
  void set_hop(int peer, const uint8_t address[16], const uint8_t source[16], uint16_t udp_port,
               int sender, int relay);
  /** @param flags `has_batched` of all slots, then their `is_gso_off`. They must outlive the driver. */
  void share_gso_flags(uint8_t* flags) { gso_flags_ = flags; }
  /**
   * Sends finished envelopes through the socket of a peer's hop, regardless of `is_gso_off`: the first `batch_bytes` as
   * one GSO batch, and the rest as single datagrams. Both parts are cut after every `segment_bytes`.
   */
  void send_gso_trial(int peer, const uint8_t* envelopes, size_t length, size_t batch_bytes,
                      uint32_t segment_bytes);

  int wait(int timeout_millis);
  /**
   * Fills the egress batch with frames from ready ports.
   *
   * @param prefix_bytes Length of the header that precedes each Ethernet frame on a lane's TAP.
   * @returns The number of rows.
   */
  int read_ports(uint32_t prefix_bytes = 0);
  /** Fills the ingress batch with datagrams. @returns The number of rows; 0: nothing left to read. */
  int read_underlay();
  void perform_egress(int outputs);
  void perform_ingress(int outputs);
  /** Writes the finished frames of an egress output, each after its length. @returns Bytes written. */
  int finish_output(int output, uint8_t* to, size_t capacity);

  bool write(int port, const VnetHeader& header, iovec* pieces, int count) override;
  bool accepts_udp_gso(int port) const override;

 private:
  static constexpr int PORTS_MAX = 65536;
  static constexpr uint32_t HEADER_BLOCKS_MAX = 2048;
  /** Encrypted datagrams queued for sending; small enough to stay in the cache. */
  static constexpr uint32_t ENCRYPTED_BYTES_MAX = 256 * 1024;
  /**
   * A receive slot: 128 bytes for the sender's address, then the largest GRO batch. The stride is not a power of two,
   * so slots do not compete for the same cache sets.
   */
  static constexpr uint32_t SLOT_HEAD_BYTES = 128;
  static constexpr uint32_t SLOT_BYTES = 65536;
  static constexpr uint32_t SLOT_STRIDE = SLOT_HEAD_BYTES + SLOT_BYTES + 64;

  struct Row {
    Offload offload;
    /** VNI of the VXLAN header already written in front of the frame at `header_offset`; -1: none. */
    int64_t header_vni;
    int32_t header_offset;
  };

  /** The next node on the way of envelopes to a peer. */
  struct Hop {
    VtepAddress address;
    /** Null: the sockets that send VXLAN. */
    SendQueue* queue;
    int relay;
  };

  /** Where an output's datagrams go. */
  struct Destination {
    uint8_t kind;
    /** Index of the VTEP or of the peer. */
    int index;
    VtepAddress* address;
    /** Null if there is no way. */
    SendQueue* queue;
    /** The traffic class of the outer header. */
    uint8_t tos = 0;
  };

  /** The VXLAN header with the frame's headers, if any, and the rest of the frame. */
  struct Pieces {
    const uint8_t* head;
    uint32_t head_length;
    const uint8_t* body;
    uint32_t body_length;
  };

  /** The progress of one call of `read_ports`. */
  struct EgressFill {
    uint32_t prefix_bytes;
    int reads_left;
    bool is_first_round = true;
    int rows = 0;
    /** Total length of the rows. */
    uint32_t bytes = 0;
    /** Arena offset of the end of the last densely packed frame. */
    uint32_t packed_end = 0;
  };

  static int count_queue_slots(const BatchMemory& egress);
  static void advise(uint8_t* memory, size_t length, int advice);
  static uint32_t align_up(uint32_t value, uint32_t to) { return (value + to - 1) & ~(to - 1); }
  const Port* port_at(int index) const {
    if (index < 0 || static_cast<size_t>(index) >= ports_.size()) return nullptr;
    return ports_[index].fd < 0 ? nullptr : &ports_[index];
  }

  void link_gso_flags(VtepAddress* address, int slot);
  bool read_port(int index, EgressFill* fill);
  bool read_packed(int index, EgressFill* fill);
  bool read_to_slot(int index, EgressFill* fill);
  int read_frame(int index, uint32_t offset);
  void add_egress_row(int port, uint32_t offset, uint32_t length, EgressFill* fill);
  void release_idle_slots();
  void advise_slots(int advice);
  bool has_gro_batches() const { return next_gro_batch_ < gro_batch_count_; }
  bool add_rows(const GroBatch& gro, int* rows);
  bool decrypt_row(int row, uint8_t* datagram, uint32_t length);
  bool decrypt_envelope(int row, uint8_t* envelope, uint32_t length);
  uint32_t frame_start(int row) const;
  bool join_row(int row);
  void begin_joined_row(int row, const GroBatch& gro);
  void end_joined_row();
  void describe_ingress_row(int row, const GroBatch& gro);

  bool is_in_bounds(const BatchMemory& batch, int output) const;
  Offload offload_at(const BatchMemory& batch, int row, int32_t offset) const;
  bool finish_checksum(BatchMemory& batch, int row, int32_t offset, uint32_t length);
  SendQueue* queue_for(const VtepAddress& address, uint32_t hash);
  Destination find_vtep(uint8_t kind, int vtep, uint32_t hash);
  Destination find_hop(uint8_t kind, int peer, uint32_t hash);
  void send_to_node(BatchMemory& batch, bool egress, int output);
  void send_super_frame(const Destination& to, const uint8_t* frame, uint32_t length,
                        const Offload& offload, uint32_t vni);
  void send_encrypted(const Destination& to, const Pieces& plain);
  uint32_t write_encrypted(int vtep, const Pieces& plain, uint8_t* datagram);
  uint32_t write_envelope(int peer, const Pieces& plain, uint8_t* envelope);
  uint8_t* header_block();
  void flush_queues();
  void drain_queues();
  void write_to_port(const BatchMemory& batch, int output);

  DriverConfig config_;
  BatchMemory egress_, ingress_;
  Stats stats_;
  std::vector<Port> ports_;
  std::vector<VtepAddress> vteps_;
  Poller poller_;
  FlowQueues flow_queues_;
  /** When a frame was last read into a slot of `flow_queues_`; 0 while the slots occupy no memory. */
  int64_t slots_used_micros_ = 0;
  /** Counts batches, to vary which of the ready ports is read first. */
  size_t first_port_ = 0;
  Encryption* encryption_;
  /** Null until `carry_envelopes`. */
  Encryption* envelope_keys_ = nullptr;
  /** Null until `share_gso_flags`. */
  uint8_t* gso_flags_ = nullptr;
  /** By peer. */
  std::vector<Hop> hops_;
  /** Per row of the current batch. */
  std::vector<Row> rows_;
  /** The target and the index of each egress output. */
  std::vector<std::pair<int32_t, int>> output_order_;

  /** By address family: IPv4, IPv6. */
  std::unique_ptr<Receiver> receivers_[2];
  int next_receiver_ = 0;
  int slots_ = 0;
  int gro_batches_per_read_ = Receiver::GRO_BATCHES_MAX;
  /** GRO batches of the last read. `next_gro_batch_` is not, or only up to byte `gro_offset_`, converted to rows. */
  GroBatch gro_batches_[Receiver::GRO_BATCHES_MAX];
  int gro_batch_count_ = 0;
  int next_gro_batch_ = 0;
  uint32_t gro_offset_ = 0;
  InPlaceJoiner joiner_;
  /** The last row so far, if `joiner_` has its frame; otherwise -1. */
  int joined_row_ = -1;

  std::vector<std::unique_ptr<SendQueue>> queues_[2];
  std::vector<std::unique_ptr<SendQueue>> added_queues_;
  std::vector<SendQueue*> busy_queues_;
  /** Memory of queued datagrams, free again after `drain_queues`. */
  std::vector<uint8_t> header_blocks_;
  uint32_t header_blocks_used_ = 0;
  std::vector<uint8_t> encrypted_;
  uint32_t encrypted_used_ = 0;
  Coalescer coalescer_;
};

}  // namespace shoal
