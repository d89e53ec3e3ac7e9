// Started by the agent, which has validated the arguments:
//
//   shoal-load serve NETNS KEY ADDRESS PORT
//   shoal-load KIND  NETNS KEY ADDRESS PORT WARM_UP_MS DURATION_MS STREAMS BITS_PER_SECOND NAME [PING_INTERVAL_MS]
//
// NETNS is `same`, `new` or the path of a network namespace. A new one has no name and ends with this process.
#include <arpa/inet.h>
#include <fcntl.h>
#include <grp.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>

#include <charconv>

#include "load.h"

using namespace shoal;

namespace {

constexpr int NOBODY = 65534;

/// With glibc 2.38 or later, strtol and atoi would bind to symbols that older hosts of a package lack.
template <typename Integer>
Integer parse(const char* text, int base = 10) {
  Integer value = 0;
  std::from_chars(text, text + strlen(text), value, base);
  return value;
}

void enter_namespace(const char* netns) {
  if (strcmp(netns, "same") == 0) return;
  const int result = strcmp(netns, "new") == 0 ? unshare(CLONE_NEWNET)
                                               : setns(open(netns, O_RDONLY), CLONE_NEWNET);
  if (result != 0) fail("cannot enter the network namespace");
}

/// Fails in a user namespace without that user.
bool drop_privileges() {
  return setgroups(0, nullptr) == 0 && setgid(NOBODY) == 0 && setuid(NOBODY) == 0;
}

Address address_of(const char* host, const char* port) {
  Address address = {};
  if (inet_pton(AF_INET, host, &address.v4.sin_addr) == 1) address.any.sa_family = AF_INET;
  else if (inet_pton(AF_INET6, host, &address.v6.sin6_addr) == 1) address.any.sa_family = AF_INET6;
  else fail("invalid address", 0);
  // The port is at the same offset in both address families.
  address.v4.sin_port = htons(parse<uint16_t>(port));
  return address;
}

}  // namespace

int main(int count, char** args) {
  const pid_t agent = getppid();
  const bool is_server = count == 6 && strcmp(args[1], "serve") == 0;
  if (!is_server && count != 11 && count != 12) fail("this program is a part of 'shoal bench'", 0);
  enter_namespace(args[2]);
  drop_privileges();
  // A change of user clears this setting, so it comes afterwards. If the agent died before `getppid`, SIGPIPE ends this
  // process.
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (getppid() != agent) return 1;
  const uint64_t key = parse<uint64_t>(args[3], 16);
  const Address address = address_of(args[4], args[5]);
  if (is_server) serve(key, address);
  run_trial(args[1],
            {key, address, parse<int>(args[6]) * MS, parse<int>(args[7]) * MS, parse<int>(args[8]),
             atof(args[9]), args[10], count == 12 ? parse<int>(args[11]) * MS : 0});
}
