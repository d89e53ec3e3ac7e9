// What Node cannot do, for tests of the kernel path.
//   net-tool without-bpf COMMAND…   runs the command; bpf(2) fails with EPERM
//   net-tool segments ADDRESS       sends 20 datagrams of 1000 bytes to port 7008 as one super-frame
//   net-tool tunnel NETNS NETNS     creates tun0 in both namespaces and relays packets between them
#include <arpa/inet.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <linux/seccomp.h>
#include <netinet/udp.h>
#include <poll.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

static char buffer[20000];

static int without_bpf(char** command) {
  sock_filter code[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_bpf, 0, 1),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  };
  sock_fprog filter{4, code};
  return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) || execvp(command[0], command);
}

static int segments(const char* address) {
  const int fd = socket(AF_INET, SOCK_DGRAM, 0), size = 1000;
  sockaddr_in to{AF_INET, htons(7008), {inet_addr(address)}, {}};
  return setsockopt(fd, IPPROTO_UDP, UDP_SEGMENT, &size, sizeof size) ||
         sendto(fd, buffer, sizeof buffer, 0, reinterpret_cast<sockaddr*>(&to), sizeof to) < 0;
}

static int tunnel(char** paths) {
  pollfd ends[2];
  for (int i = 0; i < 2; ++i) {
    ifreq request{};
    strcpy(request.ifr_name, "tun0");
    request.ifr_flags = IFF_TUN | IFF_NO_PI;
    if (setns(open(paths[i], O_RDONLY), CLONE_NEWNET)) return 1;
    ends[i] = {open("/dev/net/tun", O_RDWR | O_NONBLOCK), POLLIN, 0};
    if (ioctl(ends[i].fd, TUNSETIFF, &request)) return 1;
  }
  write(1, "ready\n", 6);
  alarm(120);
  while (poll(ends, 2, -1) > 0) {
    for (int i = 0; i < 2; ++i) {
      const ssize_t length = read(ends[i].fd, buffer, sizeof buffer);
      if (length > 0) write(ends[1 - i].fd, buffer, length);
    }
  }
  return 1;
}

int main(int, char** argv) {
  if (strcmp(argv[1], "without-bpf") == 0) return without_bpf(argv + 2);
  return strcmp(argv[1], "segments") == 0 ? segments(argv[2]) : tunnel(argv + 2);
}
