// Supervises a task from its preparation until its removal, independently of the agent.
//
// The supervisor is in the task's network, mount, UTS and IPC namespaces, which keeps them alive. Each run of the command
// has its own PID namespace, whose first process is a child of the supervisor. Files in the task's folder:
//
//   ctl       pipe for commands of the agent: `go RUN`, `sig N`, `end`
//   life      pipe that closes when the supervisor exits; a byte in it means that files have changed
//   prepared  `PID START`: the supervisor and its start time in clock ticks since boot; the task is ready to run
//   started   `RUN PID START NANOSECONDS`: first process of the run, its start time in ticks, and when the run started
//   exited    `RUN CODE OOM NANOSECONDS`, then a line with an error message; all processes of the run have exited
//   log.N     see log-writer.h
//   saved     empty, only in a folder in memory: the log is now in the folder on disk, which also gets all records
//
// Runs count from 1. `go` names its run, so a repeated command has no effect.
//
// At the end of a shutdown, init sends SIGTERM to all processes and waits for them. So after SIGTERM the supervisor exits
// as soon as its task has, and records an exit code of 0 as 143: the task has not completed its work.
#include <poll.h>
#include <pty.h>
#include <sched.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include "command.h"
#include "log-writer.h"
#include "steps.h"
#include "supervisor.h"

namespace shoal {

constexpr int EXIT_SUPERVISOR = 125;
/// Limits the output read after the task's exit to 64 MiB.
constexpr int LAST_READS_MAX = 4096;
/// Interval of checks that the task's folder still exists. inotify instances are limited per user, so it polls.
constexpr int FOLDER_CHECK_MS = 10000;
/// Init sends SIGKILL at most 90 s after SIGTERM. A supervisor that still runs later has not been in a shutdown.
constexpr time_t TERMINATION_SECONDS = 120;

enum class Phase { IDLE, STARTING, RUNNING };

struct Supervisor {
  Plan plan;
  Cgroups cgroups;
  int agent = -1;
  int folder = -1, oom_events = -1;
  /// Only for a folder in memory: the parent of the task's folder on disk, and that folder once it has been filled.
  int disk_parent = -1, disk = -1;
  int ctl = -1, life = -1, signals = -1;
  bool is_ending = false;
  /// The records `started` and `exited`, while the disk refuses them.
  char unsaved_start[128] = "", unsaved_exit[760] = "";
  /// Until this second of the monotonic clock, the last SIGTERM applies.
  time_t terminating_until = 0;

  // The current or last run.
  unsigned long run = 0;
  Phase phase = Phase::IDLE;
  pid_t first = 0;
  /// The second of the monotonic clock in which the run began.
  time_t began = 0;
  /// Pipe for an error message of the first process; closes without one when the command is executed.
  int report = -1;
  char message[600];
  size_t message_size = 0;
  /// Signal to deliver once the command is executed.
  int pending_signal = 0;
  unsigned long oom_kills = 0;

  CommandReader commands;
  LogWriter log;
  OutputStream outputs[2];
};

static Supervisor self;

static unsigned long long now_ns() {
  timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  return static_cast<unsigned long long>(now.tv_sec) * 1000000000ull +
         static_cast<unsigned long long>(now.tv_nsec);
}

static time_t monotonic_seconds() {
  timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec;
}

static bool is_terminating() { return monotonic_seconds() < self.terminating_until; }

unsigned long long start_time_of(pid_t pid) {
  char path[64], text[1024];
  snprintf(path, sizeof(path), "/proc/%d/stat", pid);
  int fd = open(path, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return 0;
  ssize_t size = read(fd, text, sizeof(text) - 1);
  close(fd);
  if (size <= 0) return 0;
  text[size] = 0;
  char* at = strrchr(text, ')');
  for (int field = 2; at != nullptr && field < 22; field++) at = strchr(at + 1, ' ');
  return at == nullptr ? 0 : strtoull(at + 1, nullptr, 10);
}

/// Replaces a file atomically.
static bool replace_file(int folder, const char* name, const char* text) {
  char partial[32];
  snprintf(partial, sizeof(partial), "%s.partial", name);
  int fd = openat(folder, partial, O_CREAT | O_TRUNC | O_WRONLY | O_CLOEXEC, 0600);
  if (fd < 0) return false;
  bool done = write_text(fd, text);
  close(fd);
  return done && renameat(folder, partial, folder, name) == 0;
}

static bool write_record(const char* name, const char* text) {
  if (self.disk >= 0) replace_file(self.disk, name, text);
  return replace_file(self.folder, name, text);
}

/// Records a start or an exit. If the disk refuses that, the agent gets the record through the pipe, and `unsaved` keeps
/// it for another attempt.
template <size_t SIZE>
static void record_run(const char* name, const char* text, char (&unsaved)[SIZE]) {
  if (write_record(name, text)) {
    unsaved[0] = 0;
    return;
  }
  if (text != unsaved) snprintf(unsaved, SIZE, "%s", text);
  // Shorter than PIPE_BUF, so the write is atomic.
  char message[SIZE + 16];
  int size = snprintf(message, sizeof(message), "%c%s %s%c", 0, name, unsaved, 0);
  if (write(self.life, message, static_cast<size_t>(size)) < 0) return;
}

static void sync_record(const char* name) {
  int folder = self.disk >= 0 ? self.disk : self.folder;
  int fd = openat(folder, name, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return;
  fsync(fd);
  close(fd);
  fsync(folder);
}

static void wake_agent() {
  // An error is harmless: the pipe is full, so the agent will wake up anyway.
  if (write(self.life, "!", 1) < 0) return;
}

static const char* const COPIED_RECORDS[] = {"task.json", "prepared", "started"};

/// Gives a task whose folder is in memory a folder on disk. The pipes and mount points stay where they are.
static void save_folder() {
  if (self.disk_parent < 0 || self.disk >= 0) return;
  mkdirat(self.disk_parent, self.plan.disk_name, 0700);
  self.disk = openat(self.disk_parent, self.plan.disk_name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  // A full disk must not make the log fill the memory.
  self.log.is_full = self.disk < 0;
  if (self.disk < 0) return;
  for (const char* name : COPIED_RECORDS) copy_file(self.folder, self.disk, name);
  self.log.copy_to(self.disk);
  replace_file(self.folder, "saved", "");
  wake_agent();
}

static void answer_agent(const char* text) {
  if (self.agent < 0) return;
  if (!write_text(self.agent, text)) errno = 0;
  release(self.agent);
}

[[noreturn]] static void fail_prepare(const char* message) {
  char text[600];
  snprintf(text, sizeof(text), "E %s\n", message);
  answer_agent(text);
  _exit(EXIT_SUPERVISOR);
}

// ---- the first process of the task

[[noreturn]] static void fail_first(int report, int code, const Failure& failure) {
  char text[560];
  snprintf(text, sizeof(text), "%d %s", code, failure.text);
  write_text(report, text);
  _exit(code);
}

/// Acts as init: forwards signals and reaps orphans until the command exits.
[[noreturn]] static void run_init(pid_t command) {
  sigset_t all;
  sigfillset(&all);
  for (;;) {
    siginfo_t info;
    if (sigwaitinfo(&all, &info) < 0) continue;
    if (info.si_signo != SIGCHLD) {
      kill(command, info.si_signo);
      continue;
    }
    int status;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
      // When the first process exits, the kernel kills all others in its PID namespace.
      if (pid == command) _exit(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
    }
  }
}

[[noreturn]] static void run_first(int report, const CommandStreams& streams) {
  const Plan& plan = self.plan;
  Failure failure;
  prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0);
  close(self.ctl);
  close(self.life);
  if (!perform_steps(plan, true, failure)) fail_first(report, EXIT_SUPERVISOR, failure);
  pid_t command = plan.with_init ? fork() : 0;
  if (command < 0) {
    failure.set_errno("fork");
    fail_first(report, EXIT_SUPERVISOR, failure);
  }
  if (command == 0) {
    int code = run_command(plan, self.cgroups, streams, failure);
    fail_first(report, code, failure);
  }
  close_from(0, true);
  run_init(command);
}

// ---- the supervisor

static void kill_first(int signal) {
  if (self.first > 0) kill(self.first, signal);
}

/// Reads an error message of the first process. End of file without one means that the command is executed.
static void on_report() {
  for (;;) {
    ssize_t got = read(self.report, self.message + self.message_size,
                       sizeof(self.message) - 1 - self.message_size);
    if (got < 0 && errno == EINTR) continue;
    if (got < 0) return;
    if (got == 0) break;
    self.message_size += static_cast<size_t>(got);
    if (self.message_size == sizeof(self.message) - 1) break;
  }
  self.message[self.message_size] = 0;
  release(self.report);
  if (self.message_size > 0) return;
  char text[128];
  snprintf(text, sizeof(text), "%lu %d %llu %llu\n", self.run, self.first,
           start_time_of(self.first), now_ns());
  record_run("started", text, self.unsaved_start);
  self.phase = Phase::RUNNING;
  wake_agent();
  if (self.pending_signal != 0) kill_first(self.pending_signal);
}

static void pump(OutputStream& stream) {
  if (self.log.written > self.plan.save_bytes) save_folder();
  if (stream.fd >= 0 && !stream.pump(self.log)) release(stream.fd);
}

/// Reads remaining output after the exit. Other processes may keep the pipe open, so this does not wait for its end.
static void drain(OutputStream& stream) {
  for (int i = 0; i < LAST_READS_MAX && stream.fd >= 0; i++) {
    pollfd one = {stream.fd, POLLIN, 0};
    if (poll(&one, 1, 0) <= 0) break;
    pump(stream);
  }
  stream.finish(self.log);
  release(stream.fd);
}

/// Number of OOM kills since the task was created.
static unsigned long oom_kills() {
  char text[1024];
  ssize_t size = self.oom_events < 0 ? -1 : pread(self.oom_events, text, sizeof(text) - 1, 0);
  if (size <= 0) return 0;
  text[size] = 0;
  char* at = strstr(text, "oom_kill ");
  return at == nullptr ? 0 : strtoul(at + strlen("oom_kill "), nullptr, 10);
}

static void finish_run(int code, const char* error) {
  for (OutputStream& stream : self.outputs) drain(stream);
  unsigned long kills = oom_kills();
  char text[760];
  snprintf(text, sizeof(text), "%lu %d %lu %llu\n%s\n", self.run, code, kills - self.oom_kills,
           now_ns(), error);
  self.oom_kills = kills;
  self.first = 0;
  self.phase = Phase::IDLE;
  if (code == 0 && self.plan.saves_success) save_folder();
  record_run("exited", text, self.unsaved_exit);
  // Before the disk is waited for: other nodes send the task connections until they know.
  wake_agent();
  // A run without this record counts as killed, so only a success must outlive a power loss.
  if (code != 0) return;
  sync_record("exited");
  if (self.disk < 0) return;
  // The folder on disk may be only a moment old, and is discarded without these records.
  for (const char* name : COPIED_RECORDS) sync_record(name);
  fsync(self.disk_parent);
}

/// @param streams Receives the command's ends.
static bool make_outputs(CommandStreams& streams) {
  int null = open("/dev/null", O_RDWR | O_CLOEXEC);
  streams.in = streams.out = streams.err = null;
  if (null < 0) return false;
  if (self.plan.with_tty) {
    winsize size = {self.plan.rows, self.plan.columns, 0, 0};
    // The output of a terminal must be read even if it is not logged.
    if (openpty(&self.outputs[0].fd, &streams.terminal, nullptr, nullptr, &size) != 0) return false;
    fcntl(self.outputs[0].fd, F_SETFD, FD_CLOEXEC);
  } else if (self.plan.with_log) {
    int out[2], err[2];
    if (pipe2(out, O_CLOEXEC) != 0 || pipe2(err, O_CLOEXEC) != 0) return false;
    self.outputs[0].fd = out[0];
    self.outputs[1].fd = err[0];
    streams.out = out[1];
    streams.err = err[1];
  }
  return true;
}

static void start_run(unsigned long run) {
  self.run = run;
  self.began = monotonic_seconds();
  self.phase = Phase::STARTING;
  self.message_size = 0;
  self.pending_signal = 0;
  CommandStreams streams;
  int report[2] = {-1, -1};
  long pid = -1;
  if (make_outputs(streams) && pipe2(report, O_CLOEXEC) == 0) {
    constexpr unsigned long RUN_NAMESPACES = CLONE_NEWPID | CLONE_NEWNS;
    pid = syscall(SYS_clone, RUN_NAMESPACES | SIGCHLD, nullptr, nullptr, nullptr, nullptr);
    if (pid == 0) run_first(report[1], streams);
  }
  int code = errno;
  close_streams(streams);
  if (report[1] >= 0) close(report[1]);
  if (pid < 0) {
    if (report[0] >= 0) close(report[0]);
    char text[128];
    snprintf(text, sizeof(text), "namespaces: %s", strerror(code));
    return finish_run(EXIT_SUPERVISOR, text);
  }
  fcntl(report[0], F_SETFL, O_NONBLOCK);
  self.report = report[0];
  self.first = static_cast<pid_t>(pid);
}

static void on_command(const char* command) {
  int signal = 0;
  unsigned long run = 0;
  if (sscanf(command, "go %lu", &run) == 1) {
    if (self.phase == Phase::IDLE && run == self.run + 1) start_run(run);
  } else if (strcmp(command, "end") == 0) {
    self.is_ending = true;
    kill_first(SIGKILL);
  } else if (sscanf(command, "sig %d", &signal) == 1 && signal > 0 && signal < NSIG) {
    // Until the command is executed, no process can handle the signal.
    if (self.phase == Phase::STARTING && signal != SIGKILL) self.pending_signal = signal;
    else kill_first(signal);
  }
}

static void on_signals() {
  for (signalfd_siginfo info; read(self.signals, &info, sizeof(info)) > 0;)
    if (info.ssi_signo == SIGTERM)
      self.terminating_until = monotonic_seconds() + TERMINATION_SECONDS;
  int status;
  for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
    if (pid != self.first) continue;
    if (self.report >= 0) on_report();
    int code = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    if (code == 0 && is_terminating()) code = 128 + SIGTERM;
    // `127 message`.
    char* error = self.message_size > 0 ? strchr(self.message, ' ') : nullptr;
    finish_run(error == nullptr ? code : atoi(self.message), error == nullptr ? "" : error + 1);
  }
}

/// Without its folder no agent can find the task, so it ends. This happens when a lab's data is deleted.
static void end_without_folder() {
  struct stat parent;
  bool is_deleted = fstat(self.disk_parent, &parent) == 0 && parent.st_nlink == 0;
  if (self.is_ending || (!is_deleted && faccessat(self.folder, "ctl", F_OK, 0) == 0)) return;
  self.is_ending = true;
  kill_first(SIGKILL);
}

static void save_unsaved() {
  if (self.unsaved_start[0] != 0) record_run("started", self.unsaved_start, self.unsaved_start);
  if (self.unsaved_exit[0] != 0) record_run("exited", self.unsaved_exit, self.unsaved_exit);
}

[[noreturn]] static void supervise() {
  sigset_t handled;
  sigemptyset(&handled);
  sigaddset(&handled, SIGCHLD);
  sigaddset(&handled, SIGTERM);
  self.signals = signalfd(-1, &handled, SFD_CLOEXEC | SFD_NONBLOCK);
  for (;;) {
    if ((self.is_ending || is_terminating()) && self.first == 0) _exit(0);
    // poll ignores negative descriptors.
    pollfd watched[] = {{self.report, POLLIN, 0},
                        {self.ctl, POLLIN, 0},
                        {self.outputs[0].fd, POLLIN, 0},
                        {self.outputs[1].fd, POLLIN, 0},
                        {self.signals, POLLIN, 0}};
    int ready = poll(watched, 5, FOLDER_CHECK_MS);
    if (ready < 0) continue;
    end_without_folder();
    if (ready == 0) save_unsaved();
    if (self.first != 0 && monotonic_seconds() - self.began >= self.plan.save_seconds)
      save_folder();
    if (watched[0].revents != 0) on_report();
    if (watched[2].revents != 0) pump(self.outputs[0]);
    if (watched[3].revents != 0) pump(self.outputs[1]);
    if (watched[4].revents != 0) on_signals();
    if (watched[1].revents != 0) self.commands.pump(self.ctl, on_command);
  }
}

static bool make_pipes(Failure& failure) {
  if (mkfifoat(self.folder, "ctl", 0600) == 0 && mkfifoat(self.folder, "life", 0600) == 0) {
    self.ctl = openat(self.folder, "ctl", O_RDWR | O_NONBLOCK | O_CLOEXEC);
    self.life = openat(self.folder, "life", O_RDWR | O_NONBLOCK | O_CLOEXEC);
  }
  if (self.ctl >= 0 && self.life >= 0) return true;
  return failure.set("pipes in %s: %s", self.plan.folder, strerror(errno));
}

/// Opens files of the host's mount namespace, then enters the task's namespaces.
static bool enter_namespaces(Failure& failure) {
  const Plan& plan = self.plan;
  self.folder = open(plan.folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (self.folder < 0) return failure.set_errno(plan.folder);
  if (plan.disk_parent != nullptr)
    self.disk_parent = open(plan.disk_parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (!make_pipes(failure) || !self.cgroups.open(plan, failure)) return false;
  if (plan.oom_events != nullptr) self.oom_events = open(plan.oom_events, O_RDONLY | O_CLOEXEC);
  if (plan.with_log && !self.log.open(self.folder, plan.log_bytes_max, plan.log_files_max))
    return failure.set_errno("log");
  if (unshare(static_cast<int>(plan.namespaces)) != 0) return failure.set_errno("namespaces");
  if (plan.hostname != nullptr && sethostname(plan.hostname, strlen(plan.hostname)) != 0)
    return failure.set_errno("hostname");
  return perform_steps(plan, false, failure);
}

void run_supervisor(int agent) {
  Failure failure;
  self.agent = agent;
  self.outputs[0].name = "stdout";
  self.outputs[1].name = "stderr";
  fcntl(agent, F_SETFD, FD_CLOEXEC);
  if (!read_plan(agent, self.plan) || self.plan.folder == nullptr)
    fail_prepare("incomplete or malformed plan");
  prctl(PR_SET_NAME, "shoal-task", 0, 0, 0);
  prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
  umask(022);
  // Blocked before the signalfd exists, so that no signal is lost.
  sigset_t all;
  sigfillset(&all);
  sigprocmask(SIG_SETMASK, &all, nullptr);
  // Protect the small supervisor from the OOM killer, if permitted: it must outlive the task.
  bool is_protected = write_value("/proc/self/oom_score_adj", "-999");
  if (is_protected && self.plan.oom_score == nullptr) self.plan.oom_score = "0";
  if (!enter_namespaces(failure)) fail_prepare(failure.text);
  erase_contents(self.plan);
  if (chdir("/") != 0) fail_prepare("no root directory");
  char answer[80];
  snprintf(answer, sizeof(answer), "R %d %llu\n", getpid(), start_time_of(getpid()));
  write_record("prepared", answer + 2);
  answer_agent(answer);
  supervise();
}

}  // namespace shoal
