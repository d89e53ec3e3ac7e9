// Moves packets between TAPs and the underlay. JavaScript decides about each batch in between.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "coalesce.h"
#include "encryption.h"
#include "poller.h"
#include "segment.h"
#include "underlay.h"

namespace shoal {

/** Pointers into the typed arrays of a `PacketBatch` (batch.ts). */
struct BatchMemory {
  uint8_t* arena = nullptr;
  uint32_t arenaBytes = 0;
  /** Size of the arena without its scratch. */
  uint32_t rowBytes = 0;
  uint32_t rowsMax = 0;
  uint32_t outputsMax = 0;
  int32_t* rowOffset = nullptr;
  int32_t* rowLength = nullptr;
  int32_t* rowPort = nullptr;
  uint8_t* rowGsoType = nullptr;
  uint16_t* rowGsoSize = nullptr;
  uint8_t* rowFlags = nullptr;
  int32_t* rowSender = nullptr;
  int32_t* rowVtep = nullptr;
  uint8_t* outKind = nullptr;
  int32_t* outRow = nullptr;
  int32_t* outOffset = nullptr;
  int32_t* outLength = nullptr;
  int32_t* outTarget = nullptr;
  int32_t* outVni = nullptr;
  uint32_t* outHash = nullptr;
};

struct DriverConfig {
  UnderlayConfig underlay;
  int64_t busyPollMicros;
};

/** Lifecycle in driver.cc, receive path in driver-receive.cc, transmit path in driver-transmit.cc. */
class Driver final : FrameSink {
 public:
  Driver(const DriverConfig& config, const BatchMemory& egress, const BatchMemory& ingress,
         double* stats);
  ~Driver();

  /** Opens sockets, epoll and eventfd. @returns The failed call, with `errno` set; null on success. */
  const char* open();

  int wakeFd() const { return poller_.wakeFd(); }
  const Receiver* receiver(bool isIpv6) const { return receivers_[isIpv6].get(); }
  /** Takes ownership of `fd`. */
  void addPort(int index, int fd);
  void removePort(int index);
  /** @param address IPv4 as `::ffff:a.b.c.d`. */
  void setVtep(int index, const uint8_t address[16], uint16_t udpPort);
  void removeVtep(int index);
  void allowNonces(uint64_t first, uint64_t count) { encryption_.allowNonces(first, count); }
  void setKeys(int index, const EncryptionKey* keys, uint32_t count) {
    encryption_.setKeys(index, keys, count);
  }

  /** Schedules the calling thread, which runs the driver from now on, ahead of applications. */
  void raisePriority();
  int wait(int timeoutMillis);
  /** Fills the egress batch with frames from ready ports. @returns The number of rows. */
  int readPorts();
  /** Fills the ingress batch with datagrams. @returns The number of rows; 0: nothing left to read. */
  int readUnderlay();
  void performEgress(int outputs);
  void performIngress(int outputs);
  /** Writes the finished frames of an egress output, each after its length. @returns Bytes written. */
  int finishOutput(int output, uint8_t* to, size_t capacity);

  bool write(int port, const VnetHeader& header, iovec* pieces, int count) override;
  bool acceptsUdpGso(int port) const override;

 private:
  static constexpr int kPortsMax = 65536;
  static constexpr int kVtepsMax = 65536;
  static constexpr uint32_t kHeaderBlocksMax = 2048;
  /** Encrypted datagrams queued for sending; small enough to stay in the cache. */
  static constexpr uint32_t kEncryptedBytesMax = 512 * 1024;
  /**
   * A receive slot: 128 bytes for the sender's address, then the largest train. The stride is not a power of two,
   * so slots do not compete for the same cache sets.
   */
  static constexpr uint32_t kSlotHeadBytes = 128;
  static constexpr uint32_t kSlotBytes = 65536;
  static constexpr uint32_t kSlotStride = kSlotHeadBytes + kSlotBytes + 64;

  struct Row {
    Offload offload;
    /** VNI of the VXLAN header already written in front of the frame at `headerOffset`; -1: none. */
    int64_t headerVni;
    int32_t headerOffset;
  };

  static uint32_t alignUp(uint32_t value, uint32_t to) { return (value + to - 1) & ~(to - 1); }
  const Port* portAt(int index) const {
    if (index < 0 || static_cast<size_t>(index) >= ports_.size()) return nullptr;
    return ports_[index].fd < 0 ? nullptr : &ports_[index];
  }

  bool readPort(int index, int framesMax, int* rows, uint32_t* cursor);
  bool hasTrains() const { return nextTrain_ < trainCount_; }
  bool addRows(const Train& train, int* rows);
  bool decryptRow(int row, uint8_t* datagram, uint32_t length);
  void describeIngressRow(int row, const Train& train);

  bool isInBounds(const BatchMemory& batch, int output) const;
  Offload offloadAt(const BatchMemory& batch, int row, int32_t offset) const;
  bool finishChecksum(BatchMemory& batch, int row, int32_t offset, uint32_t length);
  SendQueue* queueFor(int vtep, uint32_t hash);
  void sendToVtep(BatchMemory& batch, bool egress, int output);
  void sendSuperFrame(SendQueue* queue, int vtep, const uint8_t* frame, uint32_t length,
                      const Offload& offload, uint32_t vni, bool encrypts);
  void sendEncrypted(SendQueue* queue, int vtep, const uint8_t* head, uint32_t headLength,
                     const uint8_t* body, uint32_t bodyLength);
  uint8_t* headerBlock();
  void flushQueues();
  void drainQueues();
  void writeToPort(const BatchMemory& batch, int output);

  DriverConfig config_;
  BatchMemory egress_, ingress_;
  Stats stats_;
  std::vector<Port> ports_;
  std::vector<VtepAddress> vteps_;
  Poller poller_;
  Encryption encryption_;
  /** Per row of the current batch. */
  std::vector<Row> rows_;

  /** By address family: IPv4, IPv6. */
  std::unique_ptr<Receiver> receivers_[2];
  int nextReceiver_ = 0;
  int slots_ = 0;
  int trainsPerRead_ = Receiver::kTrainsMax;
  /** Trains of the last read. `nextTrain_` is not, or only up to byte `trainOffset_`, converted to rows. */
  Train trains_[Receiver::kTrainsMax];
  int trainCount_ = 0;
  int nextTrain_ = 0;
  uint32_t trainOffset_ = 0;

  std::vector<std::unique_ptr<SendQueue>> queues_[2];
  std::vector<SendQueue*> busyQueues_;
  /** Memory of queued datagrams, free again after `drainQueues`. */
  std::vector<uint8_t> headerBlocks_;
  uint32_t headerBlocksUsed_ = 0;
  std::vector<uint8_t> encrypted_;
  uint32_t encryptedUsed_ = 0;
  Coalescer coalescer_;
};

}  // namespace shoal
