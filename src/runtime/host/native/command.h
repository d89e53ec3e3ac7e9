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

/// Executes the command of the plan. Returns only on errors, with the exit code to use.
int run_command(const Plan& plan, const Cgroups& cgroups, const CommandStreams& streams,
                Failure& failure);

/// Sets the close-on-exec flag of all descriptors from `first` on.
void close_on_exec_from(int first);
void close_from(int first);

}  // namespace shoal
