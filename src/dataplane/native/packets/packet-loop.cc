#include "packet-loop.h"

#include <algorithm>

namespace shoal {

int PacketLoop::run(int timeout_millis, int32_t generation) {
  if (std::exchange(generation_, generation) != generation) {
    sent_.clear();
    received_.clear();
  }
  for (bool may_wait = true;;) {
    if (pending_ == 0) {
      // After a wait that yielded no packet, the caller computes the remaining timeout.
      if (!may_wait) return 0;
      may_wait = timeout_millis <= busy_timeout_millis_;
      pending_ = driver_->wait(timeout_millis);
      // One batch per address family; the rest is read after the next wait.
      underlay_reads_left_ = 2;
      continue;
    }
    if (pending_ == WOKEN) return std::exchange(pending_, 0);
    // The underlay first: local TCP senders wait for the acknowledgements that it delivers.
    is_egress_ = (pending_ & UNDERLAY_READY) == 0;
    const int source = is_egress_ ? PORTS_READY : UNDERLAY_READY;
    const int rows = is_egress_ ? driver_->read_ports() : driver_->read_underlay();
    if (is_egress_ || rows == 0 || --underlay_reads_left_ == 0) pending_ &= ~source;
    if (rows == 0) continue;
    if (generation < 0 || !cache().decide(rows)) return rows << ROWS_SHIFT | source;
    perform(rows);
    timeout_millis = std::min(timeout_millis, busy_timeout_millis_);
    may_wait = true;
  }
}

void PacketLoop::finish(int outputs) {
  cache().learn(outputs);
  perform(outputs);
}

void PacketLoop::perform(int outputs) {
  if (is_egress_) driver_->perform_egress(outputs);
  else driver_->perform_ingress(outputs);
}

}  // namespace shoal
