import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { likelyLimit, type PairFigures } from '../../src/bench/core/limit.ts';
import type { FlowEvidence, PairConditions } from '../../src/bench/wire/conditions.ts';
import { endOf, flowOf, given, RELAYED, threadOf } from './pairs.ts';

/** Rows from `test/e2e/bench-limits.release.ts`. `right` is the limit that was imposed. */
const RECORDED: readonly (PairFigures & { case: string; right: string })[] = JSON.parse(
  readFileSync(join(packageRoot(), 'test/bench/recorded-limits.json'), 'utf8'),
);

t.test('recorded flows get the limit that was imposed', async (t) => {
  t.equal(new Set(RECORDED.map((row) => row.case)).size, 7);
  for (const row of RECORDED) t.equal(likelyLimit(row, 0), row.right, row.case);
});

t.test('without evidence, their limit is unknown', async (t) => {
  for (const row of RECORDED)
    t.equal(likelyLimit({ ...row, evidence: undefined }, 0), undefined, row.case);
});

t.test('run-queue delay alone changes no recorded limit into another', async (t) => {
  const delay = (end: FlowEvidence['sender']) => ({
    ...end,
    load: { ...end.load, waitPercent: 100 - end.load.runPercent },
    dataProcess: threadOf(1, 99),
  });
  const delayed = (flow: FlowEvidence | undefined) =>
    flow && { ...flow, sender: delay(flow.sender), receiver: delay(flow.receiver) };
  for (const row of RECORDED) {
    const baseline = { ...row.baseline!, evidence: delayed(row.baseline?.evidence) };
    const limit = likelyLimit({ ...row, evidence: delayed(row.evidence), baseline }, 0);
    t.ok(limit === undefined || limit === row.right, `${row.case}: ${limit}`);
  }
});

const values = { tcp1: 92e6, tcp4: 93e6 };
const scaling = { tcp1: 92e6, tcp4: 300e6 };
const tcp = {
  congestionControl: 'bbr',
  segments: 1000,
  retransmitted: 200,
  busyUs: 10,
  bufferLimitedUs: 9,
};

const underlay = (tcp1: number, more = {}, evidence = flowOf()) => ({
  baseline: { values: { tcp1, tcp4: tcp1, ...more }, evidence },
});
const flow = (...changes: Parameters<typeof flowOf>) => ({ evidence: flowOf(...changes) });

function check(
  name: string,
  cases: readonly (readonly [string | undefined, Partial<PairFigures>])[],
): void {
  t.test(name, async (t) => {
    for (const [i, [limit, pair]] of cases.entries())
      t.equal(likelyLimit({ values, ...flow(), ...underlay(1e9), ...pair }, 0), limit, `case ${i}`);
  });
}

const alone = (changes: Partial<PairConditions>) => ({ ...given(changes), evidence: undefined });

check('a configured limit needs only a matching rate', [
  ['fault', alone({ faults: [{ text: '', bitsPerSecond: 100e6 }] })],
  [undefined, alone({ faults: [{ text: '', bitsPerSecond: 10e6 }, { text: '' }] })],
  ['relay-limit', alone({ sender: RELAYED, relayBitsPerSecond: 100e6 })],
  ['sender-link', alone({ sender: endOf(100e6) })],
  ['receiver-link', alone({ sender: endOf(1e9), receiver: endOf(100e6) })],
]);

const FULL = { load: threadOf(95) };
const LATE = { load: threadOf(5, 90) };
const THROTTLED = { load: threadOf(5, 0, 90) };

check("the CPU is blamed only for the flow's own threads", [
  ['sender-cpu', flow({}, FULL)],
  ['receiver-cpu', flow({}, {}, FULL)],
  ['cpu', flow({}, FULL, FULL)],
  [undefined, flow({}, { load: threadOf(60) })],
  ['receiver-cpu', flow({}, {}, { dataProcess: threadOf(95) })],
  ['underlay', { ...flow({}, {}, { dataProcess: threadOf(95) }), ...underlay(95e6) }],
  ['sender-cpu', flow({ emptyPercent: 80 }, LATE)],
  ['receiver-cpu', flow({ windowPercent: 80 }, LATE, LATE)],
  [undefined, flow({}, LATE, LATE)],
  [undefined, flow({ windowPercent: 80 })],
  [undefined, { ...flow({ windowPercent: 80 }, {}, LATE), ...underlay(95e6) }],
  ['receiver-cpu', { ...flow({ windowPercent: 80 }, {}, THROTTLED), ...underlay(95e6) }],
  [undefined, flow({}, {}, THROTTLED)],
  ['receiver-cpu', flow({}, {}, { load: { ...THROTTLED.load, quotaPercent: 6 } })],
  [undefined, flow({}, {}, { load: { ...THROTTLED.load, quotaPercent: 50 } })],
]);

check('equal rates do not prove the underlay', [
  ['underlay', underlay(95e6)],
  ['underlay', underlay(65e6, { tcp4: 95e6 })],
  [undefined, underlay(10e6)],
  [undefined, { ...underlay(95e6), values: scaling }],
  [undefined, { ...underlay(95e6), evidence: undefined }],
  [undefined, underlay(95e6, {}, flowOf({}, FULL))],
  [undefined, { ...underlay(95e6), ...flow({ emptyPercent: 25 }) }],
  [undefined, { ...underlay(95e6), ...flow({}, {}, THROTTLED) }],
  [undefined, { ...underlay(95e6), ...flow({}, {}, { softirqPercent: 95 }) }],
  [undefined, { ...underlay(95e6), ...flow({}, {}, LATE) }],
  ['underlay', { ...underlay(95e6), ...flow({}, {}, LATE), values: { ...values, retrans: 9 } }],
  [undefined, { ...underlay(95e6), ...flow({ windowPercent: 60 }) }],
  [
    'underlay',
    { ...underlay(95e6), ...flow({ windowPercent: 60 }), values: { ...values, retrans: 9 } },
  ],
  ['network', { baseline: undefined }],
  [undefined, { baseline: undefined, ...flow({}, { dataProcess: threadOf(70) }) }],
]);

const dropping = { values: { ...values, retrans: 20 }, tcp };

check('the path is blamed only for drops that it can have caused', [
  ['overlay-drops', dropping],
  ['overlay-drops', { ...dropping, ...underlay(1e9, { retrans: 35 }) }],
  [undefined, { ...dropping, ...underlay(1e9, { retrans: 15, loss: 5 }) }],
  [
    undefined,
    { ...dropping, ...underlay(1e9, { tcp4: 200e6 }), values: { ...scaling, retrans: 20 } },
  ],
  [undefined, { ...dropping, values: { ...values, retrans: 1 } }],
  [undefined, { ...dropping, ...flow({}, {}, { drops: 50 }) }],
  [undefined, { ...dropping, ...flow({}, { dataProcess: threadOf(30, 65) }) }],
  [undefined, { ...dropping, ...flow({}, {}, { softirqPercent: 95 }) }],
  ['detour', { ...dropping, ...given({ sender: RELAYED }) }],
  [undefined, { ...given({ sender: RELAYED }), ...underlay(150e6) }],
]);

check('a limit of each stream is loss or a buffer', [
  ['loss', { values: { ...scaling, loss: 2, retrans: 1 } }],
  [undefined, { values: { ...scaling, loss: 0, retrans: 5 }, ...underlay(95e6) }],
  ['tcp-buffers', { values: { ...scaling, p50: 80 }, tcp }],
  [undefined, { values: { ...scaling, p50: 80 }, tcp, ...flow({}, {}, LATE) }],
  [undefined, { values: { ...scaling, p50: 0.1 }, tcp }],
]);

t.test('--bandwidth is the limit if either path reaches it', async (t) => {
  t.equal(likelyLimit({ values }, 92e6), 'bandwidth');
  t.equal(likelyLimit({ values }, 200e6), undefined);
  const pair = { values: { tcp1: 18e6, tcp4: 19e6 }, ...flow(), ...underlay(21e6) };
  t.equal(likelyLimit(pair, 20e6), 'bandwidth');
  t.equal(likelyLimit(pair, 100e6), 'underlay');
});
