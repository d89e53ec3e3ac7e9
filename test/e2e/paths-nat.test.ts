import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { driver } from './support/lab.ts';
import {
  addEchoEndpoint,
  echo,
  startEchoSwarm,
  untilPath,
  untilServedBy,
} from './support/paths.ts';
import { Topology } from './support/topology.ts';

t.test(
  'workers with one address behind three NATs, each with another driver',
  { skip: skipUnless('lab', 'ping', 'nft', 'python3'), timeout: 240_000 },
  async (t) => {
    const lab = await Topology.build(t, {
      nodes: ['m'],
      sites: {
        ra: { nodes: ['a'], nat: 'port-restricted' },
        rb: { nodes: ['b'], nat: 'port-restricted', mtuBytes: 1400 },
        rc: { nodes: ['c'], nat: 'symmetric' },
      },
    });
    // In the range that the kernel path rewrites.
    await lab.nft(
      'rb',
      'insert rule ip nat postrouting oifname wan udp sport 4789 masquerade to :62000',
    );
    await startEchoSwarm(lab, { m: driver, a: driver, b: 'portable', c: 'native' });
    const { node: via } = await lab.status('m');
    await untilPath(lab, 'm', 'c', { state: 'direct', transport: 'udp', cause: 'nat' });
    await untilPath(lab, 'a', 'b', { state: 'direct', transport: 'udp', mtuBytes: 1400 });
    await untilPath(lab, 'a', 'c', { state: 'relayed', via, cause: 'nat', innerMtuBytes: 1378 });
    t.equal(
      (await lab.status('a')).paths.find(({ hostname }) => hostname === 'b')?.endpoint,
      '203.0.113.102:62000',
    );

    const add = (node: string) => addEchoEndpoint(t, lab, node);
    const [a, b, c] = await Promise.all([add('a'), add('b'), add('c')]);
    await echo(a, b.address);
    await echo(b, c.address);
    t.equal(await echo(a, c.address), 1378 - 52, 'the MSS fits the relayed path');
    t.ok(((await lab.status('m')).counters.paths['bytesRelayed'] ?? 0) > 600_000);
    await untilServedBy('a b c m', lab.argvOn('backbone', []), lab.lab.node('m').address, 8080);
    await untilServedBy('a b c m', lab.argvOn('ra', []), lab.lab.node('a').address, 8080);
  },
);
