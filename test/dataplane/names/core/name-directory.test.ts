import assert from 'node:assert/strict';
import t from 'tap';
import { setOrDelete } from '../../../../src/base/collections.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { NameDirectory, NameView } from '../../../../src/dataplane/names/core/name-directory.ts';
import {
  NameIndex,
  type Names,
  serviceOfSlot,
} from '../../../../src/dataplane/names/core/name-table.ts';
import {
  type NamedEndpoint,
  type NamedService,
  serviceNames,
} from '../../../../src/dataplane/names/core/service-names.ts';

/** Names that collide with each other's derived names. */
const NAMES = ['web', 'WEB', 'db', 'web.1', 'tasks.web', 'db.a', 'tasks', '1'];
const PREFIXES = ['', '', 'tasks.', '1.', '_80._tcp.', '_80._tcp.tasks.', 'tasks.2.'];
const SUFFIXES = ['', '', '.', '.1', '.a', '.2.b.c', '.b.c', '.9', '.e1'];

function answersOf(names: Names, name: string) {
  const hit = names.lookup(name);
  const srv = names.lookupSrv(name)?.map(({ target, port }) => `${target}:${port}`);
  return {
    name,
    addresses: hit && [...hit.v4].sort(),
    srv: srv?.sort(),
    isService: names.isServiceName(name),
    isSlot: names.isServiceName(serviceOfSlot(name)),
  };
}

function networkOf(name: string, subnet: number, prng: Prng) {
  const pick = <const Item>(...items: Item[]) => items[prng.nextBelow(items.length)] as Item;
  const mostly = <Item>(item: Item) => (prng.chance(0.8) ? item : undefined);
  const directory = new NameDirectory(name, 7);
  const [services, endpoints] = [new Map<string, NamedService>(), new Map<string, NamedEndpoint>()];
  const change = () => {
    const [s, e] = [prng.nextBelow(3), prng.nextBelow(8)];
    const common = { id: `s${s}`, name: pick(...NAMES), aliases: [pick(...NAMES)] };
    if (prng.chance(0.3)) {
      const vips = mostly([`10.0.${subnet}.${8 + s}`]) ?? [];
      const service = mostly({
        ...common,
        stack: pick('x', 'y', undefined),
        vips,
        ports: [{ protocol: 'tcp', port: 80 }],
        ceiling: 0.5,
      });
      setOrDelete(services, common.id, service);
      directory.setService(common.id, service);
      return;
    }
    const endpoint = mostly({
      ...common,
      name: `${common.name}.e${e}`,
      addresses: [`10.0.${subnet}.${e}`],
      state: pick('starting', 'ready', 'ready', 'draining'),
      isFailing: prng.chance(0.3),
      service: mostly({ ...common, slot: pick(0, 1, 2) }),
    });
    setOrDelete(endpoints, `e${e}`, endpoint);
    directory.setEndpoint(`e${e}`, endpoint);
  };
  const query = () => pick(...PREFIXES) + pick(...NAMES) + pick(...SUFFIXES);
  return {
    directory,
    services,
    change,
    query,
    all: () => serviceNames(name, [...services.values()], [...endpoints.values()], 7),
  };
}

t.test('answers as an index of all names does, after any changes', async (t) => {
  const prng = new Prng(1);
  const [a, b] = [networkOf('a', 1, prng), networkOf('b.c', 2, prng)];
  const view = new NameView([a.directory, b.directory], 's0');
  let hits = 0;
  for (let step = 0; step < 250; step++) {
    (prng.chance(0.5) ? a : b).change();
    const whole = new NameIndex(
      [a.all(), b.all()],
      a.services.get('s0')?.stack ?? b.services.get('s0')?.stack,
    );
    for (const name of ['web', ...Array.from({ length: 12 }, a.query)]) {
      assert.deepEqual(answersOf(view, name), answersOf(whole, name));
      if (view.lookup(name) !== undefined) hits += 1;
    }
    const pointer = `${step % 12}.1.0.10.in-addr.arpa`;
    assert.equal(view.lookupPointer(pointer), whole.lookupPointer(pointer));
  }
  t.ok(hits > 300, `${hits} of the names existed`);
});

t.test('prefers the services of the caller’s own stack', async (t) => {
  const members: Record<string, readonly (readonly [string, number])[]> = {
    shared: [
      ['a_db', 1],
      ['b_db', 2],
      ['b_cache', 3],
      ['c_web', 4],
    ],
    private: [['c_db', 5]],
  };
  const directoryOf = (network: string) => {
    const all = members[network] ?? [];
    const services = all.map(([name, n]) => ({
      id: name,
      name,
      stack: name[0],
      aliases: [name.slice(2)],
      vips: [`10.0.0.${n}`],
      ports: [{ protocol: 'tcp', port: n }],
      ceiling: 0,
    }));
    const tasks = all.map(([name, n]) => ({
      name: `${name}.1.x`,
      aliases: [name.slice(2)],
      addresses: [`10.0.1.${n}`],
      state: 'ready' as const,
      service: { id: name, name, slot: 1 },
    }));
    const directory = new NameDirectory(network, 0);
    for (const service of services) directory.setService(service.id, service);
    for (const task of tasks) directory.setEndpoint(task.name, task);
    return directory;
  };
  const indexOf = (networks: readonly string[], caller?: string) =>
    new NameView(networks.map(directoryOf), caller);
  for (const [caller, networks, name, addresses] of [
    ['a_db', ['shared'], 'db', ['10.0.0.1']],
    ['b_cache', ['shared'], 'DB.shared', ['10.0.0.2']],
    ['b_cache', ['shared'], 'tasks.db', ['10.0.1.2']],
    ['a_db', ['shared'], 'b_db', ['10.0.0.2']],
    ['a_db', ['shared'], 'cache', ['10.0.0.3']],
    ['c_web', ['shared', 'private'], 'db', ['10.0.0.5']],
    ['c_web', ['shared', 'private'], 'db.shared', ['10.0.0.1', '10.0.0.2']],
    [undefined, ['shared'], 'db', ['10.0.0.1', '10.0.0.2']],
  ] as const)
    t.strictSame(indexOf(networks, caller).lookup(name)?.v4, addresses, `${caller} asks ${name}`);
  t.strictSame(indexOf(['shared'], 'a_db').lookupSrv('db'), [
    { target: 'a_db.1.x.shared', port: 1 },
  ]);
});
