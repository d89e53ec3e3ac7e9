// Deliberate bugs that the sanitizers must report. Built both as a program and as a Node addon.
#include <node_api.h>
#include <unistd.h>

#include <atomic>
#include <climits>
#include <cstdlib>
#include <string>
#include <thread>

namespace {

volatile int number = 8;

void trigger(const std::string& bug) {
  // Relaxed operations order the two writes of the race without synchronizing them.
  std::atomic<bool> is_done{false};
  std::thread thread([&] {
    volatile char* volatile bytes = new char[8];
    if (bug == "overflow") bytes[number] = 1;
    if (bug == "undefined") number = number + INT_MAX;
    number = 1;
    delete[] bytes;
    is_done.store(true, std::memory_order_relaxed);
  });
  while (!is_done.load(std::memory_order_relaxed)) std::this_thread::yield();
  if (bug == "race") number = 2;
  thread.join();
}

}  // namespace

/** Like a task supervisor, it gives up its descriptors and its user first. */
int main(int, char** argv) {
  constexpr uid_t NOBODY = 65534;
  closefrom(3);
  if (setuid(NOBODY) != 0) return 1;
  trigger(argv[1]);
}

NAPI_MODULE_INIT() {
  static_cast<void>(env);
  trigger(getenv("CANARY_BUG"));
  return exports;
}
