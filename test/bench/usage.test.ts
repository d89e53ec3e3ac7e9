import t from 'tap';
import { deriveEvidence } from '../../src/bench/core/flow.ts';
import {
  listCpuCgroups,
  parseQuotaPercent,
  parseSchedstat,
  parseSoftirqNs,
  parseThrottledNs,
} from '../../src/bench/core/usage.ts';
import type { NodeCounters } from '../../src/bench/wire/protocol.ts';
import { fc } from '../support/properties.ts';

const V2 = '30 1 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw';
const V1 = [
  '31 1 0:27 / /cg/unified rw - cgroup2 cgroup2 rw',
  '32 1 0:28 / /cg/cpuset rw - cgroup cgroup rw,cpuset',
  '33 1 0:29 /docker/a /cg/cpu rw - cgroup cgroup rw,cpu,cpuacct',
].join('\n');

t.test("a process is subject to its cgroup's quota and its ancestors'", async (t) => {
  t.strictSame(listCpuCgroups('0::/system.slice/shoal.service\n', V2), [
    '/sys/fs/cgroup',
    '/sys/fs/cgroup/system.slice',
    '/sys/fs/cgroup/system.slice/shoal.service',
  ]);
  t.strictSame(listCpuCgroups('3:cpuset:/x\n2:cpu,cpuacct:/docker/a/b\n0::/y\n', V1), [
    '/cg/cpu',
    '/cg/cpu/b',
  ]);
  t.strictSame(listCpuCgroups('2:cpu:/other\n', V1), [], 'outside the mounted subtree');
  t.strictSame(listCpuCgroups('0::/../other\n', V2), [], 'outside the cgroup namespace');
  t.strictSame(listCpuCgroups('', V2), [], 'the process has exited');
});

t.test("the kernel's counters and quotas are read", async (t) => {
  t.strictSame(parseSchedstat('12 34 5\n'), { runNs: 12, waitNs: 34 });
  for (const text of ['0 0 0\n', '']) t.equal(parseSchedstat(text), undefined);
  t.equal(parseThrottledNs('nr_throttled 3\nthrottled_usec 7\n'), 7000);
  t.equal(parseThrottledNs('nr_throttled 3\nthrottled_time 7\n'), 7);
  t.equal(parseThrottledNs('usage_usec 9\n'), 0);
  for (const text of ['2500 100000\n', '2500\n 100000\n']) t.equal(parseQuotaPercent(text), 2.5);
  for (const text of ['max 100000\n', '-1\n 100000\n', ' ', '1 0'])
    t.equal(parseQuotaPercent(text), Infinity);
  t.strictSame(
    parseSoftirqNs('cpu  1 2 3 4 5 6 9 8\ncpu0 1 2 3 4 5 6 7 8\ncpu1 0 0 0 0 0 0 2 0\nsoftirq 5'),
    [7e7, 2e7],
  );
});

t.test('any text gives finite counters, and directories inside the mount', async (t) => {
  const word = fc.constantFrom(
    '0::/',
    '..',
    '/',
    '\n',
    ' ',
    '1',
    '9'.repeat(400),
    'cpu0',
    'throttled_usec ',
  );
  const texts = fc.array(fc.oneof(word, word, fc.string())).map((words) => words.join(''));
  const isSound = (text: string) =>
    [
      ...Object.values(parseSchedstat(text) ?? {}),
      parseThrottledNs(text),
      ...parseSoftirqNs(text),
    ].every(Number.isFinite) &&
    listCpuCgroups(text, V2).every(
      (path) => path.startsWith('/sys/fs/cgroup') && !path.split('/').includes('..'),
    );
  await t.resolves(fc.assert(fc.property(texts, isSound), { numRuns: 2000 }));
});

t.test('evidence is the difference of two readings, relative to the stream', async (t) => {
  const readingAt = (step: number, firstId = 1): NodeCounters => ({
    load: {
      threads: [
        { id: firstId, runNs: 9e9, waitNs: 9e9 * step },
        { id: firstId + 1, runNs: 1e8 * step, waitNs: 3e8 * step },
      ],
      throttledNs: [0, 2e9 * step, 0],
    },
    dataProcess: { threads: [], throttledNs: [] },
    softirqNs: [1e7 * step, 2e8 * step],
    drops: 4 * step,
  });
  const stream = {
    tcp: {
      congestionControl: 'bbr',
      segments: 9,
      retransmitted: 0,
      busyUs: 6e5,
      bufferLimitedUs: 0,
    },
    sending: { totalUs: 1e6, measuredUs: 8e5, runUs: 4e5, waitUs: 8e4, windowLimitedUs: 2e5 },
  };
  const both = [readingAt(1), readingAt(2)] as const;
  const end = { dataProcess: undefined, softirqPercent: 20, drops: 4 };
  t.strictSame(deriveEvidence(stream, both, both), {
    emptyPercent: 25,
    windowPercent: 25,
    sender: { ...end, load: { runPercent: 50, waitPercent: 10, throttledPercent: 100 } },
    receiver: { ...end, load: { runPercent: 10, waitPercent: 30, throttledPercent: 100 } },
  });
  const none = [undefined, undefined] as const;
  t.equal(deriveEvidence(stream, both, none), undefined, 'a receiver without counters');
  t.equal(deriveEvidence({ tcp: stream.tcp }, none, both), undefined, 'a sender without counters');
  t.equal(
    deriveEvidence(stream, both, [readingAt(1), readingAt(2, 7)]),
    undefined,
    'other threads',
  );
});
