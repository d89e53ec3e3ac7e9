// Linked into every sanitized binary. It records that the binary was loaded, and everything that a
// sanitizer prints, in the file `sanitizer.log` next to the binary.
//
// The sanitizers' own `log_path` would lose reports: the task supervisor starts with no environment
// and no stderr, and then changes its mounts and its user. A shared mapping survives all of that.
// The file starts with the number of bytes written (64 bits); run.ts creates and reads it.
#include <dlfcn.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <climits>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>

#if defined(__SANITIZE_ADDRESS__)
#define SANITIZER "address"
#elif defined(__SANITIZE_THREAD__)
#define SANITIZER "thread"
#else
#error "compile with -fsanitize=address or -fsanitize=thread"
#endif

// The runtime calls its hooks during its initialization, or while it holds its locks.
#define UNINSTRUMENTED __attribute__((no_sanitize("address", "thread", "undefined")))
#define HOOK extern "C" UNINSTRUMENTED __attribute__((visibility("default")))

namespace {

uint64_t* log_length = nullptr;
uint64_t log_capacity = 0;

UNINSTRUMENTED void append(const volatile char* text) {
  if (log_length == nullptr) return;
  uint64_t length = 0;
  while (text[length] != 0) length += 1;
  const uint64_t start = __atomic_fetch_add(log_length, length, __ATOMIC_RELAXED);
  char* log = reinterpret_cast<char*>(log_length + 1);
  for (uint64_t i = 0; i < length && start + i < log_capacity; ++i) log[start + i] = text[i];
}

/** Runs before the binary's other constructors. */
__attribute__((constructor(101))) void open_log() {
  Dl_info binary;
  dladdr(&log_length, &binary);
  const char* name = basename(binary.dli_fname);
  char text[PATH_MAX];
  snprintf(text, sizeof text, "%.*ssanitizer.log", static_cast<int>(name - binary.dli_fname),
           binary.dli_fname);
  const int fd = open(text, O_RDWR);
  const off_t size = fd < 0 ? 0 : lseek(fd, 0, SEEK_END);
  void* memory =
      fd < 0 ? MAP_FAILED : mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  if (memory == MAP_FAILED) {
    perror(text);
    abort();
  }
  close(fd);
  log_capacity = size - sizeof *log_length;
  log_length = static_cast<uint64_t*>(memory);
  snprintf(text, sizeof text, "loaded with " SANITIZER ": %s\n", name);
  append(text);
}

}  // namespace

HOOK void __sanitizer_on_print(const char* text) { append(text); }

// Node leaves memory allocated at exit, and the helper programs end with `_exit`, so only the
// fuzzers check for leaks. In Node this library must precede the runtime to override its hooks.
// The quarantine is small because a large heap slows down every fork of the tests.
HOOK const char* __asan_default_options() {
  return "detect_leaks=0:verify_asan_link_order=0:handle_abort=1:handle_sigill=1:quarantine_size_mb=32";
}

HOOK const char* __ubsan_default_options() { return "print_stacktrace=1"; }

// run.ts decides which reports fail the run.
HOOK const char* __tsan_default_options() { return "exitcode=0"; }
