import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mock } from 'node:test';
import t from 'tap';
import { RecordKeys } from '../../../src/agent/trust/record-keys.ts';
import { peerIdOf, rawPublicKeyOf } from '../../../src/control/identity/index.ts';
import { Gossip, type GossipMember } from '../../../src/gossip/index.ts';
import type { GossipKey } from '../../../src/gossip/io/packet-cipher.ts';
import { SwarmError } from '../../../src/model/swarm-error.ts';
import type { NodeId } from '../../../src/model/swarm-model.ts';
import { freePort } from '../../support/free-port.ts';
import { until } from '../../support/until.ts';

const silent = { debug() {}, info() {}, warn() {}, error() {} };
const key = (id: number): GossipKey => ({ id, secret: new Uint8Array(32).fill(id) });

async function openGossip(self: string, port: number, keys = [key(1)]): Promise<Gossip> {
  return await Gossip.open({
    self,
    bindAddress: '127.0.0.1',
    port,
    advertiseAddress: '127.0.0.1',
    advertisePort: port,
    profile: 'lan',
    keys,
    seed: new Uint8Array(32).fill(self.charCodeAt(0)),
    log: silent,
  });
}

const stateOf = (gossip: Gossip, id: string): GossipMember['state'] | undefined =>
  gossip.members().find((member) => member.id === id)?.state;

const allAlive = (members: readonly Gossip[]) =>
  members.every(
    (gossip) => gossip.members().filter(({ state }) => state === 'alive').length === members.length,
  );

/** Waits until each member has sent two more probes. Statistics are up to one second old. */
async function probeTwice(members: readonly Gossip[]): Promise<void> {
  const before = members.map((gossip) => gossip.stats().swim.probes);
  await until('two probes of each member', { timeoutMs: 15_000, pollMs: 10 }, () =>
    members.every((gossip, i) => gossip.stats().swim.probes >= (before[i] as number) + 2),
  );
}

t.test('members join, rotate keys, detect a closed member and one that leaves', async (t) => {
  const ports = [await freePort(), await freePort(), await freePort()] as const;
  const a = await openGossip('a', ports[0]);
  const b = await openGossip('b', ports[1]);
  let c = await openGossip('c', ports[2]);
  t.teardown(() => Promise.all([a, b, c].map((gossip) => gossip.close())));
  const seed = { address: '127.0.0.1', port: ports[0] };
  b.join([seed]);
  c.join([seed]);
  await until('join', { timeoutMs: 5_000, pollMs: 10 }, () => allAlive([a, b, c]));

  // All members must know a key before the first one encrypts with it.
  for (const keys of [[key(1), key(2)], [key(2), key(1)], [key(2)]]) {
    for (const gossip of [a, b, c]) gossip.setKeys(keys);
    await probeTwice([a, b, c]);
  }
  for (const gossip of [a, b, c]) t.equal(gossip.stats().drops.seal_key_unknown, 0);
  t.ok(allAlive([a, b, c]), 'the key rotation fails no member');

  await c.close();
  await until('c dead', { timeoutMs: 5_000, pollMs: 10 }, () =>
    [a, b].every((gossip) => stateOf(gossip, 'c') === 'dead'),
  );

  c = await openGossip('c', ports[2], [key(2)]);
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
  for (const gossip of [b, c]) gossip.join([{ address: '127.0.0.1', port: ports[0] }]);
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
  b.join([{ address: '127.0.0.1', port: ports[0] }]);
  await until('join', { timeoutMs: 5_000, pollMs: 10 }, () => allAlive([a, b]));
  const changes: string[] = [];
  a.onMembers(({ member }) => changes.push(`${member.id} ${member.state}`));

  const forged = Buffer.alloc(200, 7);
  forged.writeUInt8(0x51, 0);
  forged.writeUInt8(1, 1);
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
  const rest = { advertisePort: 7946, profile: 'lan', keys: [key(1)], log: silent } as const;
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
    a.join([endpoint]);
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
    const seed = new Uint8Array(32).fill(id.charCodeAt(0));
    const publicKey = rawPublicKeyOf(seed);
    return { id: id as NodeId, seed, publicKey, peerId: peerIdOf(publicKey) };
  });
  const endpoint = { address: '127.0.0.1', port: await freePort() };
  const rosterWith = (wrong?: Buffer) =>
    new Map(
      nodes.map(({ id, publicKey }) => [
        id,
        {
          endpoint,
          publicKey: wrong ?? publicKey,
          hasPairKeys: true,
          isDown: false,
          isManager: false,
        },
      ]),
    );
  const all: Gossip[] = [];
  const [confirmed, forged] = [new Set<number>(), new Set<string>()];
  t.teardown(() => Promise.all(all.map((gossip) => gossip.close())));
  for (const { id, seed } of nodes) {
    const gossip = await openGossip(id, id === 'a' ? endpoint.port : await freePort());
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
    if (id !== 'a') gossip.join([endpoint]);
  }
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
    () => allAlive(all) && nodes.every(({ id }) => origin.rounds.takesRounds(id)),
  );
  for (const gossip of all) gossip.setRoster(rosterWith());
  await askUntil('all have confirmed', () => confirmed.size === nodes.length);
  t.same([...forged], []);
  origin.setRoster(rosterWith(rawPublicKeyOf(new Uint8Array(32))));
  await t.resolves(askUntil('an answer is rejected', () => forged.size > 0));
});
