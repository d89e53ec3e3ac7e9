import { deepStrictEqual as same } from 'node:assert';
import t from 'tap';
import { memoryMaps } from '../../../../bench/scale/memory-maps.js';
import { Prng } from '../../../../src/base/prng.js';
import { DEFAULT_BALANCE } from '../../../../src/dataplane/services/balance/config.js';
import { KernelVips } from '../../../../src/dataplane/services/kernel/core/kernel-vips.js';
import { ServiceTables } from '../../../../src/dataplane/services/kernel/core/service-tables.js';
import { fuzzRuns } from '../../../support/fuzz.js';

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
