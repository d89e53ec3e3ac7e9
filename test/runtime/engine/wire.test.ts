import t from 'tap';
import { RawStreamReader } from '../../../src/model/stream-frames.ts';
import { imageParts } from '../../../src/runtime/engine/io/pull.ts';
import { containerJson, sandboxJson } from '../../../src/runtime/engine/wire/container-json.ts';
import { hasEndedWithSandbox, inspectJson } from '../../../src/runtime/engine/wire/inspect-json.ts';
import { pauseProgram } from '../../../src/runtime/engine/wire/pause-image.ts';
import { LineReader, splitTimestamp } from '../../../src/runtime/engine/wire/raw-stream.ts';
import type { RuntimeTask } from '../../../src/runtime/index.ts';
import { parseNanos } from '../../../src/runtime/wire/timestamp.ts';
import { exactly } from '../../support/exactly.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';

t.test('parses timestamps to the nanosecond, in any time zone', async (t) => {
  const cases = [
    { text: '2026-11-27T02:18:57.020333744Z', want: 1_795_745_937_020_333_744n },
    { text: '2026-11-27T03:18:57.5+01:00', want: 1_795_745_937_500_000_000n },
    { text: '2026-11-26T23:18:57-03:00', want: 1_795_745_937_000_000_000n },
    { text: '1970-01-01T00:00:00Z', want: 0n },
    { text: 'yesterday', want: undefined },
    { text: '', want: undefined },
  ];
  for (const { text, want } of cases) t.equal(parseNanos(text), want, text);
  await fc.assert(
    fc.property(
      fc.date({ min: new Date(0), max: new Date(2 ** 42), noInvalidDate: true }),
      (date) => t.equal(parseNanos(date.toISOString()), BigInt(date.getTime()) * 1_000_000n),
    ),
    { numRuns: 50 },
  );
  const { atNs, data } = splitTimestamp(Buffer.from('1970-01-01T00:00:01Z a b\n'));
  t.strictSame([atNs, String(data)], [1_000_000_000n, 'a b\n']);
  t.strictSame(String(splitTimestamp(Buffer.from('no time\n')).data), 'no time\n');
});

t.test('splits multiplexed output regardless of chunk boundaries', async (t) => {
  const piece = fc.record({
    stream: fc.constantFrom('stdout' as const, 'stderr' as const),
    data: fc.uint8Array({ maxLength: 100 }).map((bytes) => Buffer.from(bytes)),
  });
  await fc.assert(
    fc.property(fc.array(piece), fc.integer({ min: 1, max: 40 }), (pieces, step) => {
      const bytes = Buffer.concat(
        pieces.flatMap(({ stream, data }) => {
          const head = Buffer.alloc(8);
          head.writeUInt8(stream === 'stdout' ? 1 : 2, 0);
          head.writeUInt32BE(data.length, 4);
          return [head, data];
        }),
      );
      const reader = new RawStreamReader();
      const out = [];
      for (let at = 0; at < bytes.length; at += step)
        out.push(...(reader.push(bytes.subarray(at, at + step)) ?? []));
      return t.same(out, pieces);
    }),
    { numRuns: fuzzRuns(40) },
  );
  await fc.assert(
    fc.property(fc.uint8Array(), (bytes) => void new RawStreamReader().push(bytes)),
    { numRuns: fuzzRuns(200) },
  );
  t.equal(new RawStreamReader().push(Buffer.from('0900000000000000', 'hex')), undefined);
  const lines = new LineReader();
  t.strictSame(lines.push(Buffer.from('a\nb')).map(String), ['a\n']);
  t.strictSame(lines.push(Buffer.from('c\n\nd')).map(String), ['bc\n', '\n']);
  t.strictSame(lines.end().map(String), ['d']);
});

t.test('splits image references like Docker', async (t) => {
  const cases = [
    ['nginx', 'nginx', 'latest'],
    ['nginx:1.27', 'nginx', '1.27'],
    ['registry:5000/app/web', 'registry:5000/app/web', 'latest'],
    ['registry:5000/app/web:2', 'registry:5000/app/web', '2'],
    ['web:1@sha256:abc', 'web', 'sha256:abc'],
  ] as const;
  for (const [image, name, tagOrDigest] of cases)
    t.strictSame(imageParts(image), { name, tagOrDigest }, image);
});

t.test('generates the ELF program of sandboxes for each architecture', async (t) => {
  for (const [architecture, machine, code] of [
    ['x64', 62, 'b8220000000f05ebf7'],
    ['arm64', 183, '000080d2010080d2020080d2030080d2280980d2010000d4faffff17'],
  ] as const) {
    const elf = pauseProgram(architecture);
    t.equal(elf.toString('latin1', 0, 4), '\x7fELF');
    t.equal(elf.readUInt16LE(18), machine);
    t.equal(elf.readBigUInt64LE(24), 0x400078n, 'entry point after the headers');
    t.equal(elf.subarray(120).toString('hex'), code);
    t.equal(elf.readBigUInt64LE(96), BigInt(elf.length));
  }
});

t.test('splits the options of a task between its container and its sandbox', async (t) => {
  const task = {
    id: 't1',
    name: 'web.1.t1',
    container: {
      image: 'web:1',
      args: ['serve'],
      hostname: 'h1',
      sysctls: { 'net.core.somaxconn': '9', 'kernel.msgmax': '1' },
      hosts: ['10.0.0.9 db data'],
      dns: { nameservers: ['10.0.0.1'], options: ['ndots:2'] },
      stopSignal: 'SIGQUIT',
      health: { test: ['NONE'], intervalMs: 1.5 },
      mounts: [
        { type: 'volume', source: 'v', target: '/v', readOnly: true, volume: { noCopy: true } },
      ],
      privileges: { Seccomp: { Mode: 'unconfined' }, NoNewPrivileges: true },
    },
    resources: { limits: { memoryBytes: 5, nanoCpus: 6, pids: 7 } },
    logDriver: { name: 'local', options: { 'max-size': '1m' } },
    labels: { a: 'b' },
    network: 'resolver',
    hosts: [{ address: '10.0.1.5', name: '' }],
  } as unknown as RuntimeTask;
  const container = containerJson(task, 'o', 'sb', [{ source: '/f/0', target: '/run/secrets/x' }]);
  t.match(container, {
    Image: 'web:1',
    Cmd: exactly(['serve']),
    StopSignal: 'SIGQUIT',
    Labels: { a: 'b', 'com.docker.shoal.task': 't1', 'com.docker.shoal.owner': 'o' },
    Healthcheck: { Test: exactly(['NONE']), Interval: 1_500_000 },
    HostConfig: {
      NetworkMode: 'container:sb',
      Memory: 5,
      NanoCpus: 6,
      PidsLimit: 7,
      LogConfig: { Type: 'local', Config: { 'max-size': '1m' } },
      SecurityOpt: exactly(['seccomp=unconfined', 'no-new-privileges=true']),
      Sysctls: { 'kernel.msgmax': '1' },
      Mounts: exactly([
        {
          Type: 'volume',
          Source: 'v',
          Target: '/v',
          ReadOnly: true,
          VolumeOptions: { NoCopy: true },
        },
        { Type: 'bind', Source: '/f/0', Target: '/run/secrets/x', ReadOnly: true },
      ]),
    },
  });
  for (const name of ['Hostname', 'Entrypoint', 'Env']) t.notOk(name in container, name);
  for (const name of ['Dns', 'ExtraHosts'])
    t.notOk(
      name in (container['HostConfig'] as object),
      `${name} is not allowed on a container that joins a sandbox`,
    );
  t.match(sandboxJson(task, 'o', 'pause:1', 'h1'), {
    Hostname: 'h1',
    Cmd: exactly(['t1']),
    HostConfig: {
      NetworkMode: 'none',
      Dns: exactly(['127.0.0.11']),
      DnsOptions: exactly(['ndots:2']),
      ExtraHosts: exactly(['db:10.0.0.9', 'data:10.0.0.9', 'h1:10.0.1.5']),
      Sysctls: { 'net.core.somaxconn': '9' },
    },
  });
  t.match(
    sandboxJson(task, 'o', 'pause:1', 'web.example.org'),
    {
      HostConfig: {
        ExtraHosts: {
          2: 'web.example.org:10.0.1.5',
          3: 'web:10.0.1.5',
        },
      },
    },
    'a full name also resolves by its first label',
  );
  t.match(containerJson({ ...task, network: 'host' }, 'o', undefined, []), {
    Hostname: 'h1',
    HostConfig: { NetworkMode: 'host', Dns: exactly(['10.0.0.1']) },
  });
});

t.test('limits memory and swap as Docker does', async (t) => {
  const limitsOf = (resources: RuntimeTask['resources']) => {
    const task = { id: 't1', container: {}, labels: {}, hosts: [], resources };
    const json = containerJson(task as unknown as RuntimeTask, 'o', 'sb', []);
    const { Memory, MemorySwap, MemoryReservation, MemorySwappiness } = json[
      'HostConfig'
    ] as Readonly<Record<string, unknown>>;
    return [Memory, MemorySwap, MemoryReservation, MemorySwappiness];
  };
  const limits = { memoryBytes: 100 };
  const none = undefined;
  for (const { resources, want } of [
    { resources: { limits }, want: [100, none, none, none] },
    { resources: { limits, swapBytes: 0 }, want: [100, 100, none, none] },
    { resources: { limits, swapBytes: 50 }, want: [100, 150, none, none] },
    { resources: { limits, swapBytes: -1 }, want: [100, -1, none, none] },
    { resources: { limits, memorySwappiness: 10 }, want: [100, none, none, 10] },
    // An engine would reject a reservation above the limit.
    { resources: { limits, reservations: { memoryBytes: 200 } }, want: [100, none, none, none] },
    { resources: { reservations: { memoryBytes: 200 } }, want: [none, none, none, none] },
  ])
    t.strictSame(limitsOf(resources), want, JSON.stringify(resources));
});

t.test('a task has ended with its sandbox only if the engine has stopped both', async (t) => {
  const end = (second: number, Status = 'exited') =>
    inspectJson.parse({
      Id: 'c',
      State: { Status, FinishedAt: `2026-01-01T00:00:${second}Z` },
      Config: {},
    });
  for (const [name, task, sandbox, isSignalled, expected] of [
    ['the engine stops', end(10), end(20), true, true],
    ['it stops a slow task', end(59), end(20), true, true],
    ['the next engine ends what a crash has left', end(20), end(20), false, true],
    ['a user stops the task', end(10), end(10, 'running'), true, false],
    ['the task had ended while the engine was away', end(10), end(40), false, false],
    ['the sandbox was killed long before', end(50), end(10), false, false],
  ] as const)
    t.equal(hasEndedWithSandbox(task, sandbox, isSignalled), expected, name);
});
