import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { EventWakeups } from '../../../../src/dataplane/services/kernel/io/event-wakeups.ts';
import { skipWithoutBpf } from '../../../support/bpf.ts';
import { ACK, FlowRig, RST } from '../../../support/kernel-flows.ts';
import { until } from '../../../support/until.ts';

const skip = skipWithoutBpf();
const data = Buffer.from('request');

/** The interval timer fires only when the test calls `tick`, so any other delivery comes from the doorbell. */
function open(t: Test) {
  const rig = new FlowRig(t);
  rig.setBackends([2, 3]);
  const ticks: (() => void)[] = [];
  t.capture(globalThis, 'setInterval', (tick: () => void) => {
    ticks.push(tick);
    return setTimeout(() => {}, 0);
  });
  const wakeups = new EventWakeups(rig.programs.maps, () => {
    rig.deliverEvents();
    return false;
  });
  t.teardown(() => wakeups.close());
  return { rig, ticks, totals: rig.agent.vips.totals };
}

t.test('ordinary events wait for a timer, which only traffic starts', { skip }, async (t) => {
  const { rig, ticks, totals } = open(t);
  for (const count of [0, 1]) {
    await delay(30);
    t.equal(ticks.length, count);
    rig.connect(1000 + count);
    await until(() => ticks.length > count);
    t.equal(totals.vipFlows, count);
    ticks[count]?.();
    t.equal(totals.vipFlows, count + 1);
  }
});

t.test('each failure of a backend is delivered without the timer', { skip }, async (t) => {
  const { rig, totals } = open(t);
  for (const count of [1, 2]) {
    const { up, down } = rig.connect(1000 + count);
    up({ flags: ACK, sequence: 100, data });
    down({ flags: RST, sequence: 500 });
    await until(() => totals.vipFailures >= count);
    t.equal(totals.vipFailures, count);
  }
});

t.test('a burst of flows is delivered without the timer', { skip }, async (t) => {
  const { rig, totals } = open(t);
  for (let port = 1; port <= 512; port++) rig.connect(port);
  await until(() => totals.vipFlows > 0);
  t.equal(totals.vipFlows, 512);
});
