#include "exec.h"

#include <poll.h>
#include <pty.h>
#include <sched.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>

#include "command.h"
#include "supervisor.h"

namespace shoal {

constexpr int EXIT_EXEC = 125;
/// Limits the output read after the command's exit.
constexpr int LAST_READS_MAX = 4096;

/// Copies bytes from one descriptor to another.
struct Relay {
  int from = -1, to = -1;
  char buffer[16384];
  size_t start = 0, end = 0;

  bool is_open() const { return to >= 0; }
  void connect(int source, int target) {
    from = source;
    to = target;
  }
  void close_both() {
    release(from);
    release(to);
  }
  short wants_from() const { return from >= 0 && start == end ? POLLIN : 0; }
  short wants_to() const { return start < end ? POLLOUT : 0; }

  void take() {
    if (from < 0 || start < end) return;
    ssize_t got = read(from, buffer, sizeof(buffer));
    if (got < 0 && (errno == EINTR || errno == EAGAIN)) return;
    if (got <= 0) return close_both();
    start = 0;
    end = static_cast<size_t>(got);
  }
  void give() {
    if (to < 0 || start == end) return;
    ssize_t put = write(to, buffer + start, end - start);
    if (put < 0 && (errno == EINTR || errno == EAGAIN)) return;
    if (put <= 0) return close_both();
    start += static_cast<size_t>(put);
  }
};

static void answer(int agent, const char* kind, const char* text) {
  char line[600];
  snprintf(line, sizeof(line), "%s %s\n", kind, text);
  if (!write_text(agent, line)) errno = 0;
}

[[noreturn]] static void fail_exec(int agent, const char* message) {
  answer(agent, "E", message);
  _exit(EXIT_EXEC);
}

static const char* const NAMESPACES[] = {"net", "uts", "ipc", "pid", "mnt"};
constexpr int NAMESPACE_COUNT = 5;

/// Enters the namespaces of the task's first process. The start time is compared after opening them, so a process that
/// reuses the PID is detected.
static bool enter(const Plan& plan) {
  int fds[NAMESPACE_COUNT];
  for (int i = 0; i < NAMESPACE_COUNT; i++) {
    char path[64];
    snprintf(path, sizeof(path), "/proc/%d/ns/%s", plan.target, NAMESPACES[i]);
    if ((fds[i] = open(path, O_RDONLY | O_CLOEXEC)) < 0) return false;
  }
  if (start_time_of(plan.target) != plan.target_start) return false;
  for (int fd : fds) {
    if (setns(fd, 0) != 0) return false;
    close(fd);
  }
  return true;
}

struct Exec {
  Plan plan;
  Cgroups cgroups;
  int agent = -1, signals = -1, terminal = -1;
  pid_t command = 0;
  bool is_over = false;
  int code = 0;
  /// Standard input, output and error.
  Relay relays[3];
  CommandReader commands;
};

static Exec self;

static void kill_command() {
  // The command leads a session, so this also kills its children that did not change their process group.
  if (self.is_over || self.command <= 0) return;
  kill(-self.command, SIGKILL);
  kill(self.command, SIGKILL);
}

static void on_command(const char* command) {
  winsize size = {0, 0, 0, 0};
  if (sscanf(command, "size %hu %hu", &size.ws_row, &size.ws_col) == 2 && self.terminal >= 0)
    ioctl(self.terminal, TIOCSWINSZ, &size);
}

static void read_commands() {
  if (self.commands.pump(self.agent, on_command)) return;
  release(self.agent);
  kill_command();
}

static void on_child() {
  signalfd_siginfo info;
  if (read(self.signals, &info, sizeof(info)) < 0 && errno != EAGAIN) return;
  int status;
  if (waitpid(self.command, &status, WNOHANG) != self.command) return;
  self.is_over = true;
  self.code = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

/// Forwards remaining output and exits. A background process may keep the pipe open, so this does not wait for its end.
[[noreturn]] static void finish() {
  for (int i = 1; i < 3; i++) {
    Relay& relay = self.relays[i];
    if (relay.is_open()) fcntl(relay.to, F_SETFL, 0);
    for (int reads = 0; reads < LAST_READS_MAX && relay.is_open(); reads++) {
      relay.give();
      pollfd one = {relay.from, POLLIN, 0};
      if (relay.start == relay.end && poll(&one, 1, 0) <= 0) break;
      relay.take();
    }
  }
  _exit(self.code);
}

[[noreturn]] static void relay_all() {
  for (Relay& relay : self.relays) {
    if (relay.from >= 0) fcntl(relay.from, F_SETFL, O_NONBLOCK);
    if (relay.to >= 0) fcntl(relay.to, F_SETFL, O_NONBLOCK);
  }
  while (!self.is_over) {
    pollfd watched[8] = {{self.agent, POLLIN, 0}, {self.signals, POLLIN, 0}};
    for (int i = 0; i < 3; i++) {
      Relay& relay = self.relays[i];
      // poll reports a hangup on every listed descriptor, so list only those that are ready to be used.
      watched[2 + 2 * i] = {relay.wants_from() != 0 ? relay.from : -1, POLLIN, 0};
      watched[3 + 2 * i] = {relay.wants_to() != 0 ? relay.to : -1, POLLOUT, 0};
    }
    if (poll(watched, 8, -1) < 0) continue;
    for (int i = 0; i < 3; i++) {
      if (watched[2 + 2 * i].revents != 0) self.relays[i].take();
      if (watched[3 + 2 * i].revents != 0) self.relays[i].give();
    }
    if (watched[0].revents != 0) read_commands();
    if (watched[1].revents != 0) on_child();
  }
  finish();
}

/// Creates pipes or a terminal. @param streams Receives the command's ends; ours go to the relays.
static bool make_streams(CommandStreams& streams) {
  Relay* relays = self.relays;
  if (self.plan.with_tty) {
    winsize size = {self.plan.rows, self.plan.columns, 0, 0};
    if (openpty(&self.terminal, &streams.terminal, nullptr, nullptr, &size) != 0) return false;
    relays[0].connect(0, fcntl(self.terminal, F_DUPFD_CLOEXEC, 3));
    relays[1].connect(self.terminal, 1);
    return true;
  }
  int in[2], out[2], err[2];
  if (pipe2(in, O_CLOEXEC) != 0 || pipe2(out, O_CLOEXEC) != 0 || pipe2(err, O_CLOEXEC) != 0)
    return false;
  streams.in = in[0];
  streams.out = out[1];
  streams.err = err[1];
  relays[0].connect(0, in[1]);
  relays[1].connect(out[0], 1);
  relays[2].connect(err[0], 2);
  return true;
}

void run_exec(int agent) {
  self.agent = agent;
  fcntl(agent, F_SETFD, FD_CLOEXEC);
  Plan& plan = self.plan;
  if (!read_plan(agent, plan) || plan.target <= 0) fail_exec(agent, "incomplete or malformed plan");
  prctl(PR_SET_NAME, "shoal-exec", 0, 0, 0);
  prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
  Failure failure;
  CommandStreams streams;
  if (!self.cgroups.open(plan, failure)) fail_exec(agent, failure.text);
  if (!make_streams(streams)) fail_exec(agent, strerror(errno));
  if (!enter(plan)) fail_exec(agent, "the task does not run");
  sigset_t all, child;
  sigfillset(&all);
  sigprocmask(SIG_SETMASK, &all, nullptr);
  self.command = fork();
  if (self.command < 0) fail_exec(agent, strerror(errno));
  if (self.command == 0) {
    prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0);
    int code = run_command(plan, self.cgroups, streams, failure);
    // Standard error is that of the command, unless setting the streams was what failed.
    write_text(2, failure.text);
    write_text(2, "\n");
    _exit(code);
  }
  close_streams(streams);
  // The PID in the host's namespace: setns(CLONE_NEWPID) only affects children, so fork returns that one.
  char text[64];
  snprintf(text, sizeof(text), "%d 0", self.command);
  answer(agent, "R", text);
  sigemptyset(&child);
  sigaddset(&child, SIGCHLD);
  self.signals = signalfd(-1, &child, SFD_CLOEXEC | SFD_NONBLOCK);
  relay_all();
}

}  // namespace shoal
