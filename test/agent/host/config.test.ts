import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Command } from 'commander';
import t from 'tap';
import { addAgentFlags } from '../../../src/agent/command.ts';
import { CONFIG_KEYS, loadConfig, parseConfig } from '../../../src/agent/host/config.ts';

t.test('each key has a flag, and each flag a key', async (t) => {
  const flags = addAgentFlags(new Command()).options.map((option) => option.name());
  const keysWithoutFlag = CONFIG_KEYS.filter((key) => !flags.includes(key));
  const flagsWithoutKey = flags.filter((flag) => !CONFIG_KEYS.includes(flag));
  t.strictSame(keysWithoutFlag, ['static-vteps']);
  t.strictSame(flagsWithoutKey, ['config', 'validate', 'replace']);
});

t.test('flags override the config file, which overrides the defaults', async (t) => {
  const file = join(t.testdir(), 'agent.json');
  writeFileSync(
    file,
    JSON.stringify({ 'data-dir': '/a', 'log-level': 'debug', 'gossip-port': 8000 }),
  );
  const config = loadConfig({ config: file, 'data-dir': '/b', label: ['rack=1=2'] });
  t.equal(config.dataDir, '/b');
  t.equal(config.logLevel, 'debug');
  t.equal(config.gossipPort, 8000);
  t.strictSame(config.labels, { rack: '1=2' });
  t.equal(config.socket, '/run/shoal/docker.sock');
  t.strictSame(config.metricsAddress, { host: '127.0.0.1', port: 9477 });
});

t.test('names the invalid flag or key', async (t) => {
  const dir = t.testdir({
    'broken.json': '{',
    'list.json': '[]',
    'unknown.json': '{"datadir":"/x"}',
  });
  const cases = [
    [{ config: join(dir, 'none.json') }, /does not exist/],
    [{ config: join(dir, 'broken.json') }, /broken.json, line 1: expected '}'/],
    [{ config: join(dir, 'list.json') }, /must contain a JSON object/],
    [{ config: join(dir, 'unknown.json') }, /'datadir' in/],
    [{ 'log-level': 'loud' }, /--log-level/],
    [{ 'gossip-port': '99999' }, /--gossip-port/],
    [{ 'gossip-port': 'x' }, /--gossip-port/],
    [{ 'metrics-address': 'nine' }, /host:port or none/],
    [
      { 'ingress-bind': '10.0.0' },
      /ingress-bind must be 1 to 256 addresses, CIDRs .* not '10.0.0'/,
    ],
    [{ label: ['novalue'] }, /--label/],
    [{ 'generic-resource': ['gpu'] }, /'gpu' must be KIND=VALUE/],
    [{ 'generic-resource': ['gpu=A', 'gpu=A'] }, /duplicate name for gpu/],
    [
      { 'generic-resource': ['gpu=A', 'gpu=2'] },
      /gpu has several values, of which one is a number/,
    ],
    [{ 'generic-resource': ['ssd=-1'] }, /'ssd=-1' must be a non-negative integer/],
    [{ 'tls-address': 'x' }, /tls-address must be host:port/],
    [{ 'tls-cert': '/c' }, /requires --tls-address/],
    [{ 'tls-address': '0.0.0.0:2376', 'tls-cert': '/c' }, /must be given together/],
    [{ 'tcp-address': '0.0.0.0:2375' }, /root access to this host: use --tls-address/],
    [{ 'tcp-address': '127.0.0.1.example:2375' }, /root access to this host/],
  ] as const;
  for (const [flags, pattern] of cases) {
    t.throws(
      () => loadConfig(flags),
      { code: 'CONFIG_INVALID', message: pattern },
      JSON.stringify(flags),
    );
  }
});

t.test('parses generic resources with names and with counts', async (t) => {
  const given = { 'generic-resource': ['gpu=UUID1', 'ssd=3', 'gpu=UUID2'] };
  const file = join(t.testdir(), 'agent.json');
  writeFileSync(file, JSON.stringify(given));
  for (const flags of [given, { config: file }])
    t.strictSame(loadConfig(flags).genericResources, [
      { kind: 'named', name: 'gpu', value: 'UUID1' },
      { kind: 'named', name: 'gpu', value: 'UUID2' },
      { kind: 'discrete', name: 'ssd', value: 3 },
    ]);
  t.strictSame(loadConfig({}).genericResources, []);
});

t.test('disables TCP by default, and restricts it to loopback without TLS', async (t) => {
  const off = loadConfig({});
  t.strictSame([off.tls, off.tcpAddress], [undefined, undefined]);
  const address = { host: '0.0.0.0', port: 2376 };
  t.strictSame(loadConfig({ 'tls-address': '0.0.0.0:2376' }).tls, { address });
  const files = { 'tls-cert': '/c', 'tls-key': '/k', 'tls-ca': '/a' };
  t.strictSame(loadConfig({ 'tls-address': '0.0.0.0:2376', ...files }).tls, {
    address,
    files: { cert: '/c', key: '/k', ca: '/a' },
  });
  for (const host of ['127.0.0.1', 'localhost', '[::1]'])
    t.equal(loadConfig({ 'tcp-address': `${host}:2375` }).tcpAddress?.port, 2375, host);
  const insecure = loadConfig({ 'tcp-address': '0.0.0.0:2375', 'tcp-insecure': true });
  t.equal(insecure.tcpAddress?.host, '0.0.0.0');
});

t.test('reads the file as editors save it, or says what to correct', async (t) => {
  const config = join(t.testdir(), 'agent.json');
  const load = (content: string | Buffer) => {
    writeFileSync(config, content);
    return loadConfig({ config });
  };
  const text = '{\r\n"label": ["site=Köln"]\r\n}\r\n';
  for (const content of [text, `\ufeff${text}`])
    t.strictSame(load(content).labels, { site: 'Köln' });
  t.strictSame(load('{\n// rack\n"label": ["a=b",],\n}').labels, { a: 'b' });
  const cases = [
    [Buffer.from(text, 'latin1'), /agent\.json: not UTF-8 text: save it/],
    ['{\n"label": []\n"outside": "none"}', /line 3: expected ','/],
    ['\n', /empty: write \{\}/],
    ['{"storage-driver": "vfs"}', /'storage-driver' in .*unknown key: use the flag names/],
    ['{"socket-group": "no-such-group"}', /no such group: create it/],
  ] as const;
  for (const [content, message] of cases)
    t.throws(() => load(content), { code: 'CONFIG_INVALID', message });
  t.throws(() => loadConfig({ config: t.testdirName }), { message: /cannot be read: EISDIR/ });
});

t.test('names the key, the expected type and the value', async (t) => {
  const cases = [
    [{ 'relay-limit-mbit': 'x' }, `'relay-limit-mbit' in F: must be a number, not "x"`],
    [{ 'gossip-port': null }, "'gossip-port' in F: must be a number, not null"],
    [{ 'gossip-port': 1.5 }, "'gossip-port' in F: must be a whole number, not 1.5"],
    [{ 'gossip-port': '70000' }, `'gossip-port' in F: must be at most 65535, not "70000"`],
    [{ 'allow-faults': 'true' }, `'allow-faults' in F: must be true or false, not "true"`],
    [{ hostname: 7 }, "'hostname' in F: must be a string, not 7"],
    [{ label: { a: 'b' } }, `'label' in F: must be a list, not {"a":"b"}`],
    [{ label: ['a=b', 'c'] }, `'label.1' in F: must be KEY=VALUE, not "c"`],
    [{ outside: false }, "'outside' in F: must be one of auto, none, not false"],
    [{ socket: 'tcp://a:1' }, `'socket' in F: must be a path or a unix:// URL, not "tcp://a:1"`],
    [{ 'static-vteps': [{}] }, "'static-vteps.0.vni' in F: is missing: it must be a number"],
    [{ loglevel: 'debug' }, "'loglevel' in F: unknown key: did you mean 'log-level'?"],
    [{ DATA_DIR: '/a' }, "'DATA_DIR' in F: unknown key: did you mean 'data-dir'?"],
    [{ labels: [] }, "'labels' in F: unknown key: did you mean 'label'?"],
    [{ 'gosip-prot': 1 }, "'gosip-prot' in F: unknown key: did you mean 'gossip-port'?"],
    [
      { 'static-vteps': [{ vni: 1, address: '192.0.2.1', mac: [] }] },
      "'static-vteps.0.mac' in F: unknown key: did you mean 'macs'?",
    ],
  ] as const;
  for (const [file, message] of cases) t.throws(() => parseConfig(file, {}, 'F'), { message });
});

t.test('only numbers are converted from another type', async (t) => {
  const optional = {
    'transfer-bytes-per-second': 4096,
    'pull-proxy-port': 1,
    'relay-limit-mbit': 0.5,
  };
  const { keys } = parseConfig(optional, {});
  for (const [key, value] of Object.entries(keys)) {
    const load = (given: unknown) => parseConfig({ ...optional, [key]: given }, {}).keys;
    const isNumber = typeof value === 'number';
    for (const wrong of [{}, ...(isNumber ? ['Infinity', [1, 2], { toString: 1 }] : [null])])
      t.throws(() => load(wrong), { message: new RegExp(`^'${key}' in .*: must be .*, not `) });
    if (isNumber) t.strictSame(load(String(value)), keys, key);
  }
});

t.test('a number is a number, or its digits in quotes', async (t) => {
  for (const key of ['relay-limit-mbit', 'busy-poll-micros', 'ingress-threads', 'gossip-port'])
    for (const value of [null, '', ' ', true, false, [], [7], ['7']])
      t.throws(() => parseConfig({ [key]: value }, {}, 'F'), {
        message: `'${key}' in F: must be a number, not ${JSON.stringify(value)}`,
      });
  t.throws(
    () => parseConfig({}, { 'relay-limit-mbit': '' }),
    /--relay-limit-mbit: must be a number/,
  );
  t.throws(() => parseConfig({ 'engine-socket': 'tcp://a:1' }, {}), /must be a path or a unix/);
  const right = { 'relay-limit-mbit': 0, 'source-ports': '2', 'engine-socket': 'none' };
  t.has(parseConfig(right, {}).keys, { ...right, 'source-ports': 2 });
});

t.test('sockets may be unix:// URLs', async (t) => {
  const urls = { socket: 'unix:///run/a.sock', 'engine-socket': 'unix:///run/b.sock' };
  for (const config of [parseConfig(urls, {}), parseConfig({}, urls)])
    t.strictSame([config.socket, config.engineSocket], ['/run/a.sock', '/run/b.sock']);
  t.throws(() => parseConfig({ socket: 'unix://' }, {}), { code: 'CONFIG_INVALID' });
});
