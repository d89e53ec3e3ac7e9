// Fuzzes the driver's receive and transmit paths, directly and through a lane.
//
// The linker replaces the system calls that move packets with the functions at the end of this
// file, so nothing is bound or sent. The file is compiled without access control, in order to mark
// descriptors as ready and to run a lane on the fuzzer's thread.
#include <linux/udp.h>
#include <sanitizer/asan_interface.h>

#include "../../../src/dataplane/native/packets/decision-cache.h"
#include "../../../src/dataplane/native/packets/lane.h"
#include "harness.h"

namespace shoal::fuzz {
namespace {

/** Bits of `Packet::mode`. `KIND` is a `Format` when receiving, and an output kind when transmitting. */
constexpr uint8_t KIND = 7, LANE = 8, KEEP_OFFLOADS = 16, NO_UDP_GSO = 16, RELAY = 32;
enum Format {
  RAW,
  VXLAN,
  ENCRYPTED,
  FRAME_ENVELOPE,
  RAW_ENVELOPE,
  FORWARDED,
  RAW_FORWARDED,
  RAW_ENCRYPTED
};

/** Few enough that a GRO batch can span several reads. */
constexpr uint32_t ROWS = 64;
constexpr uint32_t SLOTS = 4;
constexpr size_t UDP_PAYLOAD_BYTES_MAX = 65527;
constexpr std::array<uint8_t, 16> PEER{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 127, 0, 0, 1};

struct InboundBatch {
  Buffer bytes;
  int segment_size;
};

/** State of the replaced system calls. */
std::vector<InboundBatch> inbound;
Buffer tap_frame;
int tap_fd = -1;
bool rejects_udp_gso = false;

BatchMemory allocate_batch() {
  BatchMemory batch;
  batch.arena_bytes = batch.row_bytes = SLOTS * Driver::SLOT_STRIDE;
  batch.arena = new uint8_t[batch.arena_bytes]();
  batch.rows_max = batch.outputs_max = ROWS;
  const auto allocate = [](auto*&... columns) {
    ((columns = new std::decay_t<decltype(*columns)>[ROWS]()), ...);
  };
  allocate(batch.row_offset, batch.row_length, batch.row_port, batch.row_gso_type,
           batch.row_gso_size, batch.row_flags, batch.row_sender, batch.row_vtep, batch.row_relay,
           batch.out_kind, batch.out_row, batch.out_offset, batch.out_length, batch.out_target,
           batch.out_vni, batch.out_hash, batch.out_copies_dscp, batch.out_cacheable_mtu);
  return batch;
}

/** A driver that is its own peer. It is expensive to open, so all inputs share one. */
struct Fixture {
  double stats[int(Stat::COUNT)] = {};
  Encryption keys{nullptr, CipherBackend::EVP, 0}, envelope_keys{&OWN_TAG, CipherBackend::EVP, 0};
  Driver driver{{{0, {-1, -1}, 0, 1}, 0}, allocate_batch(), allocate_batch(), stats, &keys};
  Lane* lane;

  Fixture() {
    CHECK(driver.open() == nullptr);
    driver.add_port(0, tap_fd = eventfd(0, 0));
    reset();
    lane = new Lane(&driver);
    keys.change([this] { lane->is_stopping_ = true; });
    pthread_join(lane->thread_, nullptr);
  }

  void reset() {
    reset_keys(&keys);
    reset_keys(&envelope_keys);
    driver.remove_vtep(0);
    driver.set_vtep(0, PEER.data(), PEER.data(), 4789);
    driver.hops_.clear();
    driver.carry_envelopes(&envelope_keys);
  }

  /** Whether the counter has grown since the last call. */
  bool counted(Stat stat) { return std::exchange(stats[int(stat)], 0) > 0; }
};

Fixture& reset_fixture() {
  static Fixture* fixture = new Fixture;
  fixture->reset();
  return *fixture;
}

Buffer encapsulate(Fixture& node, Format format, const Buffer& frame) {
  switch (format) {
    case RAW:
      return frame;
    case VXLAN:
      return concat({8, 0, 0, 0, 0, 0, VNI, 0}, frame);
    case ENCRYPTED:
      return seal(&node.keys, encapsulate(node, VXLAN, frame));
    case RAW_ENCRYPTED:
      return seal(&node.keys, frame);
    case FRAME_ENVELOPE:
      return seal(&node.envelope_keys, concat({KIND_FRAME, 0, 0, VNI}, frame));
    case RAW_ENVELOPE:
      return seal(&node.envelope_keys, frame);
    case FORWARDED:
      return encapsulate(node, RAW_FORWARDED, encapsulate(node, FRAME_ENVELOPE, frame));
    // The header of a forward message to `OWN_TAG`.
    case RAW_FORWARDED:
      return seal(&node.envelope_keys, concat({4, 0, 1, 2, 3, 4, 5, 6}, frame));
  }
}

/** Queues the packet's segments in GRO batches, as the kernel would deliver them. */
void queue_inbound(Fixture& node, const Packet& packet) {
  const auto format = static_cast<Format>(packet.mode & KIND);
  if (packet.mode & KEEP_OFFLOADS)
    return inbound.push_back({encapsulate(node, format, packet.frame), packet.vnet.gso_size});
  const size_t per_batch = 1 + packet.vnet.header_length % 128;
  size_t count = 0;
  for (const Buffer& frame : apply_offloads(packet)) {
    const Buffer datagram = encapsulate(node, format, frame);
    if (count++ % per_batch == 0) inbound.push_back({{}, static_cast<int>(datagram.size())});
    inbound.back().bytes.insert(inbound.back().bytes.end(), datagram.begin(), datagram.end());
  }
}

/** Stands in for the packet core: outputs a row, without its first bytes, to port or peer 0. */
void set_output(const BatchMemory& batch, int row, uint8_t kind, int header_bytes) {
  CHECK(batch.row_length[row] >= 0);
  CHECK(!__asan_region_is_poisoned(batch.arena + batch.row_offset[row], batch.row_length[row]));
  batch.out_kind[row] = kind;
  batch.out_row[row] = row;
  batch.out_offset[row] = batch.row_offset[row] + header_bytes;
  batch.out_length[row] = batch.row_length[row] - header_bytes;
  batch.out_target[row] = 0;
}

/** Teaches a cache the batch's first output, and lets it parse all rows. A hit writes the same outputs again. */
void repeat_from_cache(const BatchMemory& batch, bool is_egress, int rows) {
  double totals[2] = {};
  DecisionCache cache(batch, is_egress, totals);
  if (rows == 0) return;
  CHECK(!cache.decide(rows));
  batch.out_cacheable_mtu[0] = 1500;
  cache.learn(rows);
  reach("cached", cache.decide(rows));
}

void receive_batch(Driver& driver) {
  const BatchMemory& batch = driver.ingress();
  const int rows = driver.read_underlay();
  for (int row = 0; row < rows; ++row) {
    const bool is_message = batch.row_flags[row] & ROW_MESSAGE;
    const bool is_super_frame = batch.row_gso_type[row] != GSO_NONE;
    reach("plain super-frame", !is_message && is_super_frame && batch.row_vtep[row] == 0);
    reach("decrypted super-frame", !is_message && is_super_frame && batch.row_vtep[row] != 0);
    reach("joined envelopes", is_message && is_super_frame);
    reach("relayed envelope", is_message && batch.row_relay[row] >= 0);
    set_output(batch, row, TO_PORT, is_message ? FRAME_MESSAGE_HEADER_BYTES : VXLAN_BYTES);
  }
  repeat_from_cache(batch, false, rows);
  driver.perform_ingress(rows);
}

void queue_tap_frame(const Packet& packet) {
  VnetHeader vnet = packet.vnet;
  // Bounds the time per input.
  if (vnet.gso_size != 0)
    vnet.gso_size = std::max<size_t>(vnet.gso_size, packet.frame.size() / 200);
  Buffer headers(VNET_BYTES);
  if (packet.mode & LANE) {
    const LaneHeader header{0, 0, 0, 0, 0, PEER, 0, VNI};
    headers.resize(VNET_BYTES + sizeof header);
    memcpy(&headers[VNET_BYTES], &header, sizeof header);
    vnet.checksum_start += sizeof header;
  }
  memcpy(headers.data(), &vnet, VNET_BYTES);
  tap_frame = concat(headers, packet.frame);
}

/** Packets share an arena, in which ASan sees no boundaries unless the unused bytes are poisoned. */
size_t fill(iovec buffer, const Buffer& bytes, size_t length_max, bool poisons_rest) {
  auto* start = static_cast<uint8_t*>(buffer.iov_base);
  const size_t length = std::min({bytes.size(), buffer.iov_len, length_max});
  ASAN_UNPOISON_MEMORY_REGION(start, buffer.iov_len);
  memcpy(start, bytes.data(), length);
  if (poisons_rest) ASAN_POISON_MEMORY_REGION(start + length, buffer.iov_len - length);
  return length;
}

ssize_t check_readable(const iovec* pieces, size_t count) {
  ssize_t bytes = 0;
  for (size_t i = 0; i < count; bytes += pieces[i++].iov_len)
    CHECK(!__asan_region_is_poisoned(pieces[i].iov_base, pieces[i].iov_len));
  return bytes;
}

}  // namespace

void fuzz_receive(const Packets& packets) {
  Fixture& node = reset_fixture();
  for (const Packet& packet : packets) queue_inbound(node, packet);
  const bool uses_lane = packets[0].mode & LANE;
  if (uses_lane) node.driver.carry_envelopes(nullptr);
  while (!inbound.empty() || node.driver.has_gro_batches()) {
    node.driver.poller_.receiver_ready()[0] = true;
    if (uses_lane) node.lane->decrypt();
    else receive_batch(node.driver);
  }
  reach(uses_lane ? "delivered by a lane" : "delivered", node.counted(Stat::PORT_FRAMES_WRITTEN));
}

void fuzz_transmit(const Packets& packets) {
  constexpr const char* OUTCOMES[] = {"copied",    "VXLAN",    "local",
                                      "encrypted", "envelope", "message"};
  static Buffer copied(70'000);
  Fixture& node = reset_fixture();
  Driver& driver = node.driver;
  for (const Packet& packet : packets) {
    queue_tap_frame(packet);
    rejects_udp_gso = packet.mode & NO_UDP_GSO;
    driver.set_hop(0, PEER.data(), PEER.data(), 4789, -1, packet.mode & RELAY ? 0 : -1);
    driver.poller_.ready_ports().push_back(0);
    if (packet.mode & LANE) {
      CHECK(node.lane->encrypt() == 1);
      reach("sent by a lane", node.counted(Stat::DATAGRAMS_SENT));
      continue;
    }
    const uint8_t kind = (packet.mode & KIND) % std::size(OUTCOMES);
    CHECK(driver.read_ports() == 1);
    set_output(driver.egress(), 0, kind, 0);
    if (kind == 0) {
      reach(OUTCOMES[kind], driver.finish_output(0, copied.data(), copied.size()) > 0);
    } else {
      repeat_from_cache(driver.egress(), true, 1);
      driver.perform_egress(1);
      reach(OUTCOMES[kind],
            node.counted(kind == TO_PORT ? Stat::PORT_FRAMES_WRITTEN : Stat::DATAGRAMS_SENT));
    }
  }
}

extern "C" {

int __wrap_bind(int, const sockaddr*, socklen_t) { return 0; }

int __wrap_recvmmsg(int, mmsghdr* messages, unsigned capacity, int, timespec*) {
  const size_t count = std::min<size_t>(capacity, inbound.size());
  for (size_t i = 0; i < count; ++i) {
    msghdr& header = messages[i].msg_hdr;
    // The driver may append later segments to a frame in any slot but the last.
    messages[i].msg_len =
        fill(header.msg_iov[0], inbound[i].bytes, UDP_PAYLOAD_BYTES_MAX, i == count - 1);
    static_cast<sockaddr*>(header.msg_name)->sa_family = i % 2 ? AF_INET6 : AF_INET;
    cmsghdr* control = CMSG_FIRSTHDR(&header);
    *control = {CMSG_LEN(sizeof(int)), IPPROTO_UDP, UDP_GRO};
    memcpy(CMSG_DATA(control), &inbound[i].segment_size, sizeof(int));
    header.msg_controllen = CMSG_SPACE(sizeof(int));
  }
  inbound.erase(inbound.begin(), inbound.begin() + count);
  return count;
}

ssize_t __real_read(int fd, void* to, size_t capacity);

ssize_t __wrap_read(int fd, void* to, size_t capacity) {
  if (fd != tap_fd) return __real_read(fd, to, capacity);
  errno = EAGAIN;
  return tap_frame.empty() ? -1
                           : fill({to, capacity}, std::exchange(tap_frame, {}), capacity, true);
}

ssize_t __wrap_writev(int, const iovec* pieces, int count) { return check_readable(pieces, count); }

ssize_t __wrap_sendmsg(int, const msghdr* header, int) {
  // UDP_SEGMENT follows the source address.
  const bool has_segments = header->msg_controllen > CMSG_SPACE(sizeof(in_pktinfo));
  errno = EIO;
  return has_segments && rejects_udp_gso ? -1 : check_readable(header->msg_iov, header->msg_iovlen);
}

int __wrap_sendmmsg(int fd, mmsghdr* messages, unsigned count, int) {
  unsigned sent = 0;
  while (sent < count && __wrap_sendmsg(fd, &messages[sent].msg_hdr, 0) >= 0) sent += 1;
  return sent == 0 ? -1 : sent;
}
}

}  // namespace shoal::fuzz
