#include "flow-queues.h"

#include "frame.h"

namespace shoal {

FlowQueues::FlowQueues(int slots) : slots_(slots) {
  for (int slot = slots; slot-- > 0;) free_.push_back(slot);
}

uint64_t FlowQueues::hash_tcp_flow(const uint8_t* frame, uint32_t length) {
  FrameView view;
  if (!view_frame(frame, length, &view) || view.protocol != TCP) return 0;
  return mix_flow(frame, view) | uint64_t{1} << 63;
}

bool FlowQueues::has_port(int port) const {
  for (const Flow& flow : flows_)
    if (flow.port == port) return true;
  return false;
}

size_t FlowQueues::find(int port, uint64_t hash) const {
  size_t at = 0;
  while (at < flows_.size() && (flows_[at].hash != hash || flows_[at].port != port)) at += 1;
  return at;
}

void FlowQueues::push(int port, uint64_t hash, uint32_t length) {
  const int slot = free_.back();
  free_.pop_back();
  slots_[slot] = {-1, length};
  const size_t at = find(port, hash);
  if (at == flows_.size()) return flows_.push_back({hash, port, slot, slot});
  slots_[flows_[at].last].next = slot;
  flows_[at].last = slot;
}

void FlowQueues::bypass() {
  in_batch_.push_back(free_.back());
  free_.pop_back();
}

FlowQueues::Frame FlowQueues::pop() {
  Flow flow = flows_.front();
  flows_.erase(flows_.begin());
  const Frame frame{flow.first, flow.port, slots_[flow.first].length};
  in_batch_.push_back(frame.slot);
  flow.first = slots_[frame.slot].next;
  if (flow.first >= 0) flows_.push_back(flow);
  return frame;
}

void FlowQueues::recycle() {
  for (const int slot : in_batch_) free_.push_back(slot);
  in_batch_.clear();
}

void FlowQueues::remove_port(int port) {
  for (size_t at = flows_.size(); at-- > 0;) {
    if (flows_[at].port != port) continue;
    for (int slot = flows_[at].first; slot >= 0; slot = slots_[slot].next) free_.push_back(slot);
    flows_.erase(flows_.begin() + at);
  }
}

}  // namespace shoal
