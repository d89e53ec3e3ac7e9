import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import t from 'tap';
import { openUdpInNetns, StaleDnat } from '../../../src/dataplane/io/index.ts';
import { inside, linkByVeth, makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const skip = skipUnless('root', 'nft');

const FAMILIES = [
  { nft: 'ip', at: (n: number) => `10.0.0.${n}`, prefix: '/24', flags: [] },
  { nft: 'ip6', at: (n: number) => `fd00::${n}`, prefix: '/64', flags: ['nodad'] },
];
/** The last numbers of addresses. `ROUTED` is no address of the host. */
const [HOST, SECOND, CLIENT, ROUTED] = [1, 2, 3, 4];
const OLD_TARGET = 9000;

for (const { nft, at, prefix, flags } of FAMILIES)
  t.test(
    `${nft}: only the senders to an opened port leave their old target`,
    { skip },
    async (t) => {
      const [host, client] = [makeNetns(t), makeNetns(t)];
      linkByVeth(host.name, 'eth0', client.name, 'eth0');
      for (const [netns, n] of [
        [host, HOST],
        [host, SECOND],
        [client, CLIENT],
      ] as const) {
        netns.ip('address', 'add', at(n) + prefix, 'dev', 'eth0', ...flags);
        for (const link of ['lo', 'eth0']) netns.ip('link', 'set', link, 'up');
      }
      client.ip('route', 'add', at(ROUTED), 'via', at(HOST));
      const target = nft === 'ip' ? at(HOST) : `[${at(HOST)}]`;
      inside(
        host.name,
        'nft',
        `table ${nft} old {
        chain ports { type nat hook prerouting priority -100; udp dport 5000-5002 dnat to ${target}:${OLD_TARGET}; }
        chain others { type nat hook postrouting priority 100; tcp dport 1 masquerade; }
      }`,
      );
      const open = async (netns: string, address: string, port: number): Promise<Socket> => {
        const socket = createSocket(nft === 'ip' ? 'udp4' : 'udp6');
        await new Promise<void>((resolve) =>
          socket.bind({ fd: openUdpInNetns(netns, address, port) }, resolve),
        );
        t.teardown(() => void socket.close());
        return socket;
      };
      for (const [n, port] of [
        [HOST, OLD_TARGET],
        ...[HOST, SECOND].flatMap((one) => [5000, 5001, 5002].map((each) => [one, each] as const)),
      ] as const) {
        const server = await open(host.path, at(n), port);
        const answer = port === OLD_TARGET ? 'old' : 'new';
        server.on('message', (_, from) => server.send(answer, from.port, from.address));
      }
      const flows = await Promise.all(
        (
          [
            [HOST, 5000, 'new'],
            [SECOND, 5000, 'new'],
            [ROUTED, 5000, 'old'],
            [HOST, 5001, 'old'],
            [SECOND, 5001, 'new'],
            [HOST, 5002, 'old'],
          ] as const
        ).map(async ([n, port, after]) => ({
          n,
          port,
          after,
          socket: await open(client.path, at(CLIENT), 0),
        })),
      );
      const ask = () =>
        Promise.all(
          flows.map(async ({ n, port, socket }) => {
            socket.send('?', port, at(n));
            return String(
              (await once(socket, 'message', { signal: AbortSignal.timeout(20_000) }))[0],
            );
          }),
        );

      await ask();
      inside(host.name, 'nft', `flush chain ${nft} old ports`);
      t.same(
        await ask(),
        flows.map(() => 'old'),
        'the entries outlive their rule',
      );
      const stale = new StaleDnat((error) => t.error(error), host.path);
      await Promise.all([stale.clear(5000, ['::']), stale.clear(5001, [at(SECOND)])]);
      t.same(
        await ask(),
        flows.map(({ after }) => after),
      );
    },
  );
