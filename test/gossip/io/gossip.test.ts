import { createHash } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mock } from 'node:test';
import t from 'tap';
import { RecordKeys } from '../../../src/agent/trust/record-keys.ts';
import { peerIdOf, rawPublicKeyOf } from '../../../src/control/identity/index.ts';
import { Gossip, type GossipMember, type Roster } from '../../../src/gossip/index.ts';
import { SwarmError } from '../../../src/model/swarm-error.ts';
import type { NodeId } from '../../../src/model/swarm-model.ts';
import { freePort } from '../../support/free-port.ts';
import { until } from '../../support/until.ts';

const silent = { debug() {}, info() {}, warn() {}, error() {} };
const seedOf = (id: string) => new Uint8Array(32).fill(id.charCodeAt(0));
/** The listed address of each member. `openGossip` enters it. */
const endpoints = new Map<string, { address: string; port: number }>();
const opened = new Map<string, Gossip>();
const routeTo = (member: string) => ({ ...endpoints.get(member)!, member });

/** @param wrongKey Replaces the public key of every member. */
function rosterFor(self: string, wrongKey?: Buffer): Roster {
  const others = endpoints.entries().filter(([id]) => id !== self);
  return new Map(
    others.map(([id, endpoint]) => {
      const publicKey = wrongKey ?? rawPublicKeyOf(seedOf(id));
      return [id, { endpoint, publicKey, isDown: false, isManager: false }];
    }),
  );
}

t.afterEach(() => {
  endpoints.clear();
  opened.clear();
});

/** Lists the member on all others, as the managers would. */
async function openGossip(self: string, port: number): Promise<Gossip> {
  endpoints.set(self, { address: '127.0.0.1', port });
  const gossip = await Gossip.open({
    self,
    bindAddress: '127.0.0.1',
    port,
    advertiseAddress: '127.0.0.1',
    advertisePort: port,
    profile: 'lan',
    roster: rosterFor(self),
    seed: seedOf(self),
    log: silent,
  });
  for (const [id, one] of opened.set(self, gossip)) one.setRoster(rosterFor(id));
  return gossip;
}

const stateOf = (gossip: Gossip, id: string): GossipMember['state'] | undefined =>
  gossip.members().find((member) => member.id === id)?.state;

const allAlive = (members: readonly Gossip[]) =>
  members.every(
    (gossip) => gossip.members().filter(({ state }) => state === 'alive').length === members.length,
  );

t.test('members join, and detect a closed member and one that leaves', async (t) => {
  const ports = [await freePort(), await freePort(), await freePort()] as const;
  const a = await openGossip('a', ports[0]);
  const b = await openGossip('b', ports[1]);
  let c = await openGossip('c', ports[2]);
  t.teardown(() => Promise.all([a, b, c].map((gossip) => gossip.close())));
  const seed = routeTo('a');
  b.join([seed]);
  c.join([seed]);
  await until('join', { timeoutMs: 5_000, pollMs: 10 }, () => allAlive([a, b, c]));

  await c.close();
  await until('c dead', { timeoutMs: 5_000, pollMs: 10 }, () =>
    [a, b].every((gossip) => stateOf(gossip, 'c') === 'dead'),
  );

  c = await openGossip('c', ports[2]);
  c.join([seed]);
  await until('c returned', { timeoutMs: 5_000, pollMs: 10 }, () => allAlive([a, b, c]));

  await b.leave(2_000);
  const left = () => [a, c].every((gossip) => stateOf(gossip, 'b') === 'left');
  await until(left);
});

t.test('a blocked main thread misses no probe', async (t) => {
  const ports = [await freePort(), await freePort(), await freePort()] as const;
  const [a, b, c] = await Promise.all([
    openGossip('a', ports[0]),
    openGossip('b', ports[1]),
    openGossip('c', ports[2]),
  ]);
  t.teardown(() => Promise.all([a, b, c].map((gossip) => gossip.close())));
  for (const gossip of [b, c]) gossip.join([routeTo('a')]);
  await until('join', { timeoutMs: 10_000, pollMs: 10 }, () => allAlive([a, b, c]));

  const changes: string[] = [];
  for (const gossip of [a, b, c])
    gossip.onMembers(({ member }) => changes.push(`${member.id} ${member.state}`));
  const { probes, probesFailed } = a.stats().swim;
  // The three members share this thread.
  for (let i = 0; i < 3; i++) {
    const endMs = performance.now() + 1_500;
    while (performance.now() < endMs);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  await until(
    'new statistics',
    { timeoutMs: 5_000, pollMs: 10 },
    () => a.stats().swim.probes >= probes + 3,
  );
  t.strictSame(changes, []);
  t.equal(a.stats().swim.probesFailed, probesFailed);
  t.comment(`late timers in the worker: ${a.stats().swim.lateWakes}`);
});

t.test('a flood of invalid packets does not make a member fail', async (t) => {
  const ports = [await freePort(), await freePort()] as const;
  const a = await openGossip('a', ports[0]);
  const b = await openGossip('b', ports[1]);
  const flood = createSocket('udp4');
  t.teardown(async () => {
    flood.close();
    await Promise.all([a.close(), b.close()]);
  });
  b.join([routeTo('a')]);
  await until('join', { timeoutMs: 5_000, pollMs: 10 }, () => allAlive([a, b]));
  const changes: string[] = [];
  a.onMembers(({ member }) => changes.push(`${member.id} ${member.state}`));

  const forged = Buffer.alloc(200, 7);
  forged.writeUInt8(0x52, 0);
  createHash('sha256').update('b').digest().copy(forged, 1, 0, 6);
  const garbage = Buffer.alloc(200, 9);
  const drops = () => a.stats().drops;
  const { probes } = a.stats().swim;
  const wait = { timeoutMs: 30_000, pollMs: 5, explain: () => JSON.stringify(drops()) };
  await until('the flood has lasted two probes, and each kind of drop is counted', wait, () => {
    for (let i = 0; i < 50; i++) flood.send(i % 2 === 0 ? forged : garbage, ports[0], '127.0.0.1');
    const { seal_version, seal_broken, source_throttled } = drops();
    return (
      a.stats().swim.probes >= probes + 2 &&
      seal_version > 1_000 &&
      seal_broken > 100 &&
      source_throttled > 100
    );
  });
  t.strictSame(changes, []);
  t.equal(stateOf(b, 'a'), 'alive');
});

t.test('a port in use is an error that names the process', async (t) => {
  const port = await freePort();
  const socket = createSocket('udp4').bind(port, '127.0.0.1');
  await once(socket, 'listening');
  t.teardown(() => socket.close());
  const error = await openGossip('a', port).then(
    () => undefined,
    (reason: unknown) => reason,
  );
  t.ok(error instanceof SwarmError);
  const { detail } = error as SwarmError;
  t.match(detail, { code: 'SWARM_PORT_TAKEN', port, protocol: 'udp' });
  t.match(detail, { by: new RegExp(`process ${process.pid} `) });
});

t.test('a thread that starts too late is stopped, so the next attempt gets the port', async (t) => {
  const port = await freePort();
  const started = once(process, 'worker');
  mock.timers.enable({ apis: ['setTimeout'] });
  const opening = openGossip('a', port);
  mock.timers.runAll();
  mock.timers.reset();
  await t.rejects(opening, /did not start/);
  const [thread] = await started;
  t.teardown(() => thread.terminate());
  t.equal(thread.threadId, -1);
  await (await openGossip('a', port)).close();
});

t.test('rejects addresses that are no literals or not of this host', async (t) => {
  const config = { self: 'a', bindAddress: '192.0.2.1', port: 7946 };
  const rest = { advertisePort: 7946, profile: 'lan', roster: new Map(), log: silent } as const;
  const seed = new Uint8Array(32);
  const rejection = (advertiseAddress: string) =>
    Gossip.open({ ...config, ...rest, seed, advertiseAddress }).then(
      () => undefined,
      (error: unknown) => (error as SwarmError).detail,
    );
  t.strictSame(await rejection('here'), { code: 'SWARM_BAD_ADDRESS', kind: 'advertise' });
  t.strictSame(await rejection('192.0.2.1'), { code: 'SWARM_BAD_ADDRESS', kind: 'listen' });
});

t.test(
  'a member that announces a restart never appears dead during its grace period',
  async (t) => {
    const endpoint = { address: '127.0.0.1', port: await freePort() };
    const b = await openGossip('b', endpoint.port);
    const a = await openGossip('a', await freePort());
    t.teardown(() => Promise.all([a.close(), b.close()]));
    a.setExpected(new Map([['b', { endpoint, graceMs: 60_000 }]]));
    a.join([routeTo('b')]);
    await until('join', { timeoutMs: 10_000, pollMs: 10 }, () => allAlive([a, b]));
    const states: string[] = [];
    a.onMembers(({ member }) => member.id === 'b' && states.push(member.state));
    await b.announceRestart(2_000);
    await until(
      'the announcement',
      { timeoutMs: 10_000, pollMs: 10 },
      () => stateOf(a, 'b') === 'restarting',
    );
    a.setExpected(new Map([['b', { endpoint, graceMs: 0 }]]));
    t.strictSame(states, ['restarting', 'dead']);
  },
);

t.test('a relayed acknowledgement counts only under the key that the managers list', async (t) => {
  // Up to seven members are all connected, and need no relay.
  const nodes = [...'abcdefgh'].map((id) => {
    const seed = seedOf(id);
    return { id: id as NodeId, seed, peerId: peerIdOf(rawPublicKeyOf(seed)) };
  });
  const all: Gossip[] = [];
  const [confirmed, forged] = [new Set<number>(), new Set<string>()];
  t.teardown(() => Promise.all(all.map((gossip) => gossip.close())));
  for (const { id, seed } of nodes) {
    const gossip = await openGossip(id, await freePort());
    all.push(gossip);
    const keys = new RecordKeys(seed, { isRequired: () => true, onForged() {} });
    keys.setNodes(nodes);
    gossip.setAuthenticator(keys);
    gossip.records.subscribe('net');
    gossip.setAdmitted(
      new Map(nodes.filter((one) => one.id !== id).map((one) => [one.id, one.peerId])),
    );
    gossip.onForgedAnswer = (member) => forged.add(member);
    gossip.rounds.listen({
      confirm: async (_, facts) => facts,
      onResult(result) {
        for (const { request, facts } of result.kind === 'answers' ? result.answers : [])
          if (facts.length > 0) confirmed.add(request);
      },
    });
  }
  for (const gossip of all.slice(1)) gossip.join([routeTo('a')]);
  const origin = all[0] as Gossip;
  const wait = { timeoutMs: 60_000, pollMs: 200 };
  const askUntil = (what: string, isDone: () => boolean) =>
    until(what, wait, () => {
      origin.rounds.ask(nodes.map(({ id }, request) => ({ request, member: id, facts: ['f'] })));
      return isDone();
    });
  await until(
    'join',
    wait,
    () => allAlive(all) && nodes.every(({ id }) => origin.rounds.knowsSubscriptions(id)),
  );
  await askUntil('all have confirmed', () => confirmed.size === nodes.length);
  t.same([...forged], []);
  origin.setRoster(rosterFor('a', rawPublicKeyOf(new Uint8Array(32))));
  await t.resolves(askUntil('an answer is rejected', () => forged.size > 0));
});
