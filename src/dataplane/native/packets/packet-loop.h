// The packet thread's loop. It returns to JavaScript only for control messages and for batches that need a decision.
#pragma once

#include "decision-cache.h"

namespace shoal {

class PacketLoop {
 public:
  /** The result of `run` has the number of rows above this many bits; native-binding.ts has the same. */
  static constexpr int ROWS_SHIFT = 3;
  static constexpr size_t TOTALS = 4;

  /**
   * @param totals `CachePolicy.totals` of core/packet-io.ts.
   * @param busy_timeout_millis Limits the timeout of `run` once it has forwarded a packet.
   */
  PacketLoop(Driver* driver, double* totals, int busy_timeout_millis)
      : driver_(driver),
        busy_timeout_millis_(busy_timeout_millis),
        sent_(driver->egress(), true, totals),
        received_(driver->ingress(), false, totals + 2) {}

  /**
   * Forwards batches by cached decisions for as long as possible.
   *
   * @param generation `CachePolicy.generation`. It is an argument so that no change can be missed: only JavaScript
   *   changes it, and none runs on this thread during the call.
   * @returns `PORTS_READY` or `UNDERLAY_READY` with the rows of a batch, which needs `finish`; `WOKEN`; or 0.
   */
  int run(int timeout_millis, int32_t generation);
  /** Performs the packet core's outputs for the batch that `run` has returned. */
  void finish(int outputs);

 private:
  void perform(int outputs);
  DecisionCache& cache() { return is_egress_ ? sent_ : received_; }

  Driver* driver_;
  const int busy_timeout_millis_;
  DecisionCache sent_, received_;
  int32_t generation_ = -1;
  /** The work that is left from the last `Driver::wait`: its bits, and the reads of the underlay. */
  int pending_ = 0;
  int underlay_reads_left_ = 0;
  /** The direction of the current batch. */
  bool is_egress_ = false;
};

}  // namespace shoal
