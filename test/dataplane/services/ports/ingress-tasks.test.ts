import assert from 'node:assert/strict';
import t from 'tap';
import { setOrDelete } from '../../../../src/base/collections.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { BACKENDS_MAX } from '../../../../src/dataplane/services/balance/backend-set.ts';
import { IngressTasks } from '../../../../src/dataplane/services/ports/ingress-tasks.ts';
import { PortTable } from '../../../../src/dataplane/services/ports/port-table.ts';
import {
  derivePublishedPorts,
  type IngressEndpoint,
} from '../../../../src/dataplane/services/ports/published-ports.ts';

const ports = [80, 81].map((publishedPort) => ({ protocol: 'tcp', publishedPort, targetPort: 80 }));
const services = [{ id: 'web', name: 'web', labels: {}, ports }];

function coreWith(endpoints: readonly IngressEndpoint[]): PortTable {
  const core = new PortTable(1);
  core.apply(derivePublishedPorts({ services, endpoints, hostPorts: [] }).ports, 0);
  return core;
}

/** With the addresses of one turn of round robin. */
function backendsOf(core: PortTable) {
  return core.stats().map(({ backends, refusedBackends, tasks }, i) => {
    const chosen = Array.from({ length: backends.ready }, () => core.choose(i + 1, '', 0, [], 1e9));
    const addresses = chosen.map((upstream) =>
      typeof upstream === 'object' ? upstream.address : '',
    );
    return [backends, refusedBackends, tasks.map(({ taskId }) => taskId).sort(), addresses.sort()];
  });
}

for (const [count, steps] of [
  [8, 200],
  [BACKENDS_MAX + 10, 20],
] as const)
  t.test(`changes of ${count} tasks give the backends of a full derivation`, async (t) => {
    const prng = new Prng(count);
    const [core, tasks, all] = [
      coreWith([]),
      new IngressTasks(),
      new Map<string, IngressEndpoint>(),
    ];
    const set = (slot: number, serviceId: string | undefined) => {
      const state = prng.chance(0.7) ? ('ready' as const) : ('draining' as const);
      const fields = {
        taskId: `t${slot}`,
        slot,
        state,
        isLocal: false,
        addresses: [`10.0.0.${prng.nextBelow(250)}`],
      };
      const endpoint = serviceId === undefined ? undefined : { ...fields, serviceId };
      setOrDelete(all, fields.taskId, endpoint);
      tasks.set(fields.taskId, endpoint);
    };
    for (let slot = 0; slot < count; slot++) set(slot, 'web');
    for (let step = 0; step < steps; step++) {
      for (let i = 0; i < 4; i++)
        set(prng.nextBelow(Math.min(count, 24)), ['web', 'web', 'other'][prng.nextBelow(4)]);
      for (const change of tasks.takeChanges()) core.changeTasks(change, 0);
      assert.deepEqual(backendsOf(core), backendsOf(coreWith([...all.values()])));
    }
    t.strictSame(backendsOf(coreWith(tasks.all())), backendsOf(core));
  });
