#include "steps.h"

#include <dirent.h>
#include <limits.h>
#include <net/if.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>

namespace shoal {

constexpr int SOURCES_MAX = 256;
constexpr int COVERS_MAX = 48;
constexpr int HIDDEN_MAX = 32;
/// Entries of a covered folder.
constexpr int ENTRIES_MAX = 4096;
constexpr int LINKS_MAX = 8;
constexpr size_t MOUNTINFO_BYTES_MAX = 16u << 20;

struct State {
  int sources[SOURCES_MAX];
  /// File systems created by `cover`, in which mount points can be created freely.
  dev_t covers[COVERS_MAX];
  int cover_fds[COVERS_MAX];
  int cover_count = 0;
  /// Paths that `cover` leaves out. They point into the plan.
  const char* hidden[HIDDEN_MAX];
  int hidden_count = 0;
};

/// Static to keep the stack small; the process has one thread.
static State state;

static bool raise_loopback() {
  int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (fd < 0) return false;
  ifreq request = {};
  strcpy(request.ifr_name, "lo");
  request.ifr_flags = IFF_UP | IFF_RUNNING;
  bool done = ioctl(fd, SIOCSIFFLAGS, &request) == 0;
  close(fd);
  return done;
}

/// Like `mkdir -p`.
static bool make_path(char* path, mode_t mode) {
  for (char* at = path + 1; *at != 0; at++) {
    if (*at != '/') continue;
    *at = 0;
    bool done = mkdir(path, 0755) == 0 || errno == EEXIST;
    *at = '/';
    if (!done) return false;
  }
  return mkdir(path, mode) == 0 || errno == EEXIST;
}

static bool make_entry(char* path, bool is_folder) {
  if (is_folder) return make_path(path, 0755);
  char* slash = strrchr(path, '/');
  if (slash != path) {
    *slash = 0;
    bool done = make_path(path, 0755);
    *slash = '/';
    if (!done) return false;
  }
  int fd = open(path, O_CREAT | O_WRONLY | O_CLOEXEC, 0644);
  if (fd < 0) return false;
  close(fd);
  return true;
}

/// Bind-mounts an entry of folder `from` into folder `to`, which is on a tmpfs of ours.
static void bind_entry(int from, int to, const char* name) {
  struct stat facts;
  if (fstatat(from, name, &facts, AT_SYMLINK_NOFOLLOW) != 0) return;
  if (S_ISLNK(facts.st_mode)) {
    char target[PATH_MAX];
    ssize_t length = readlinkat(from, name, target, sizeof(target) - 1);
    if (length < 0) return;
    target[length] = 0;
    if (symlinkat(target, to, name) != 0) return;
    return;
  }
  // The kernel looks for pts in the folder of ptmx, and a bind mount of the file alone has none.
  if (S_ISCHR(facts.st_mode) && strcmp(name, "ptmx") == 0 &&
      mknodat(to, name, facts.st_mode, facts.st_rdev) == 0) {
    fchmodat(to, name, facts.st_mode & 0777, 0);
    return;
  }
  if (S_ISDIR(facts.st_mode)) {
    if (mkdirat(to, name, 0755) != 0) return;
  } else {
    int fd = openat(to, name, O_CREAT | O_WRONLY | O_CLOEXEC, 0644);
    if (fd < 0) return;
    close(fd);
  }
  char source[64 + NAME_MAX], target[64 + NAME_MAX];
  snprintf(source, sizeof(source), "/proc/self/fd/%d/%s", from, name);
  snprintf(target, sizeof(target), "/proc/self/fd/%d/%s", to, name);
  // An entry that cannot be bound, such as one just deleted, is left out.
  if (mount(source, target, nullptr, MS_BIND | MS_REC, nullptr) != 0) unlinkat(to, name, 0);
}

static bool hide(const char* path) {
  if (state.hidden_count == HIDDEN_MAX) return errno = E2BIG, false;
  state.hidden[state.hidden_count++] = path;
  return true;
}

static bool is_hidden(const char* folder, const char* name) {
  char path[PATH_MAX + NAME_MAX + 2];
  snprintf(path, sizeof(path), "%s/%s", folder[1] == 0 ? "" : folder, name);
  for (int i = 0; i < state.hidden_count; i++) {
    if (strcmp(state.hidden[i], path) == 0) return true;
  }
  return false;
}

/// Mounts a tmpfs with the mode and owner of a directory. An owner that the user namespace does not map is omitted.
static bool mount_tmpfs_like(const char* at, const struct stat& facts) {
  char options[64];
  snprintf(options, sizeof(options), "mode=%o,size=64m,uid=%u,gid=%u", facts.st_mode & 07777,
           facts.st_uid, facts.st_gid);
  if (mount("shoal", at, "tmpfs", 0, options) == 0) return true;
  *strstr(options, ",uid=") = 0;
  return errno == EINVAL && mount("shoal", at, "tmpfs", 0, options) == 0;
}

/// Mounts a tmpfs at `at` and bind-mounts all entries of `folder` into it. Further entries can then be created that only
/// the task sees.
static bool cover(const char* folder, const char* at, Failure& failure) {
  struct stat facts;
  int from = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (from < 0) return failure.set_errno(folder);
  if (fstat(from, &facts) != 0 || state.cover_count == COVERS_MAX) {
    close(from);
    return failure.set("%s: too many mount points to make", folder);
  }
  int to = -1;
  DIR* entries = nullptr;
  bool done = false;
  if (!mount_tmpfs_like(at, facts)) {
    failure.set("mount tmpfs at %s: %s", at, strerror(errno));
  } else if ((to = open(at, O_RDONLY | O_DIRECTORY | O_CLOEXEC)) < 0 || fstat(to, &facts) != 0 ||
             (entries = fdopendir(dup(from))) == nullptr) {
    failure.set("open %s: %s", at, strerror(errno));
  } else {
    state.cover_fds[state.cover_count] = to;
    state.covers[state.cover_count++] = facts.st_dev;
    int count = 0;
    while (dirent* entry = readdir(entries)) {
      if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) continue;
      if (++count > ENTRIES_MAX) break;
      if (!is_hidden(folder, entry->d_name)) bind_entry(from, to, entry->d_name);
    }
    done = count <= ENTRIES_MAX;
    if (!done)
      failure.set("%s has too many entries to make a mount point or hide a file in it", folder);
  }
  if (entries != nullptr) closedir(entries);
  close(from);
  return done;
}

static bool is_ours(dev_t device) {
  for (int i = 0; i < state.cover_count; i++) {
    if (state.covers[i] == device) return true;
  }
  return false;
}

/// Creates `path` for this task only; an existing path is left as it is.
static bool mount_point(const char* path, bool is_folder, Failure& failure) {
  char wanted[PATH_MAX], folder[PATH_MAX], real[PATH_MAX];
  snprintf(wanted, sizeof(wanted), "%s", path);
  struct stat facts;
  for (int links = 0; links <= LINKS_MAX; links++) {
    if (stat(wanted, &facts) == 0) {
      if (S_ISDIR(facts.st_mode) == is_folder) return true;
      return failure.set("%s is %sa directory", path, is_folder ? "not " : "");
    }
    if (lstat(wanted, &facts) != 0) break;
    // A dangling link: create its target.
    ssize_t length = readlink(wanted, real, sizeof(real) - 1);
    if (length <= 0) break;
    real[length] = 0;
    snprintf(folder, sizeof(folder), "%s", wanted);
    char* slash = strrchr(folder, '/');
    slash[slash == folder ? 1 : 0] = 0;
    if (real[0] == '/') snprintf(wanted, sizeof(wanted), "%s", real);
    else if (snprintf(wanted, sizeof(wanted), "%s/%s", folder, real) >= PATH_MAX) break;
  }
  snprintf(folder, sizeof(folder), "%s", wanted);
  do {
    char* slash = strrchr(folder, '/');
    if (slash == nullptr) break;
    slash[slash == folder ? 1 : 0] = 0;
  } while (stat(folder, &facts) != 0 && folder[1] != 0);
  if (realpath(folder, real) == nullptr) return failure.set_errno(folder);
  if (!is_ours(facts.st_dev) && !cover(real, real, failure)) return false;
  // Use the resolved path, since `wanted` may contain links.
  char made[2 * PATH_MAX];
  size_t skip = folder[1] == 0 ? 1 : strlen(folder) + 1;
  snprintf(made, sizeof(made), "%s/%s", real[1] == 0 ? "" : real, wanted + skip);
  return make_entry(made, is_folder) || failure.set("make %s: %s", path, strerror(errno));
}

/// Replaces the root directory with a covered copy, in which new entries can be created.
static bool cover_root(const char* at, Failure& failure) {
  if (!cover("/", at, failure)) return false;
  if (chdir(at) != 0 || syscall(SYS_pivot_root, ".", ".") != 0 || umount2(".", MNT_DETACH) != 0 ||
      chdir("/") != 0)
    return failure.set_errno("new root");
  return true;
}

/// Decodes the octal escapes of mountinfo.
static void unescape(char* text) {
  char* to = text;
  for (char* from = text; *from != 0; from++) {
    if (from[0] == '\\' && from[1] >= '0' && from[1] <= '3' && from[2] != 0 && from[3] != 0) {
      *to++ = static_cast<char>((from[1] - '0') << 6 | (from[2] - '0') << 3 | (from[3] - '0'));
      from += 3;
    } else {
      *to++ = *from;
    }
  }
  *to = 0;
}

/// Unmounts all mounts of a file system type in this mount namespace. Inherited nsfs mounts, for example, would keep
/// other network namespaces alive as long as the task exists.
static void detach_all(const char* type) {
  FILE* file = fopen("/proc/self/mountinfo", "re");
  if (file == nullptr) return;
  char* line = nullptr;
  size_t capacity = 0, total = 0;
  char pattern[64];
  snprintf(pattern, sizeof(pattern), " - %s ", type);
  // Unmounting changes the list, so read all of it first.
  char** found = nullptr;
  size_t count = 0;
  while (getline(&line, &capacity, file) > 0 && (total += strlen(line)) < MOUNTINFO_BYTES_MAX) {
    if (strstr(line, pattern) == nullptr) continue;
    char* at = line;
    for (int field = 0; field < 4 && at != nullptr; field++)
      at = strchr(at, ' ') ? strchr(at, ' ') + 1 : nullptr;
    if (at == nullptr) continue;
    at[strcspn(at, " ")] = 0;
    unescape(at);
    char** more = static_cast<char**>(realloc(found, (count + 1) * sizeof(char*)));
    if (more == nullptr) break;
    found = more;
    if ((found[count] = strdup(at)) != nullptr) count++;
  }
  for (size_t i = count; i-- > 0;) {
    umount2(found[i], MNT_DETACH);
    free(found[i]);
  }
  free(found);
  free(line);
  fclose(file);
}

static bool make_file(const Step& step) {
  const char* path = step.argument[0];
  int fd = open(path, O_CREAT | O_EXCL | O_WRONLY | O_CLOEXEC | O_NOFOLLOW, 0600);
  if (fd < 0) return false;
  bool done = write_all(fd, step.argument[4], step.length[4]) &&
              fchown(fd, static_cast<uid_t>(atol(step.argument[2])),
                     static_cast<gid_t>(atol(step.argument[3]))) == 0 &&
              fchmod(fd, static_cast<mode_t>(strtoul(step.argument[1], nullptr, 8))) == 0;
  close(fd);
  explicit_bzero(step.argument[4], step.length[4]);
  return done;
}

#ifndef SYS_mount_setattr
#define SYS_mount_setattr 442
#endif

constexpr unsigned int RECURSIVE = 0x8000;

/// Sets attributes such as read-only on the mount at `path`, and on those below it if `recursive`.
static bool set_attributes(const char* path, bool recursive, unsigned long flags) {
  struct {
    uint64_t set, clear, propagation, userns;
  } attributes = {flags, 0, 0, 0};
  if (syscall(SYS_mount_setattr, AT_FDCWD, path, recursive ? RECURSIVE : 0, &attributes,
              sizeof(attributes)) == 0)
    return true;
  if (errno != ENOSYS) return false;
  // Kernels before 5.12: only the mount itself. The values of MOUNT_ATTR_* and MS_* are the same here.
  return mount(nullptr, path, nullptr, MS_REMOUNT | MS_BIND | (flags & 0xf), nullptr) == 0;
}

static bool set_covers_read_only() {
  for (int i = 0; i < state.cover_count; i++) {
    char path[64];
    snprintf(path, sizeof(path), "/proc/self/fd/%d", state.cover_fds[i]);
    if (!set_attributes(path, false, MS_RDONLY)) return false;
  }
  return true;
}

#ifndef SYS_open_tree
#define SYS_open_tree 428
#define SYS_move_mount 429
#endif

/// Clones the mount at `path`, with its present attributes.
static bool open_source(int index, const char* path, bool recursive) {
  if (index < 0 || index >= SOURCES_MAX) return errno = EINVAL, false;
  constexpr unsigned int CLONE = 1;
  int fd = static_cast<int>(
      syscall(SYS_open_tree, AT_FDCWD, path, CLONE | O_CLOEXEC | (recursive ? RECURSIVE : 0)));
  return (state.sources[index] = fd) >= 0;
}

/// Parses `@3`, an opened source, which stays valid if its path is mounted over. @returns -1 for a path.
static int source_index(const char* text) {
  int index = text[0] == '@' ? atoi(text + 1) : -1;
  return index < SOURCES_MAX ? index : -1;
}

static const char* or_null(const char* text) { return text[0] == 0 ? nullptr : text; }

static bool mount_one(char* const* a) {
  const char* source = a[1];
  unsigned long flags = strtoul(a[3], nullptr, 10);
  int index = source_index(source);
  constexpr unsigned int FROM_EMPTY_PATH = 4, TO_SYMLINKS = 0x10;
  if (index >= 0)
    return syscall(SYS_move_mount, state.sources[index], "", AT_FDCWD, a[0],
                   FROM_EMPTY_PATH | TO_SYMLINKS) == 0;
  return mount(source, a[0], or_null(a[2]), flags, or_null(a[4])) == 0;
}

static bool is_folder(const char* kind) {
  int index = source_index(kind);
  struct stat facts;
  if (index < 0) return kind[0] == 'd';
  return fstat(state.sources[index], &facts) == 0 && S_ISDIR(facts.st_mode);
}

/// On errors sets `failure`, or leaves the explanation to `errno`.
static bool perform(const Step& step, Failure& failure) {
  char* const* a = step.argument;
  switch (step.op) {
    case 'o':
      return open_source(atoi(a[0]), a[1], a[2][0] == '1');
    case 'm':
      return mount_one(a);
    case 'a':
      return set_attributes(a[0], a[1][0] == '1', strtoul(a[2], nullptr, 10));
    case 'p':
      return mount_point(a[0], is_folder(a[1]), failure);
    case 'k':
      return access(a[0], F_OK) == 0 || make_entry(a[0], is_folder(a[1]));
    case 'f':
      return make_file(step);
    case 'w':
      return write_value(a[0], a[1]);
    case 'h':
      return hide(a[0]);
    case 'c':
      return cover(a[0], a[0], failure);
    case 'q':
      return cover_root(a[0], failure);
    case 'x':
      return detach_all(a[0]), true;
    case 'u':
      return raise_loopback();
    case 'z':
      return set_covers_read_only();
    default:
      return errno = EINVAL, false;
  }
}

static int arguments_of(char op) {
  if (strchr("mf", op) != nullptr) return 5;
  if (strchr("ao", op) != nullptr) return 3;
  return strchr("hcxquz", op) != nullptr ? 1 : 2;
}

bool perform_steps(const Plan& plan, bool of_run, Failure& failure) {
  size_t offset = 0;
  Step step;
  bool is_due = !of_run;
  while (next_step(plan, offset, step)) {
    if (step.op < 'a' || step.op > 'z') continue;
    if (step.op == 'y') {
      if (!of_run) return true;
      is_due = true;
      continue;
    }
    if (!is_due) continue;
    int wanted = arguments_of(step.op);
    if (step.count < wanted) return failure.set("malformed plan");
    bool is_optional = step.count > wanted;
    if (perform(step, failure) || is_optional) {
      failure.text[0] = 0;
      continue;
    }
    const char* about = step.op == 'o' ? step.argument[1] : step.argument[0];
    if (failure.text[0] == 0) failure.set_errno(about);
    return false;
  }
  return true;
}

}  // namespace shoal
