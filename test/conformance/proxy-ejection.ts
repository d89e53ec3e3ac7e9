import type { Test } from 'tap';
import { CONSTANTS, encode } from '../../src/dataplane/kernel/wire/layout.ts';
import { FlowAccounting } from '../../src/dataplane/services/kernel/core/flow-accounting.ts';
import {
  type ServiceRow,
  ServiceTables,
} from '../../src/dataplane/services/kernel/core/service-tables.ts';
import type { FlowOffload } from '../../src/dataplane/services/offload.ts';
import { addPortStats } from '../../src/dataplane/services/ports/port-totals.ts';
import { PROTOCOL_TCP } from '../../src/dataplane/wire/ipv4.ts';
import { freePort } from '../support/free-port.ts';
import {
  backend,
  client,
  endpoint,
  inputs,
  type OpenDriver,
  openIngress,
  readAll,
} from '../support/ingress-lab.ts';
import { memoryMaps } from '../support/memory-maps.ts';
import { until } from '../support/until.ts';

const [GOOD, BAD] = ['127.0.0.2', '127.0.0.3'] as const;
const FAILURES = 5;

/** A port with two tasks. Its kernel path has the real tables and accounting, with maps in memory. */
async function publish(t: Test, driver: OpenDriver, listening: readonly string[]) {
  const [published, target] = [await freePort(), await freePort()];
  for (const name of listening) await backend(t, name, target, (socket) => socket.end(name));
  const tables = new ServiceTables(memoryMaps());
  const accounting = new FlowAccounting(tables, 0);
  const offload: Partial<FlowOffload> = {
    set: (service, changed) => tables.set(service, performance.now(), changed),
    flows: () => [],
    deliverEvents: () => accounting.tick(performance.now(), false),
    findObstacle: () => undefined,
    retainPorts() {},
  };
  const { inner: ingress, update } = openIngress(t, driver);
  ingress.setOffload(offload as FlowOffload);
  const tasks = [endpoint(GOOD), endpoint(BAD)];
  update({ ...inputs('tcp', published, target, tasks), ingressSubnets: ['10.0.0.0/24'] });
  await ingress.opened();
  const id = { vni: 0, number: (PROTOCOL_TCP << 16) | published };
  const row = tables.get(id) as ServiceRow;
  return {
    ingress,
    accounting,
    /** Reports events of a flow to a task, as the programs do. */
    report(flow: number, task: string, ...kinds: number[]) {
      for (const kind of kinds) {
        const event = encode('event', {
          ...id,
          id: flow,
          kind,
          backend: row.numbers.get(task) as number,
          protocol: PROTOCOL_TCP,
          time: Math.round(performance.now() * 1e6),
        });
        accounting.handle(new Uint32Array(Uint8Array.from(event).buffer), 0);
      }
      offload.deliverEvents?.();
    },
    slots: () => row.slots.map((number) => row.backends.get(number)?.key).sort(),
    async ask(count: number) {
      const answers = new Set<string>();
      for (let i = 0; i < count; i++) {
        const socket = await client(t, published);
        answers.add(await readAll(socket));
        socket.end();
      }
      // `ingress.stats` would empty the queue of preselected backends.
      await until(() => ingress.flows(undefined, 0).total === ingress.ports.stats().kernelFlows);
      return [...answers].sort();
    },
    /** Adds up the counters as the agent does. */
    totals: () => addPortStats(ingress.ports.stats().ports, ingress.stats().ports)[0],
  };
}

/** Tests for every driver that the proxy and the kernel path share the balancer of a port. */
export function ejectionConformance(t: Test, driver: OpenDriver): void {
  const { EVENT_OPENED, EVENT_ACCEPTED, EVENT_ABORTED } = CONSTANTS;

  t.test('a task that the kernel path has ejected gets no client of the proxy', async (t) => {
    const { report, slots, ask, totals } = await publish(t, driver, [GOOD, BAD]);
    t.strictSame(await ask(4), [GOOD, BAD], 'a driver that preselects now has both in its queue');
    for (let flow = 1; flow <= FAILURES; flow++) report(flow, BAD, EVENT_OPENED, EVENT_ABORTED);
    t.strictSame(slots(), [GOOD]);
    await Promise.resolve();
    t.strictSame(await ask(6), [GOOD]);
    t.match(totals(), { accepted: 10, connectFailures: FAILURES, ejections: 1 });
  });

  t.test('a task that the proxy has ejected leaves the slots of the kernel path', async (t) => {
    const { slots, ask, totals } = await publish(t, driver, [GOOD]);
    t.strictSame(slots(), [GOOD, BAD]);
    t.strictSame(await ask(3 * FAILURES), [GOOD]);
    t.strictSame(slots(), [GOOD]);
    t.match(totals(), { connectFailures: FAILURES, ejections: 1, backends: { ejected: 1 } });
  });

  t.test(
    'a flow is counted once, also after the kernel path has passed to a successor',
    async (t) => {
      const { ingress, accounting, report, ask, totals } = await publish(t, driver, [GOOD, BAD]);
      report(1, GOOD, EVENT_OPENED, EVENT_ACCEPTED);
      await ask(1);
      t.match(ingress.stats().ports, [{ accepted: 1, connects: 1, active: 0 }], 'the proxy');
      t.match(ingress.ports.stats(), { kernelFlows: 1, ports: [{ accepted: 1, active: 1 }] });
      t.match(totals(), { accepted: 2, connects: 2, active: 1 });
      const tasks = totals()?.tasks ?? [];
      t.equal(
        tasks.reduce((sum, { connects }) => sum + connects, 0),
        2,
      );
      t.equal(ingress.flowsTo(GOOD), 1);
      ingress.setOffload(undefined);
      accounting.endAll();
      t.match(ingress.stats().ports, [
        { accepted: 2, connects: 2, active: 0, ends: { closed: 1 } },
      ]);
      t.equal(ingress.flowsTo(GOOD), 0);
    },
  );
}
