import t from 'tap';
import { sharedIndexes } from '../../../src/agent/network/name-servers.js';
import { serviceNames } from '../../../src/dataplane/names/index.js';

t.test('derives names once per network, and resolves them only there', async (t) => {
  const derived: string[] = [];
  const indexOf = sharedIndexes((id) => {
    derived.push(id);
    const name = `on-${id}`;
    return { network: id, entries: [{ name, aliases: [], addresses: ['10.0.0.2'] }] };
  });
  const knows = (ids: readonly string[]) =>
    ['on-a', 'on-b'].filter((name) => indexOf(ids).lookup(name) !== undefined);
  t.strictSame(knows(['a']), ['on-a']);
  t.strictSame(knows(['b']), ['on-b']);
  t.strictSame(knows(['a', 'b']), ['on-a', 'on-b']);
  t.equal(indexOf(['a', 'b']), indexOf(['a', 'b']));
  t.strictSame(derived, ['a', 'b']);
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
  const indexOf = sharedIndexes((network) => {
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
    return serviceNames(network, services, tasks, 0);
  });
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
