import t from 'tap';
import { Prng } from '../../../../src/base/prng.ts';
import { NameDirectory, NameView } from '../../../../src/dataplane/names/core/name-directory.ts';
import { Resolver } from '../../../../src/dataplane/names/core/resolver.ts';
import type { NamedEndpoint } from '../../../../src/dataplane/names/core/service-names.ts';
import { type AnyRecordType, decode, encode } from './packets.ts';

/** `STACK_SERVICE.SLOT`, the last byte of the address, and what differs from a ready task. */
type Task = readonly [string, number, Partial<NamedEndpoint>?];

/** All services use `dnsrr`. Those named `minio` form one cluster per stack. */
function network(name: string, ...tasks: Task[]): NameDirectory {
  const directory = new NameDirectory(name, 0);
  for (const [task, byte, more] of tasks) {
    const [id = '', slot] = task.split('.');
    const [stack, ...aliases] = id.split('_');
    const ports = [{ protocol: 'tcp', port: 80 }];
    const cluster = id.includes('minio') && { memberKey: `${stack}` };
    directory.setService(id, {
      id,
      name: id,
      stack,
      aliases,
      vips: [],
      ports,
      ceiling: 0,
      ...cluster,
    });
    directory.setEndpoint(`${byte}`, {
      name: `${task}.t${byte}`,
      aliases,
      addresses: [`10.0.0.${byte}`],
      state: 'ready',
      service: { id, name: id, slot: Number(slot) },
      ...more,
    });
  }
  return directory;
}

function ask(
  networks: NameDirectory[],
  client: string,
  query: string,
  hasUpstreams = false,
): string {
  const [name = '', type = 'A'] = query.split(' ');
  const resolver = new Resolver(new Prng(1), hasUpstreams);
  resolver.setNames(new NameView(networks, client));
  const outcome = resolver.resolve(encode(name, type as AnyRecordType), 'udp');
  const show = (message: Buffer) =>
    decode(message).answers.sort().join().replaceAll('10.0.0.', '') || decode(message).rcode;
  if (outcome.kind === 'reply') return show(outcome.message);
  return outcome.kind === 'forward' && outcome.fallback
    ? `outside, or ${show(outcome.fallback)}`
    : outcome.kind;
}

t.test('resolves hostnames and short slot names', async (t) => {
  const first = network(
    'n',
    ['a_db.1', 1, { hostname: 'DB1' }],
    ['a_db.1', 2, { hostname: 'DB1', state: 'starting' }],
    ['a_db.2', 3, { hostname: 'db2', state: 'starting' }],
    ['a_web.1', 4, { hostname: 'db' }],
    ['b_db.2', 5, { hostname: 'db2' }],
    ['b_db.3', 6, { hostname: 'db3.Example.test', state: 'draining' }],
    ['b_db.4', 7],
  );
  const networks = [first, network('m', ['a_log.1', 8, { hostname: 'db1' }])];
  for (const [client, query, expected, withUpstreams = expected] of [
    ['a_db', 'db1', '1'],
    ['a_db', 'Db2', '3'],
    ['a_db', 'db2 AAAA', 'NOERROR'],
    ['a_log', 'db1', '8'],
    ['a_web', 'db1', '1', 'outside, or 1'],
    ['a_web', 'db1.m', '8', 'outside, or 8'],
    ['a_web', 'db2', '3', 'outside, or 3'],
    ['', 'db2', '5', 'outside, or 5'],
    ['b_db', 'db3.example.test', '6', 'outside, or 6'],
    ['b_db', 'db3.example.test MX', 'NOERROR', 'forward'],
    ['b_db', 'db3', 'NXDOMAIN', 'forward'],
    ['a_web', 'db', '1'],
    ['a_web', 'db.2', '3'],
    ['a_web', 'DB.2.n', '3'],
    ['b_db', 'db.2', '5'],
    ['', 'db.2', '3,5'],
    ['a_web', 'db.4', 'NXDOMAIN'],
    ['a_web', 'b_db.4', '7'],
    ['a_db', '3.0.0.10.in-addr.arpa PTR', 'a_db.2.t3.n'],
    ['a_db', 'a_db.2.t3.n', '3'],
  ] as [string, string, string, string?][])
    t.strictSame(
      [ask(networks, client, query), ask(networks, client, query, true)],
      [expected, withUpstreams],
      `${client} asks ${query}`,
    );
  first.setEndpoint('1', undefined);
  t.equal(ask(networks, 'a_db', 'db1'), '2', 'the successor takes over the hostname');
  t.equal(ask([first, network('m', ['db.2', 9])], 'a_web', 'db.2'), '9', 'a full slot name wins');
});

t.test('lists waiting tasks to cluster members only', async (t) => {
  const waiting = { state: 'starting', isWaiting: true } as const;
  const mesh = network(
    'n',
    ['a_db.1', 1],
    ['a_db.2', 2, waiting],
    ['a_db.3', 3, { state: 'starting' }],
    ['a_db.4', 4, { ...waiting, state: 'draining' }],
    ['a_web.1', 5],
    ['a_zoo1.1', 6, waiting],
    ['a_zoo2.1', 7, waiting],
  );
  for (const [client, query, expected] of [
    ['a_db', 'tasks.db', '1,2'],
    ['a_db', 'db', '1,2'],
    ['a_db', 'db SRV', '0 0 80 a_db.1.t1.n,0 0 80 a_db.2.t2.n'],
    ['a_web', 'tasks.db', '1'],
    ['a_web', 'db', '1'],
    ['a_zoo1', 'db', '1'],
    ['a_zoo1', 'zoo2', '7'],
    ['a_zoo1', 'tasks.zoo2', '7'],
    ['a_web', 'zoo2', 'NOERROR'],
    ['', 'tasks.zoo2', 'NOERROR'],
  ] as const)
    t.equal(ask([mesh], client, query), expected, `${client} asks ${query}`);
});

t.test('services of one cluster find each other before they are healthy', async (t) => {
  const starting = { state: 'starting' } as const;
  const mesh = network(
    'n',
    ['a_minio1.1', 1, starting],
    ['a_minio2.1', 2, starting],
    ['a_minio3.1', 3],
    ['a_minio3.1', 4, starting],
    ['a_web.1', 5, starting],
    ['b_minio1.1', 6, starting],
  );
  for (const [client, query, expected] of [
    ['a_minio1', 'minio1', '1'],
    ['a_minio1', 'minio2', '2'],
    ['a_minio3', 'tasks.minio2', '2'],
    ['a_minio1', 'minio3', '3'],
    ['a_web', 'minio2', 'NOERROR'],
    ['b_minio1', 'minio2', 'NOERROR'],
    ['b_minio1', 'minio1', 'NOERROR'],
  ] as const)
    t.equal(ask([mesh], client, query), expected, `${client} asks ${query}`);
});

t.test('on a shared network, another site is known only by its full names', async (t) => {
  const shared = new NameDirectory('n', 0);
  const add = (id: string, byte: number, aliases: string[], hostname?: string) => {
    const [stack = ''] = id.split('_');
    const site = stack !== 'hq' && { site: { key: 'site', value: stack.replace(/\d/, '') } };
    const ports = [{ protocol: 'tcp', port: 80 }];
    shared.setService(id, { id, name: id, stack, ...site, aliases, vips: [], ports, ceiling: 0 });
    if (byte === 0) return;
    const task = { name: `${id}.1.t`, addresses: [`10.0.0.${byte}`], state: 'ready' } as const;
    const service = { id, name: id, slot: 1 };
    shared.setEndpoint(id, {
      ...task,
      aliases: [...aliases, `old${byte}`],
      service,
      ...(hostname && { hostname }),
    });
  };
  add('hq_web', 1, ['web', 'ledger']);
  add('berlin_web', 2, []);
  add('paris_web', 3, []);
  add('paris_db', 4, ['store'], 'pg');
  add('berlin_db', 0, [], 'pg');
  add('berlin2_broker', 5, ['mqtt']);
  add('paris2_broker', 6, ['mqtt']);
  // An unknown name with a dot would be forwarded, and there is no upstream server.
  const [none, outside] = ['NXDOMAIN', 'SERVFAIL'];
  for (const [query, inBerlin, inParis, atCentre] of [
    ['web', '2', '3', '1'],
    ['tasks.web', '2', '3', '1'],
    ['web.1', '2', '3', '1'],
    ['web.n', '2', '3', '1'],
    ['ledger', '1', '1', '1'],
    ['db', 'NOERROR', '4', none],
    ['store', none, '4', '4'],
    ['tasks.store', outside, '4', '4'],
    ['store.1', outside, '4', '4'],
    ['old4', none, '4', '4'],
    ['pg', none, '4', '4'],
    ['mqtt', '5', '6', '5,6'],
    ['paris_db', '4', '4', '4'],
    ['tasks.paris_db', '4', '4', '4'],
  ] as const)
    t.strictSame(
      ['berlin_web', 'paris_web', 'hq_web'].map((client) => ask([shared], client, query)),
      [inBerlin, inParis, atCentre],
      query,
    );
  t.equal(ask([shared], 'berlin_web', '_80._tcp.store SRV'), outside);
});
