import t from 'tap';
import { DEFAULT_BALANCE } from '../../../src/dataplane/services/balance/config.ts';
import { KernelVips } from '../../../src/dataplane/services/kernel/core/kernel-vips.ts';
import { ServiceTables } from '../../../src/dataplane/services/kernel/core/service-tables.ts';
import { VipServices } from '../../../src/dataplane/services/vtep/core/vip-services.ts';
import { memoryMaps } from '../../support/memory-maps.ts';

const service = (serviceId: string, ...addresses: number[]) => ({
  vni: 1,
  serviceId,
  addresses: addresses.map((n): [number, number, number, number] => [0, 0, 0, n]),
  balance: DEFAULT_BALANCE,
  backends: [],
});

const BEFORE = [service('a', 1, 2), service('b', 3, 4)];

function frontendsAfter(...updates: (typeof BEFORE)[]) {
  const maps = memoryMaps();
  const tables = new ServiceTables(maps);
  const vips = new KernelVips(1, {
    set: (one) => void tables.set(one, 0),
    remove: (one) => void tables.remove(one),
  });
  for (const vipsSet of updates) vips.apply({ vipsSet, vipsRemoved: [], backendsChanged: [] }, 0);
  return Array.from(maps.frontends.entries(), (pair) => Buffer.concat(pair).toString('hex')).sort();
}

t.test('services can exchange either of their VIPs in one update', async (t) => {
  for (const after of [
    [service('a', 3, 2), service('b', 1, 4)],
    [service('a', 1, 4), service('b', 3, 2)],
  ]) {
    t.strictSame(frontendsAfter(BEFORE, after), frontendsAfter(after), 'kernel path');
    const services = new VipServices(1);
    for (const set of [...BEFORE, ...after]) services.set(set, 0, 0);
    for (const { serviceId, addresses } of after)
      for (const words of addresses)
        t.equal(services.at(services.find(0, Int32Array.from(words)))?.serviceId, serviceId);
  }
});
