/** A connection that carries a tunnel outlives a slow peer, but not a dead peer or a broken path. */
import { execFileSync } from 'node:child_process';
import type { Duplex } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { listRetransmitting } from '../../../src/dataplane/io/socket-table.ts';
import { enterNewNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';
import { checkEcho, openSlowLink } from './slow-link.ts';

const skip = skipUnless('root', 'nft');

if (!skip) enterNewNetns();

async function openTunnel(t: Test) {
  const link = await openSlowLink(t);
  await link.connect();
  return { ...link, tunnel: (await link.open()) as Duplex };
}

t.test('a tunnel survives a peer that is busy for 40 s', async (t) => {
  const { a, gate, pass, tunnel } = await openTunnel(t);
  gate.hold();
  await pass(40_000);
  gate.release();
  t.ok(a.stats().counters['connections_stalled'], 'the exchanges have timed out');
  t.equal(await checkEcho(tunnel), 'works');
});

t.test('a tunnel survives a short pause after its peer has refuted a suspicion', async (t) => {
  const { a, gate, list, pass, tunnel } = await openTunnel(t);
  gate.hold();
  list('suspect');
  list('alive');
  await pass(7_000);
  gate.release();
  t.ok(a.stats().counters['connections_stalled'], 'an exchange has timed out');
  t.equal(await checkEcho(tunnel), 'works');
});

t.test('a tunnel survives late exchanges for as long as its data arrives', async (t) => {
  const { gate, pass, tunnel } = await openTunnel(t);
  // Everything takes up to 12 s in each direction, as behind bulk data on a slow link.
  for (let round = 0; round < 8; round++) {
    gate.hold();
    tunnel.write('.');
    await pass(12_000);
    gate.release();
  }
  t.equal(await checkEcho(tunnel), 'works');
});

t.test(
  'a tunnel ends after a minute of silence, though SWIM lists the peer as alive',
  async (t) => {
    const { gate, pass, tunnel } = await openTunnel(t);
    gate.hold();
    await pass(80_000);
    t.equal(tunnel.errored?.message, 'tunnel broke');
  },
);

t.test('a tunnel ends when SWIM declares its peer dead, and not before', async (t) => {
  const { list, tunnel } = await openTunnel(t);
  for (const state of ['suspect', 'restarting'] as const) {
    list(state);
    t.equal(tunnel.destroyed, false, state);
  }
  list('dead');
  t.equal(tunnel.errored?.message, 'tunnel broke');
});

t.test('a tunnel does not keep a connection whose packets are lost', { skip }, async (t) => {
  const { pass, port, tunnel } = await openTunnel(t);
  const chain = `chain input { type filter hook input priority 0; tcp dport ${port} drop; }`;
  execFileSync('nft', [`table ip loss { ${chain}; }`]);
  t.teardown(() => execFileSync('nft', ['delete table ip loss']));
  tunnel.write('lost');
  await until(() => listRetransmitting().some(({ peerPort }) => peerPort === port));
  // The kernel's timers run on real time. Its second retransmission timeout expires within a second.
  await delay(1_000);
  await pass(20_000);
  t.equal(tunnel.errored?.message, 'tunnel broke');
});
