// Helpers for N-API functions.
#pragma once

#include <node_api.h>

#include <string>

namespace shoal {

constexpr size_t ARGUMENTS_MAX = 8;

struct Arguments {
  size_t count = ARGUMENTS_MAX;
  napi_value values[ARGUMENTS_MAX];

  Arguments(napi_env env, napi_callback_info info) {
    napi_get_cb_info(env, info, &count, values, nullptr, nullptr);
  }
};

/** The memory of a Uint8Array; empty for another value. */
struct Bytes {
  uint8_t* data = nullptr;
  size_t length = 0;

  Bytes(napi_env env, napi_value array) {
    void* start = nullptr;
    napi_get_typedarray_info(env, array, nullptr, &length, &start, nullptr, nullptr);
    data = static_cast<uint8_t*>(start);
  }
};

inline napi_value fail(napi_env env, const char* code, const std::string& message) {
  napi_throw_error(env, code, message.c_str());
  return nullptr;
}

inline int64_t integer(napi_env env, napi_value value) {
  int64_t result = 0;
  napi_get_value_int64(env, value, &result);
  return result;
}

inline int32_t integer32(napi_env env, napi_value value) {
  int32_t result = 0;
  napi_get_value_int32(env, value, &result);
  return result;
}

inline napi_value integer_value(napi_env env, int32_t value) {
  napi_value result;
  napi_create_int32(env, value, &result);
  return result;
}

inline napi_value property(napi_env env, napi_value object, const char* name) {
  napi_value value = nullptr;
  napi_get_named_property(env, object, name, &value);
  return value;
}

struct Function {
  const char* name;
  napi_callback call;
};

template <size_t COUNT>
void export_functions(napi_env env, napi_value exports, const Function (&functions)[COUNT]) {
  for (const auto& [name, call] : functions) {
    napi_value function;
    napi_create_function(env, name, NAPI_AUTO_LENGTH, call, nullptr, &function);
    napi_set_named_property(env, exports, name, function);
  }
}

/** These add the functions of keys-binding.cc and proxy-binding.cc to the module, which binding.cc defines. */
void export_keys(napi_env env, napi_value exports);
void export_proxy(napi_env env, napi_value exports);

}  // namespace shoal
