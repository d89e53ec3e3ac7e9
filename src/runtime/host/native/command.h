// Executes the command of a plan: control groups, streams, limits, privileges, then the program itself.
#pragma once

#include "plan.h"

namespace shoal {

/// Descriptors of `cgroup.procs` files, opened while the host's /sys is visible.
struct Cgroups {
  int fds[CGROUPS_MAX];
  int count = 0;
  bool open(const Plan& plan, Failure& failure);
};

struct CommandStreams {
  int in = -1, out = -1, err = -1;
  /// Used instead of the three if set.
  int terminal = -1;
};

/// Closes our copies of the command's streams.
void close_streams(const CommandStreams& streams);

/// Executes the command of the plan. Returns only on errors, with the exit code to use.
int run_command(const Plan& plan, const Cgroups& cgroups, const CommandStreams& streams,
                Failure& failure);

/// Closes all descriptors from `first` on, now or at the next execve.
void close_from(int first, bool close_now);

}  // namespace shoal
