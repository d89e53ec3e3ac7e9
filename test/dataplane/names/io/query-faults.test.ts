import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect } from 'node:net';
import t from 'tap';
import { judgeQuery } from '../../../../src/dataplane/names/core/name-faults.ts';
import { NameIndex } from '../../../../src/dataplane/names/index.ts';
import { HELD_MAX, QueryFaults } from '../../../../src/dataplane/names/io/query-faults.ts';
import { frameMessage } from '../../../../src/dataplane/names/io/stream-messages.ts';
import type { DnsEffect, DnsFault } from '../../../../src/model/fault-subscription.ts';
import { freePort } from '../../../support/free-port.ts';
import { decode, encode } from '../core/packets.ts';
import { openSearchingResolver } from './search-fixture.ts';

const SERVFAIL = { kind: 'dns-error', rcode: 'SERVFAIL' } as const;
const NXDOMAIN = { kind: 'dns-error', rcode: 'NXDOMAIN' } as const;
const TIMEOUT = { kind: 'dns-timeout' } as const;
const delayOf = (ms: number) => ({ kind: 'dns-delay', ms }) as const;
const faultsOf = (effects: readonly DnsEffect[], names?: string[]): DnsFault[] =>
  effects.map((effect, i) => ({ id: `${i}`, effect, names }));

const srv = { targets: [], ports: [] };
const CONTEXT = {
  names: new NameIndex([
    {
      network: 'mesh',
      entries: [
        { name: 'db', aliases: [], addresses: ['10.0.0.2'], srv },
        { name: 'db.2', aliases: [], addresses: ['10.0.0.3'] },
        { name: 'db2', aliases: [], addresses: ['10.0.0.4'], srv },
      ],
    },
  ]),
  searchDomains: ['Corp.test.'],
};

t.test('a pattern covers the spellings of a name, and no other name', async (t) => {
  const cases: [pattern: string, covered: string, spared: string][] = [
    [
      'db',
      'DB. tasks.db db.mesh tasks.db.mesh db.2 _pg._tcp.db db.corp.test tasks.db.corp.test',
      'db2 db.example.com mydb x.db tasks.db2',
    ],
    ['tasks.db', 'tasks.db', 'db'],
    ['example.com', 'Example.COM example.com.corp.test', 'www.example.com tasks.example.com com'],
    ['*.example.com', 'a.example.com a.b.example.com.', 'example.com badexample.com'],
    ['*.corp.test', 'db.corp.test', 'db'],
  ];
  for (const [pattern, covered, spared] of cases) {
    const faults = faultsOf([TIMEOUT], [pattern]);
    const names = `${covered} ${spared}`.split(' ');
    t.equal(names.filter((name) => judgeQuery(faults, name, CONTEXT)).join(' '), covered, pattern);
  }
});

t.test('faults combine, and a hidden one does not count', async (t) => {
  const judge = (...effects: DnsEffect[]) => judgeQuery(faultsOf(effects), 'db', CONTEXT);
  t.strictSame(judge(delayOf(1), NXDOMAIN, SERVFAIL, delayOf(2)), {
    faultIds: ['0', '1', '3'],
    isDropped: false,
    delayMs: 3,
    rcode: 'NXDOMAIN',
  });
  t.has(judge(delayOf(1), SERVFAIL, TIMEOUT), { faultIds: ['2'], isDropped: true });
});

t.test('delayed queries are bounded, and each is finished once', async (t) => {
  const query = encode('db', 'A');
  for (const [message, heldMax] of [
    [query, HELD_MAX.queries],
    [Buffer.concat([query], HELD_MAX.bytes / 32), 32],
  ] as const) {
    const faults = new QueryFaults(() => CONTEXT);
    faults.active = { faults: faultsOf([delayOf(10_000)]), count: () => {} };
    let dropped = 0;
    for (let i = 0; i < heldMax + 5; i++)
      faults.apply(
        message,
        () => t.fail(),
        () => dropped++,
      );
    t.equal(dropped, 5);
    faults.close();
    t.equal(dropped, heldMax + 5);
  }
});

t.test('a resolver applies faults to local and forwarded names, on UDP and TCP', async (t) => {
  const port = await freePort();
  const { asked, server } = await openSearchingResolver(t, '127.0.0.1', port);
  const udp = createSocket('udp4');
  const tcp = connect(port, '127.0.0.1');
  t.teardown(() => {
    udp.close();
    tcp.destroy();
  });
  let count = 0;
  const inject = (effect: DnsEffect, names?: string[]) => {
    count = 0;
    server.setFaults({ faults: faultsOf([effect], names), count: () => count++ });
  };
  const transports = {
    udp: {
      send: (query: Buffer) => udp.send(query, port, '127.0.0.1'),
      receive: async () => decode((await once(udp, 'message'))[0]),
    },
    tcp: {
      send: (query: Buffer) => tcp.write(frameMessage(query)),
      receive: async () => decode((await once(tcp, 'data'))[0].subarray(2)),
    },
  };
  for (const [transport, { send, receive }] of Object.entries(transports)) {
    const ask = (name: string, id = 1) => {
      send(encode(name, 'A', { id }));
      return receive();
    };
    for (const effect of [SERVFAIL, NXDOMAIN]) {
      inject(effect);
      for (const name of ['web', 'nas.a.test'])
        t.has(await ask(name), { rcode: effect.rcode }, `${transport} ${name}`);
      t.equal(count, 2);
    }
    for (const effect of [TIMEOUT, delayOf(3_600_000)]) {
      inject(effect, ['*.a.test']);
      send(encode('nas.a.test', 'A', { id: 7 }));
      t.has(await ask('web', 8), { id: 8, answers: ['10.0.0.2'] }, 'a later query overtakes it');
      t.equal(count, 1);
    }
    inject(delayOf(1));
    t.same([(await ask('web')).answers, count], [['10.0.0.2'], 1], 'a delay keeps the answer');
  }
  t.same(asked, [], 'no failed query was forwarded');

  const { send, receive } = transports.udp;
  const search = async () => {
    send(encode('nas', 'A'));
    return [(await receive()).answers, count];
  };
  inject(NXDOMAIN, ['nas.a.test']);
  t.same(await search(), [['nas.b.test', '192.0.2.3'], 1], "the resolver's own search is affected");
  inject(delayOf(1));
  t.same(await search(), [['nas.a.test', '192.0.2.2'], 1], 'a search is delayed once');
  count = 0;
  server.setFaults(undefined);
  t.same(await search(), [['nas.a.test', '192.0.2.2'], 0]);
});
