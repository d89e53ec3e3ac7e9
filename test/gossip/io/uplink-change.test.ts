import { execFileSync } from 'node:child_process';
import t from 'tap';
import { recheck, setSourceChooser } from '../../../src/base/io/peer-sockets.ts';
import { enterNewNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';
import { openPlane, valueAt } from './planes.ts';
import { checkEcho } from './slow-link.ts';

const skip = skipUnless('root', 'nft');
const [CLOUD, FIBRE, LTE] = ['127.0.0.10', '127.0.0.11', '127.0.0.12'] as const;

for (const dialer of ['cloud', 'edge'])
  t.test(`a new uplink supersedes a connection that ${dialer} dialled`, { skip }, async (t) => {
    enterNewNetns();
    let uplink: string = FIBRE;
    setSourceChooser((remote) => ({
      localAddress: remote === CLOUD ? uplink : CLOUD,
      device: 'lo',
    }));
    const cloud = await openPlane('cloud', 0, { bindAddress: CLOUD });
    const edge = await openPlane('edge', 0, { bindAddress: FIBRE });
    t.teardown(() => Promise.all([cloud.close(), edge.close()]));
    const members = [
      { id: 'cloud', address: CLOUD, port: cloud.port, state: 'alive' },
      { id: 'edge', address: FIBRE, port: edge.port, state: 'alive' },
    ] as const;
    cloud.setAdmitted(new Map([['edge', edge.peerId]]));
    edge.setAdmitted(new Map([['cloud', cloud.peerId]]));
    edge.records.subscribe('net');
    edge.tunnels.onTunnel((tunnel) => tunnel.pipe(tunnel));
    for (const plane of dialer === 'cloud' ? [cloud, edge] : [edge, cloud]) {
      plane.setMembers(members);
      await until(() => plane.stats().counters['exchange_complete'] !== undefined);
    }
    const open = () => cloud.tunnels.open('edge', new AbortController().signal);
    const stale = await open();

    const rules = `ip saddr ${FIBRE} drop; ip daddr ${FIBRE} drop;`;
    execFileSync('nft', [
      `table ip loss { chain in { type filter hook input priority 0; ${rules} }; }`,
    ]);
    uplink = LTE;
    recheck();
    cloud.records.publish('net', 'task', Buffer.from('new'));
    await until(() => valueAt(edge, 'net', 'cloud', 'task') === 'new');
    t.ok(stale.destroyed, 'the far end has dropped its stale connection');
    t.equal(await checkEcho(await open()), 'works');
    t.equal(cloud.stats().counters['connections_stalled'], undefined, 'no timeout was needed');
  });

t.test('a plane knows why it has no connection to its hub', { skip }, async (t) => {
  enterNewNetns();
  setSourceChooser(undefined);
  const [hub, edge] = [await openPlane('hub'), await openPlane('edge')];
  t.teardown(() => Promise.all([hub.close(), edge.close()]));
  const target = { id: 'hub', address: '127.0.0.1', port: hub.port };
  const filter = (verdict: string) =>
    execFileSync('nft', [
      `flush ruleset; table ip loss { chain in { type filter hook input priority 0; tcp dport ${hub.port} ${verdict}; }; }`,
    ]);
  edge.setAdmitted(new Map([['hub', hub.peerId]]));
  hub.setAdmitted(new Map([['edge', edge.peerId]]));
  edge.setHubs([target]);
  edge.setMembers([{ ...target, state: 'alive' }]);
  for (const [verdict, cause] of [
    ['reject with tcp reset', 'refused'],
    ['reject with icmp type host-unreachable', 'unroutable'],
    ['drop', 'dropped'],
    ['meta length gt 60 reject with tcp reset', 'handshake'],
  ] as const) {
    filter(verdict);
    await until(() => edge.failureOf('hub')?.cause === cause, 30_000);
    t.ok(edge.failureOf('hub')?.ageMs, cause);
  }
  filter('accept');
  await t.resolves(until(() => edge.failureOf('hub') === undefined, 30_000));
});
