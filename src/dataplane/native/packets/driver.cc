#include "driver.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

namespace shoal {

/** Applies madvise(2) to the whole pages within a range. Best effort. */
void Driver::advise(uint8_t* memory, size_t length, int advice) {
  const uintptr_t page = static_cast<uintptr_t>(sysconf(_SC_PAGESIZE));
  const uintptr_t start = reinterpret_cast<uintptr_t>(memory);
  const uintptr_t first = (start + page - 1) & ~(page - 1);
  const uintptr_t last = (start + length) & ~(page - 1);
  if (last > first) madvise(reinterpret_cast<void*>(first), last - first, advice);
}

Driver::Driver(const DriverConfig& config, const BatchMemory& egress, const BatchMemory& ingress,
               double* stats, Encryption* encryption)
    : config_(config),
      egress_(egress),
      ingress_(ingress),
      stats_(stats),
      poller_(&ports_, config.busy_poll_micros),
      flow_queues_(count_queue_slots(egress)),
      encryption_(encryption),
      coalescer_(this) {
  rows_.resize(std::max(egress.rows_max, ingress.rows_max));
  header_blocks_.resize(HEADER_BLOCKS_MAX * HEADER_BLOCK_BYTES);
}

Driver::~Driver() {
  for (Port& port : ports_) {
    if (port.fd >= 0) close(port.fd);
  }
}

const char* Driver::open() {
  // Slots are far apart: with small pages nearly every datagram would miss the TLB.
  advise(ingress_.arena, ingress_.row_bytes, MADV_HUGEPAGE);
  if (count_queue_slots(egress_) > 0) advise_slots(MADV_HUGEPAGE);
  const char* failed_call = poller_.open();
  if (failed_call != nullptr) return failed_call;

  const int families[2] = {AF_INET, AF_INET6};
  for (int i = 0; i < 2; ++i) {
    receivers_[i] = open_receiver(families[i], config_.underlay, &stats_);
    if (!receivers_[i]) {
      // The host lacks one of the two IP versions.
      if (errno == EAFNOSUPPORT || errno == EADDRNOTAVAIL) continue;
      return "bind";
    }
    const int slots = static_cast<int>(
        std::min<uint32_t>(Receiver::GRO_BATCHES_MAX, ingress_.row_bytes / SLOT_STRIDE));
    for (int slot = 0; slot < slots; ++slot)
      receivers_[i]->set_slot(slot, ingress_.arena + slot * SLOT_STRIDE + SLOT_HEAD_BYTES,
                              SLOT_BYTES);
    slots_ = slots;
    gro_batches_per_read_ = slots;
    if (!poller_.watch_receiver(i, receivers_[i]->fd())) return "epoll_ctl";
    for (uint32_t n = 0; n < config_.underlay.source_ports; ++n) {
      auto queue = open_sender(families[i], &stats_);
      if (!queue) return "socket";
      queues_[i].push_back(std::move(queue));
    }
  }
  if (!receivers_[0] && !receivers_[1]) return "socket";
  return nullptr;
}

void Driver::add_port(int index, int fd) {
  if (index < 0 || index >= PORTS_MAX) {
    close(fd);
    return;
  }
  remove_port(index);
  if (static_cast<size_t>(index) >= ports_.size()) ports_.resize(index + 1);
  fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK);
  ports_[index] = Port{};
  ports_[index].fd = fd;
  poller_.watch_port(index);
}

void Driver::remove_port(int index) {
  if (port_at(index) == nullptr) return;
  poller_.remove_port(index);
  flow_queues_.remove_port(index);
  close(ports_[index].fd);
  ports_[index].fd = -1;
}

void Driver::set_vtep(int index, const uint8_t address[16], const uint8_t source[16],
                      uint16_t udp_port) {
  if (index < 0 || index >= VTEPS_MAX) return;
  if (static_cast<size_t>(index) >= vteps_.size()) vteps_.resize(index + 1);
  vteps_[index].set(address, source, udp_port);
  link_gso_flags(&vteps_[index], 2 * index);
}

void Driver::link_gso_flags(VtepAddress* address, int slot) {
  if (gso_flags_ == nullptr) return;
  address->has_batched = gso_flags_ + slot;
  address->is_gso_off = gso_flags_ + GSO_SLOTS + slot;
}

void Driver::remove_vtep(int index) {
  if (index >= 0 && static_cast<size_t>(index) < vteps_.size()) vteps_[index].is_known = false;
}

int Driver::wait(int timeout_millis) {
  const int backlog =
      (has_gro_batches() ? UNDERLAY_READY : 0) | (flow_queues_.is_empty() ? 0 : PORTS_READY);
  const int found = poller_.wait(timeout_millis, backlog);
  if ((found & WOKEN) == 0) return found;
  release_idle_slots();
  for (const auto& receiver : receivers_) {
    if (receiver) receiver->count_overflows();
  }
  return found;
}

}  // namespace shoal
