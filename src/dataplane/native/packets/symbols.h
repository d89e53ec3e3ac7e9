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

/** Whether OpenSSL's internal routines may be called: their layouts are known for version 3, and FIPS mode forbids it. */
inline bool may_bypass_evp() {
  struct Library : Symbols {
    unsigned (*major_version)();
    int (*is_fips)(void* context);
    Library() {
      find(&major_version, "OPENSSL_version_major");
      find(&is_fips, "EVP_default_properties_is_fips_enabled");
    }
  } library;
  return library.is_complete && library.major_version() == 3 && library.is_fips(nullptr) == 0;
}

}  // namespace shoal
