// Describes the interface that leads to a peer. It uses netlink and ethtool ioctls, which need no privileges;
// sysfs may show the interfaces of another network namespace.
#include <linux/ethtool.h>
#include <linux/rtnetlink.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <sys/ioctl.h>

#include <vector>

#include "load.h"

namespace shoal {
namespace {

/// The equivalent of `ip route get`. @return The index of the outgoing interface, or 0.
unsigned route_to(const Address& target) {
  const bool is_v4 = target.any.sa_family == AF_INET;
  const size_t size = is_v4 ? 4 : 16;
  struct {
    nlmsghdr header;
    rtmsg route;
    rtattr attribute;
    char data[4096];
  } message = {};
  message.header.nlmsg_len = NLMSG_LENGTH(sizeof(rtmsg)) + RTA_LENGTH(size);
  message.header.nlmsg_type = RTM_GETROUTE;
  message.header.nlmsg_flags = NLM_F_REQUEST;
  message.route.rtm_family = target.any.sa_family;
  message.route.rtm_dst_len = 8 * size;
  message.attribute = {uint16_t(RTA_LENGTH(size)), RTA_DST};
  if (is_v4) memcpy(message.data, &target.v4.sin_addr, 4);
  else memcpy(message.data, &target.v6.sin6_addr, 16);
  const int fd = socket(AF_NETLINK, SOCK_RAW, NETLINK_ROUTE);
  if (send(fd, &message, message.header.nlmsg_len, 0) < 0) return 0;
  int left = recv(fd, &message, sizeof(message), 0) - NLMSG_LENGTH(sizeof(rtmsg));
  if (message.header.nlmsg_type != RTM_NEWROUTE) return 0;
  unsigned index = 0;
  for (rtattr* at = RTM_RTA(NLMSG_DATA(&message)); RTA_OK(at, left); at = RTA_NEXT(at, left))
    if (at->rta_type == RTA_OIF) memcpy(&index, RTA_DATA(at), sizeof(index));
  return index;
}

bool ethtool(int fd, ifreq request, void* command) {
  request.ifr_data = static_cast<char*>(command);
  return ioctl(fd, SIOCETHTOOL, &request) == 0;
}

/// Prints the names of the active features. Their bit positions differ between kernels.
void print_features(int fd, const ifreq& request) {
  ethtool_gfeatures sizing = {};
  sizing.cmd = ETHTOOL_GFEATURES;
  if (!ethtool(fd, request, &sizing)) return;
  std::vector<char> state_bytes(sizeof(sizing) + sizing.size * sizeof(ethtool_get_features_block));
  std::vector<char> name_bytes(sizeof(ethtool_gstrings) + 32 * sizing.size * ETH_GSTRING_LEN);
  auto* states = reinterpret_cast<ethtool_gfeatures*>(state_bytes.data());
  auto* names = reinterpret_cast<ethtool_gstrings*>(name_bytes.data());
  states->cmd = ETHTOOL_GFEATURES;
  states->size = sizing.size;
  names->cmd = ETHTOOL_GSTRINGS;
  names->string_set = ETH_SS_FEATURES;
  if (!ethtool(fd, request, states) || !ethtool(fd, request, names)) return;
  const char* separator = "";
  printf(",\"features\":[");
  for (unsigned i = 0; i < names->len; i++) {
    if (!(states->features[i / 32].active >> i % 32 & 1)) continue;
    print_string(separator, reinterpret_cast<char*>(names->data) + i * ETH_GSTRING_LEN);
    separator = ",";
  }
  printf("]");
}

}  // namespace

void print_link(const Address& target) {
  const int fd = open_socket(target, SOCK_DGRAM);
  ifreq request = {};
  if (!if_indextoname(route_to(target), request.ifr_name)) fail("no route to the peer", 0);
  if (ioctl(fd, SIOCGIFMTU, &request) != 0) fail("SIOCGIFMTU");
  print_string("{\"name\":", request.ifr_name);
  printf(",\"mtuBytes\":%d", request.ifr_mtu);
  ethtool_drvinfo driver = {};
  driver.cmd = ETHTOOL_GDRVINFO;
  if (ethtool(fd, request, &driver)) print_string(",\"driver\":", driver.driver);
  ethtool_cmd settings = {};
  settings.cmd = ETHTOOL_GSET;
  if (ethtool(fd, request, &settings))
    printf(",\"speedMbit\":%d", int(settings.speed | uint32_t(settings.speed_hi) << 16));
  print_features(fd, request);
  puts("}");
}

}  // namespace shoal
