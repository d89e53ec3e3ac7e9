// The plan of a task, a list of records written by the agent.
//
//   u32 size of the rest | records: u8 op, u8 argument count, arguments: u32 length, bytes, NUL
//
// Numbers are little-endian. src/runtime/host/wire/plan.ts describes the ops.
#pragma once

#include <sys/resource.h>
#include <sys/types.h>

#include "common.h"

namespace shoal {

constexpr size_t PLAN_BYTES_MAX = 64u << 20;
constexpr int ARGUMENTS_MAX = 8;
constexpr int STRINGS_MAX = 4096;
constexpr int CGROUPS_MAX = 8;
constexpr int GROUPS_MAX = 64;

struct Step {
  char op;
  int count;
  char* argument[ARGUMENTS_MAX];
  uint32_t length[ARGUMENTS_MAX];
};

struct Limit {
  int resource;
  rlimit value;
};

/// The settings of a plan. Steps stay in `bytes` and are parsed when they are executed.
struct Plan {
  char* bytes = nullptr;
  size_t size = 0;

  const char* folder = nullptr;
  // Only if `folder` is in memory: the task's folder on disk, which may not exist yet, and when it is filled.
  const char* disk_parent = nullptr;
  const char* disk_name = nullptr;
  time_t save_seconds = 0;
  uint64_t save_bytes = 0;
  bool saves_success = false;
  unsigned long namespaces = 0;
  const char* hostname = nullptr;
  bool with_init = true;
  bool with_tty = false;
  unsigned short rows = 0, columns = 0;
  bool with_log = false;
  uint64_t log_bytes_max = 0;
  unsigned log_files_max = 0;
  const char* cgroups[CGROUPS_MAX];
  int cgroup_count = 0;
  const char* oom_events = nullptr;
  const char* oom_score = nullptr;

  char* argv[STRINGS_MAX + 1];
  int argc = 0;
  char* env[STRINGS_MAX + 1];
  int envc = 0;
  const char* cwd = "/";
  uid_t uid = 0;
  gid_t gid = 0;
  gid_t groups[GROUPS_MAX];
  int group_count = 0;
  uint64_t capabilities = 0;
  bool no_new_privileges = false;
  Limit limits[16];
  int limit_count = 0;

  // Only for `exec`: first process of the task and its start time in clock ticks since boot.
  pid_t target = 0;
  unsigned long long target_start = 0;
};

/// @returns `false` if the plan is incomplete or malformed.
bool read_plan(int fd, Plan& plan);

/// Parses the record at `offset` and advances it. @returns `false` at the end and at a malformed record.
bool next_step(const Plan& plan, size_t& offset, Step& step);

/// Overwrites the contents of files, which may be secrets.
void erase_contents(const Plan& plan);

}  // namespace shoal
