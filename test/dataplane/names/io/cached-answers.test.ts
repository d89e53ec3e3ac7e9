import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import dnsPacket from 'dns-packet';
import t, { type Test } from 'tap';
import { silentLogger } from '../../../../src/base/logger.ts';
import { openTcpListenerInNetns, openUdpInNetns } from '../../../../src/dataplane/io/index.ts';
import { AnswerCache, NameIndex, NameServer } from '../../../../src/dataplane/names/index.ts';
import type { NameServerConfig } from '../../../../src/dataplane/names/io/name-server.ts';
import { freePort } from '../../../support/free-port.ts';
import { decode, encode } from '../core/packets.ts';

const NAME = 'www.example.test';

/** The clock stands still, so that nothing expires on a slow machine. Each upstream response has a new address. */
async function openFixture(t: Test) {
  t.intercept(performance, 'now', { value: () => 0 });
  let asked = 0;
  const openUpstream = async () => {
    const socket = createSocket('udp4', (message, client) => {
      const { id, questions = [] } = dnsPacket.decode(message);
      const answers = [
        { name: questions[0]!.name, type: 'A' as const, ttl: 300, data: `192.0.2.${++asked}` },
      ];
      const response = dnsPacket.encode({ type: 'response', id, questions, answers });
      socket.send(response, client.port, client.address);
    });
    await once(socket.bind(0, '127.0.0.1'), 'listening');
    t.teardown(() => void socket.close());
    return [`127.0.0.1#${socket.address().port}`];
  };
  const [upstreams, others] = [await openUpstream(), await openUpstream()];
  const cache = new AnswerCache();
  const open = async (config: Partial<NameServerConfig> = {}) => {
    const port = await freePort();
    const server = await NameServer.open({
      udpFd: openUdpInNetns(undefined, '127.0.0.1', port),
      tcpFd: openTcpListenerInNetns(undefined, '127.0.0.1', port),
      names: new NameIndex([]),
      upstreams,
      cache,
      seed: 1,
      log: silentLogger,
      ...config,
    });
    const client = createSocket('udp4');
    t.teardown(() => {
      client.close();
      return server.close();
    });
    const ask = async (name = NAME) => {
      client.send(encode(name, 'A'), port, '127.0.0.1');
      const { answers, rcode } = decode((await once(client, 'message'))[0]);
      return answers[0] ?? rcode;
    };
    const isCaching = async (name = NAME) => new Set([await ask(name), await ask(name)]).size === 1;
    return { server, ask, isCaching };
  };
  return { open, upstreams, others };
}

t.test('a cached response stays with its namespace and its servers', async (t) => {
  const { open, others } = await openFixture(t);
  const [{ server, ask }, neighbour] = [await open(), await open()];
  t.same([await ask(), await ask()], ['192.0.2.1', '192.0.2.1']);
  t.equal(await neighbour.ask(), '192.0.2.2');

  const effect = { kind: 'dns-error', rcode: 'NXDOMAIN' } as const;
  server.setFaults({ faults: [{ id: 'f', effect }], count: () => {} });
  t.equal(await ask(), 'NXDOMAIN', 'a fault applies to a cached name');
  server.setFaults(undefined);
  t.equal(await ask(), '192.0.2.1', 'and is not cached itself');

  const entries = [{ name: NAME, aliases: [], addresses: ['10.0.0.2'] }];
  server.setNames(new NameIndex([{ network: 'mesh', entries }]));
  t.equal(await ask(), '10.0.0.2', 'a new alias takes precedence');
  server.setNames(new NameIndex([]));
  server.setUpstreams(others);
  t.equal(await ask(), '192.0.2.3');
  server.setUpstreams([]);
  t.equal(await ask(), 'SERVFAIL', 'a namespace that loses its servers gets no cached name');
});

t.test("only the responses of the host's servers are cached", async (t) => {
  const { open, upstreams, others } = await openFixture(t);
  let groups = [{ servers: upstreams }];
  const { isCaching } = await open({ groupsOf: () => groups });
  t.same([await isCaching(), await isCaching('nas')], [true, false]);
  groups = [...groups, { servers: others }];
  t.equal(await isCaching(), false, 'a second way out');

  const sockets = { udp: async () => createSocket('udp4'), tcp: () => t.fail() as never };
  const cases: Record<string, Partial<NameServerConfig>> = {
    '--dns': { requested: { servers: others, sockets } },
    'a backup uplink': { groupsOf: () => [{ servers: others, isDoubtful: true }] },
    "the host's own resolver": { loopGuard: { chooseUpstreams: async (all) => all } },
  };
  for (const [what, config] of Object.entries(cases))
    t.equal(await (await open(config)).isCaching(), false, what);
});
