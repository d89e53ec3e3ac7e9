// Finds OpenSSL's functions in the running process. Node exports its bundled copy or links the system's, so the addon
// needs neither headers nor a library of its own.
#pragma once

#include <dlfcn.h>

namespace shoal {

/** Base of a table of function pointers. */
struct Symbols {
  /** False if any function was not found. */
  bool is_complete = true;

 protected:
  template <typename Function>
  void find(Function* to, const char* name) {
    *to = reinterpret_cast<Function>(dlsym(RTLD_DEFAULT, name));
    if (*to == nullptr) is_complete = false;
  }
};

}  // namespace shoal
