import { deepStrictEqual as same } from 'node:assert';
import t from 'tap';
import { Prng } from '../../../../src/base/prng.ts';
import { encode } from '../../../../src/dataplane/kernel/wire/layout.ts';
import { Balancer } from '../../../../src/dataplane/services/balance/balancer.ts';
import { DEFAULT_BALANCE } from '../../../../src/dataplane/services/balance/config.ts';
import { KernelVips } from '../../../../src/dataplane/services/kernel/core/kernel-vips.ts';
import { ServiceTables } from '../../../../src/dataplane/services/kernel/core/service-tables.ts';
import type { FlowService } from '../../../../src/dataplane/services/offload.ts';
import { fuzzRuns } from '../../../support/fuzz.ts';
import { memoryMaps } from '../../../support/memory-maps.ts';

function open(isIncremental: boolean) {
  const maps = memoryMaps();
  const tables = new ServiceTables(maps);
  let removed: number[] = [];
  const vips = new KernelVips(1, {
    set: (service, changed) => {
      removed = tables.set(service, 0, isIncremental ? changed : undefined);
    },
    remove() {},
  });
  const columns = (name: keyof typeof maps) =>
    [0, 1].map((i) =>
      Array.from(maps[name].entries(), (entry) => entry[i]!.toString('hex')).sort(),
    );
  return (update: object) => {
    vips.apply({ vipsSet: [], vipsRemoved: [], backendsChanged: [], ...update }, 0);
    return [removed.sort(), columns('services'), columns('backends'), columns('backend_slots')];
  };
}

t.test('changes of single backends give the same maps as setting all', async (t) => {
  const id = { vni: 1, serviceId: 'web' };
  let removals = 0;
  for (let seed = 0; seed < fuzzRuns(60); seed++) {
    const prng = new Prng(seed);
    const [incremental, whole] = [open(true), open(false)];
    const balance = { ...DEFAULT_BALANCE, preferLocal: seed % 5 === 0 };
    for (const apply of [incremental, whole])
      apply({ vipsSet: [{ ...id, addresses: [[0, 0, 0, 99]], balance, backends: [] }] });
    for (let step = 0; step < 50; step++) {
      const keys = prng.shuffle([...'abcdef']).slice(0, 1 + prng.nextBelow(3));
      const removed = keys.splice(0, prng.nextBelow(2));
      const set = keys.map((key) => ({
        key,
        state: prng.chance(0.7) ? 'ready' : 'draining',
        weight: 1,
        isLocal: key === 'a',
        isFailing: prng.chance(0.05),
        words4: [0, 0, 0, 1 + prng.nextBelow(25)],
      }));
      const update = { backendsChanged: [{ ...id, removed, set }] };
      const wanted = whole(update);
      same(incremental(update), wanted, `seed ${seed}, step ${step}`);
      removals += wanted[0]!.length;
    }
  }
  t.ok(removals > 100);
});

t.test(
  'deletes the services of an earlier agent as soon as they are known to be gone',
  async (t) => {
    /** With one ready and one draining backend. */
    const serviceOf = (vni: number, number: number): FlowService => {
      const balancer = new Balancer(DEFAULT_BALANCE, 1, 1);
      const states = ['ready', 'draining'] as const;
      balancer.replace(
        states.map((state) => ({ key: state, state, weight: 1, isLocal: false })),
        0,
      );
      const backends = new Map(
        states.map((key, i) => [
          key,
          { number: 1 + i, words4: [0, 0, 0, 1 + i], words6: undefined },
        ]),
      );
      return {
        vni,
        number,
        addresses: [[0, 0, 0, number]],
        balancer,
        backends,
        counters: { failed() {} },
      };
    };
    const services = [
      serviceOf(0, 1),
      serviceOf(0, 2),
      serviceOf(7, 3),
      serviceOf(7, 4),
      serviceOf(8, 5),
    ];
    const maps = memoryMaps();
    const earlier = new ServiceTables(maps);
    for (const service of services) earlier.set(service, 0);
    const tables = new ServiceTables(maps);
    const expectLeft = (numbers: readonly number[], why: string) => {
      const wanted = memoryMaps();
      for (const service of services)
        if (numbers.includes(service.number)) new ServiceTables(wanted).set(service, 0);
      const dump = (all: typeof maps) =>
        Object.values(all).map((map) =>
          Array.from(map.entries(), (entry) => Buffer.concat(entry).toString('hex')).sort(),
        );
      t.strictSame(dump(maps), dump(wanted), why);
    };
    tables.settleNetworks(new Set([0]), [{ vni: 0, number: 2 }]);
    expectLeft([2, 3, 4, 5], 'a port that is no longer published');
    const withoutTasks = {
      ...serviceOf(7, 4),
      balancer: new Balancer(DEFAULT_BALANCE, 1, 1),
      backends: new Map(),
    };
    tables.set(withoutTasks, 0);
    tables.settleNetworks(new Set([7]));
    expectLeft([2, 4, 5], 'a VIP that its network no longer has; tasks may still be unknown');
    tables.remove(withoutTasks);
    expectLeft([2, 5], 'a service that is removed before its tasks were known');
    tables.settle();
    expectLeft([], 'all others once the tables are complete');
  },
);

t.test('deletes the adopted backends whose address has a new holder', async (t) => {
  const maps = memoryMaps();
  const id = { vni: 1, number: 7 };
  const words6 = (n: number) => [0xfd00_0000 | 0, 0, 0, n];
  for (const item of [1, 2, 3])
    maps.backends.set(
      encode('service_item', { ...id, item }),
      encode('backend', { address4: [0, 0, 0xffff, item], address6: words6(item) }),
    );
  const tables = new ServiceTables(maps);
  tables.settleBackends([[0, 0, 0xffff, 1], words6(3)]);
  t.strictSame(
    [1, 2, 3].map((number) => tables.hasBackend(id, number)),
    [false, true, false],
  );
});
