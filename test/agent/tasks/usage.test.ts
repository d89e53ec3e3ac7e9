import t from 'tap';
import {
  type CountedTask,
  parseCpuTime,
  parseTraffic,
  readCounters,
} from '../../../src/agent/tasks/usage-counters.ts';
import {
  type Counters,
  type UsageReading,
  UsageSampler,
  usageBetween,
} from '../../../src/agent/tasks/usage-sampler.ts';
import type { Runtime } from '../../../src/runtime/index.ts';

const WEB = { id: 'a', serviceId: 's', serviceName: 'web', name: 'web.1' };
const reading = (node: Counters, counters?: Counters): UsageReading => ({
  cpuCount: 4,
  memoryTotalBytes: 8000,
  node,
  tasks: [{ ...WEB, counters }],
});

t.test('two readings give rates', async (t) => {
  const usage = usageBetween(
    reading({ atMs: 0, cpuMs: 100, rxBytes: 0, txBytes: 10 }, { atMs: 0, cpuMs: 50 }),
    reading(
      { atMs: 2000, cpuMs: 3100, rxBytes: 500, txBytes: 10, memoryBytes: 7 },
      { atMs: 1000, cpuMs: 300, memoryBytes: 5, memoryLimitBytes: 10 },
    ),
  );
  t.strictSame(usage, {
    intervalMs: 2000,
    cpuCount: 4,
    memoryTotalBytes: 8000,
    cpuCores: 1.5,
    memoryBytes: 7,
    rxBytesPerSecond: 250,
    txBytesPerSecond: 0,
    tasks: [{ ...WEB, cpuCores: 0.25, memoryBytes: 5, memoryLimitBytes: 10 }],
  });
});

t.test('a task that is new, has restarted or was not measured has no rates', async (t) => {
  const now = { atMs: 1000, cpuMs: 20, memoryBytes: 5, memoryLimitBytes: 8000 };
  const tasks = (before?: Counters, after?: Counters) =>
    usageBetween(reading({ atMs: 0 }, before), reading({ atMs: 1000 }, after)).tasks;
  t.strictSame(tasks(undefined, now), [{ ...WEB, memoryBytes: 5 }]);
  t.strictSame(tasks({ atMs: 0, cpuMs: 900 }, now), [{ ...WEB, memoryBytes: 5 }]);
  t.strictSame(tasks(now, undefined), [WEB]);
});

t.test('the sampler reads only when asked, and callers share a sample', async (t) => {
  let reads = 0;
  const sampler = new UsageSampler(async () => {
    reads += 1;
    return reading({ atMs: performance.now(), cpuMs: 0 });
  });
  t.equal(reads, 0);
  const [first, second] = await Promise.all([sampler.sample(), sampler.sample()]);
  t.equal(first, second);
  t.equal(reads, 2);
  t.equal(first.cpuCores, 0);
});

t.test("the kernel's files are parsed", async (t) => {
  const stat = 'cpu  1 2 3 1000 500 4 5 600 0 0\ncpu0 1\ncpu1 1\nintr 5\n';
  t.strictSame(parseCpuTime(stat), { cpuCount: 2, cpuMs: 150 });
  const row = (name: string, rx: number, tx: number) => `${name}: ${rx} 1 0 0 0 0 0 0 ${tx} 1 0\n`;
  const dev = `Inter-| Receive\n face |bytes\n${row('  lo', 9, 9)}${row('eth0', 1, 2)}${row('eth1', 10, 20)}`;
  t.strictSame(
    parseTraffic(dev, (name) => name !== 'lo'),
    { rxBytes: 11, txBytes: 22 },
  );
  t.strictSame(
    parseTraffic(dev, () => false),
    {},
  );
});

t.test('an engine that hangs costs only the figures of its own tasks', async (t) => {
  const keepAlive = setInterval(() => {}, 1000);
  t.teardown(() => clearInterval(keepAlive));
  const runtimes = [
    { kind: 'engine', stats: () => new Promise(() => {}) },
    { kind: 'host', stats: async () => ({ atMs: 0, cpuNs: 2_000_000n, memoryBytes: 3 }) },
  ] as unknown as Runtime[];
  const running = (['engine', 'host'] as const).map((runtime, slot) => ({
    runtime,
    pid: process.pid,
    task: { id: runtime, serviceId: 's', serviceName: 'web', slot: slot + 1 },
  })) as unknown as CountedTask[];
  const { node, tasks } = await readCounters(running, runtimes, '127.0.0.1');
  t.match(tasks, [
    { name: 'web.1', counters: undefined },
    { name: 'web.2', counters: { cpuMs: 2, memoryBytes: 3 } },
  ]);
  t.equal(tasks[1]?.counters?.rxBytes, undefined, "the host's traffic is not the task's");
  t.ok((node.cpuMs ?? 0) > 0 && (node.memoryBytes ?? 0) > 0 && node.rxBytes !== undefined);
});
