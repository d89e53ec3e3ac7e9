import t from 'tap';

const { findBadNames } = await import(new URL('../scripts/c-style.mjs', import.meta.url).href);

t.test('finds each kind of name that breaks the convention of C and C++', async (t) => {
  for (const [source, name] of [
    ['int openSocket(int port);', 'openSocket'],
    ['struct Flow { bool is_open, hasData_; };', 'hasData_'],
    ['enum class State { kFree };', 'kFree'],
    ['static constexpr unsigned long waits_max = 4;', 'waits_max'],
    ['#define batch 64\n', 'batch'],
    ['class send_queue {};', 'send_queue'],
    ["if (c == '\"') badName(1'000'000, \"\");", 'badName'],
  ] as const)
    t.match(findBadNames(source), { length: 1, 0: `write ${name} in ` }, source);
});

t.test('accepts the convention, and any word in comments and strings', async (t) => {
  const source = `
    /** proxyOpen({flowsMax}) */
    constexpr unsigned long WAITS_MAX = 4;  // kWaitsMax
    constexpr int round_up(int bytes) { return bytes; }
    #define be16(value) __builtin_bswap16(value)
    class SendQueue { const char* js_name_ = "a \\" wakeFd"; };`;
  t.strictSame(findBadNames(source), []);
});
