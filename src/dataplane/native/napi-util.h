// Helpers for N-API functions.
#pragma once

#include <node_api.h>

#include <string>

namespace shoal {

constexpr size_t ARGUMENTS_MAX = 8;

struct Arguments {
  napi_env env;
  size_t count = ARGUMENTS_MAX;
  napi_value values[ARGUMENTS_MAX];

  Arguments(napi_env env, napi_callback_info info) : env(env) {
    napi_get_cb_info(env, info, &count, values, nullptr, nullptr);
  }

  int32_t integer(size_t index) const {
    int32_t result = 0;
    napi_get_value_int32(env, values[index], &result);
    return result;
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

/** @returns Null if the value is no external. */
template <typename Object>
Object* external_of(napi_env env, napi_value value) {
  void* object = nullptr;
  napi_get_value_external(env, value, &object);
  return static_cast<Object*>(object);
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

/** A function of the module. Each adds itself to a list when the library is loaded. */
struct Export {
  static inline const Export* first = nullptr;
  const char* name;
  napi_callback call;
  const Export* next = first;

  Export(const char* name, napi_callback call) : name(name), call(call) { first = this; }
};

inline napi_value export_functions(napi_env env, napi_value exports) {
  for (const Export* one = Export::first; one != nullptr; one = one->next) {
    napi_value function;
    napi_create_function(env, one->name, NAPI_AUTO_LENGTH, one->call, nullptr, &function);
    napi_set_named_property(env, exports, one->name, function);
  }
  return exports;
}

/** Defines a function that JavaScript calls by `js_name`, with the parameters `env` and `args`. */
#define EXPORTED(js_name, name)                                                   \
  napi_value name##_body(napi_env env, const Arguments& args);                    \
  const Export name##_export(js_name, [](napi_env env, napi_callback_info info) { \
    return name##_body(env, Arguments(env, info));                                \
  });                                                                             \
  napi_value name##_body([[maybe_unused]] napi_env env, [[maybe_unused]] const Arguments& args)

/** Adds the parameter `object`, which `find` takes from the first argument. Without one, the function throws. */
#define EXPORTED_METHOD(js_name, name, Type, object, find, code, message)                   \
  napi_value name##_method(napi_env env, Type* object, const Arguments& args);              \
  EXPORTED(js_name, name) {                                                                 \
    Type* object = find(env, args.values[0]);                                               \
    return object == nullptr ? fail(env, code, message) : name##_method(env, object, args); \
  }                                                                                         \
  napi_value name##_method([[maybe_unused]] napi_env env, Type* object,                     \
                           [[maybe_unused]] const Arguments& args)

}  // namespace shoal
