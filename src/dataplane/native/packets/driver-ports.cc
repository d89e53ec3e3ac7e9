// Reads frames from the endpoints' TAP devices ("ports") into the next batch to send.
//
// The send buffer (egress arena) has two parts. Normally frames are packed densely into the first, so that small ones
// touch few cache lines. Once a batch reaches `BATCH_BYTES`, further frames are read into the fixed-size slots of the
// second part, where bulk TCP frames can wait for a later batch (see flow-queues.h).
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "lane.h"

namespace shoal {
namespace {

/** Maximum number of frames read for one batch, and (below) from one TAP device before moving on to the next. */
constexpr int FRAMES_MAX = 64;
constexpr int FRAMES_PER_PORT = 16;
/**
 * Target size of a batch. The thread reads no frames while it sends one, so this bounds how long a bulk transfer can
 * delay other traffic.
 */
constexpr uint32_t BATCH_BYTES = 240 * 1024;
/**
 * A frame up to this size joins the current batch even if that is full, so that interactive traffic does not wait
 * behind bulk transfers. It is queued only if earlier frames of its TCP flow are.
 */
constexpr uint32_t SMALL_FRAME_BYTES = 2048;
constexpr uint32_t FRAME_BYTES_MAX = 65535 + 14 + 8 + sizeof(LaneHeader);
/** Room in front of each frame for the VXLAN header. */
constexpr uint32_t HEADROOM_BYTES = 64;
/**
 * The send buffer starts with `PACKED_BYTES` for frames that are sent immediately, followed by slots of
 * `QUEUE_SLOT_BYTES` for one queued frame each. Keep both in sync with io/native.ts, which allocates the buffer.
 */
constexpr uint32_t PACKED_BYTES = 1152 * 1024;
constexpr uint32_t QUEUE_SLOT_BYTES = 65728;
static_assert(HEADROOM_BYTES + FRAME_BYTES_MAX <= QUEUE_SLOT_BYTES, "a slot holds any frame");

uint32_t slot_offset(int slot) { return PACKED_BYTES + slot * QUEUE_SLOT_BYTES + HEADROOM_BYTES; }

}  // namespace

int Driver::count_queue_slots(const BatchMemory& egress) {
  return (std::max(egress.row_bytes, PACKED_BYTES) - PACKED_BYTES) / QUEUE_SLOT_BYTES;
}

int Driver::read_ports(uint32_t prefix_bytes) {
  flow_queues_.recycle();
  std::vector<int>& ready = poller_.ready_ports();
  EgressFill fill{prefix_bytes, FRAMES_MAX};
  // Ports are read round-robin from a rotating start, so that a port that floods gets only its share.
  if (ready.size() > 1)
    std::rotate(ready.begin(), ready.begin() + first_port_++ % ready.size(), ready.end());
  for (; fill.reads_left > 0 && !ready.empty(); fill.is_first_round = false) {
    size_t kept = 0;
    for (const int index : ready)
      if (read_port(index, &fill)) ready[kept++] = index;
    ready.resize(kept);
  }
  ready.clear();

  const uint32_t bytes_max = fill.bytes + BATCH_BYTES;
  const int rows_max = std::min<int>(fill.rows + FRAMES_MAX, egress_.rows_max);
  while (!flow_queues_.is_empty() && fill.bytes < bytes_max && fill.rows < rows_max) {
    const FlowQueues::Frame frame = flow_queues_.pop();
    add_egress_row(frame.port, slot_offset(frame.slot), frame.length, &fill);
  }
  return fill.rows;
}

/** Reads a few frames from one TAP device. @returns Whether the device should be read again for the current batch. */
bool Driver::read_port(int index, EgressFill* fill) {
  for (int n = 0; n < FRAMES_PER_PORT && fill->reads_left > 0; ++n) {
    // For fairness, a TAP device with no queued frames may add its first frame even to a full batch. Otherwise busy
    // devices could starve it by occupying all queue buffers.
    const bool is_first = n == 0 && fill->is_first_round;
    const bool may_queue =
        flow_queues_.has_port(index) || (fill->bytes >= BATCH_BYTES && !is_first);
    if (!(may_queue ? read_to_slot(index, fill) : read_packed(index, fill))) return false;
    fill->reads_left -= 1;
    if (poller_.is_fresh()) return false;
  }
  return true;
}

/**
 * Reads one frame from a TAP device directly into the current batch. @returns False if there was no frame, or no room.
 */
bool Driver::read_packed(int index, EgressFill* fill) {
  const uint32_t offset = align_up(fill->packed_end + HEADROOM_BYTES + VNET_BYTES, 64);
  if (offset + FRAME_BYTES_MAX > std::min(PACKED_BYTES, egress_.row_bytes)) return false;
  const int length = read_frame(index, offset);
  if (length < 0) return false;
  fill->packed_end = offset + length;
  add_egress_row(index, offset, length, fill);
  return true;
}

/**
 * Reads one frame from a TAP device into a queue buffer (slot), and either queues it or adds it to the current batch.
 * @returns False if the caller should stop reading: there was no frame, no free buffer, or a large non-TCP frame
 * overfilled the batch.
 */
bool Driver::read_to_slot(int index, EgressFill* fill) {
  if (flow_queues_.free_slot() < 0) return false;
  const uint32_t offset = slot_offset(flow_queues_.free_slot());
  const int result = read_frame(index, offset);
  if (result < 0) return false;
  slots_used_micros_ = poller_.now_micros();
  const uint32_t length = result, prefix = std::min(fill->prefix_bytes, length);
  const uint64_t hash = FlowQueues::hash_tcp_flow(egress_.arena + offset + prefix, length - prefix);
  const bool is_excess = fill->bytes >= BATCH_BYTES && length > SMALL_FRAME_BYTES;
  if (hash != 0 && (is_excess || flow_queues_.has_flow(index, hash))) {
    flow_queues_.push(index, hash, length);
    return true;
  }
  flow_queues_.bypass();
  add_egress_row(index, offset, length, fill);
  // Only TCP frames can be queued for later. If a large frame of another protocol has just gone into an already full
  // batch, stop reading this device, so that the batch does not keep growing.
  return !is_excess;
}

/** Reads a frame to `offset`, with its virtio-net header in front. @returns Its length, or -1 if there is none. */
int Driver::read_frame(int index, uint32_t offset) {
  const Port* port = port_at(index);
  if (port == nullptr) return -1;
  const ssize_t read =
      ::read(port->fd, egress_.arena + offset - VNET_BYTES, VNET_BYTES + FRAME_BYTES_MAX);
  if (read < static_cast<ssize_t>(VNET_BYTES)) {
    // The TAP was deleted. Close it, or epoll would report it forever.
    if (read < 0 && errno == EBADFD) remove_port(index);
    return -1;
  }
  const uint32_t length = static_cast<uint32_t>(read) - VNET_BYTES;
  stats_.at(Stat::PORT_FRAMES_READ) += 1;
  stats_.at(Stat::PORT_BYTES_READ) += length;
  poller_.on_port_read(index, length);
  return static_cast<int>(length);
}

void Driver::add_egress_row(int port, uint32_t offset, uint32_t length, EgressFill* fill) {
  VnetHeader vnet;
  memcpy(&vnet, egress_.arena + offset - VNET_BYTES, sizeof vnet);
  const int row = fill->rows++;
  fill->bytes += length;
  egress_.row_offset[row] = static_cast<int32_t>(offset);
  egress_.row_length[row] = static_cast<int32_t>(length);
  egress_.row_port[row] = port;
  egress_.row_gso_type[row] = vnet.gso_type & ~GSO_ECN;
  egress_.row_gso_size[row] = vnet.gso_size;
  egress_.row_flags[row] = vnet.flags & NEEDS_CHECKSUM;
  rows_[row].offload = Offload{static_cast<uint8_t>(vnet.flags & NEEDS_CHECKSUM), vnet.gso_type,
                               vnet.gso_size, vnet.checksum_start, vnet.checksum_offset};
  rows_[row].header_vni = -1;
}

/**
 * Returns the memory of the frame queues to the kernel once they have been unused for a while. Call it only between
 * batches, because a batch may still refer to frames in that memory.
 */
void Driver::release_idle_slots() {
  constexpr int64_t UNUSED_MICROS = 5'000'000;
  if (slots_used_micros_ == 0 || !flow_queues_.is_empty() ||
      poller_.now_micros() - slots_used_micros_ < UNUSED_MICROS)
    return;
  slots_used_micros_ = 0;
  advise_slots(MADV_DONTNEED);
}

void Driver::advise_slots(int advice) {
  advise(egress_.arena + PACKED_BYTES, egress_.row_bytes - PACKED_BYTES, advice);
}

}  // namespace shoal
