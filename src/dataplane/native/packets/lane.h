// A further thread for encrypted networks (ADR 72). It decides nothing: kernel/bpf/lane.h and lane.c do.
#pragma once

#include <pthread.h>

#include <array>
#include <map>

#include "driver.h"

namespace shoal {

/** `struct lane_header` of kernel/bpf/layout.h, which describes the fields. */
struct LaneHeader {
  uint32_t hash, index, copies_dscp;
  uint16_t type, padding;
  std::array<uint8_t, 16> vtep;
  uint32_t flags, vni;
};

/** Runs a driver of its own, whose only port is the lane's TAP. Each frame on that TAP follows a `LaneHeader`. */
class Lane final : FrameSink {
 public:
  /** Starts the thread. Until the destructor, the driver and its keys change only through `Encryption::change`. */
  explicit Lane(Driver* driver);
  ~Lane();

  /** The error number if the thread could not start; otherwise 0. */
  int error() const { return error_; }

  bool write(int header, const VnetHeader& vnet, iovec* pieces, int count) override;
  bool accepts_udp_gso(int) const override { return driver_->accepts_udp_gso(TAP); }

 private:
  using Address = decltype(LaneHeader::vtep);
  static constexpr int TAP = 0;

  void run();
  void apply_changes();
  int encrypt();
  int decrypt();
  int find_header(int row);

  Driver* driver_;
  Mailbox<Encryption::Change> changes_;
  bool is_stopping_ = false;
  /** The VTEPs that have keys. */
  std::map<Address, int> vteps_;
  /** The headers of the current batch. The coalescer takes their positions for ports. */
  std::vector<LaneHeader> headers_;
  Coalescer coalescer_{this};
  /** `std::thread` would abort the process at its limit of threads. */
  pthread_t thread_;
  int error_;
};

}  // namespace shoal
