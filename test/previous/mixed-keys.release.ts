// Workers of this release and of 0.9 share encrypted networks and gossip, under a manager of 0.9.
import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { TRUST_GRACE_MS } from '../../src/model/trust.ts';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { scratch, TestLab } from '../e2e/support/lab.ts';
import { datagramsOf, repeatedNonces } from '../e2e/support/nonces.ts';
import { PacketSocket } from '../support/driver-lab.ts';
import { replaced } from '../support/mutate.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';

const skip = skipUnless('lab', 'c++') || (!hasReleasedSource('0.9') && 'needs the git history');
const options = { skip, timeout: 900_000 };
const NODES = ['node1', 'node2', 'node3'];
const WAIT_MS = 30_000;

interface TrustStatus {
  readonly trust: { readonly enforced: boolean; readonly rejected: Record<string, number> };
}

/** Copies 0.9 so that it never starts to verify claims, as if an old node that is switched off held that back. */
function holdTrustBack(t: Test, released: string): string {
  const copy = scratch(t);
  for (const name of ['dist', 'package.json'])
    cpSync(join(released, name), join(copy, name), {
      recursive: true,
      filter: (path) => !path.endsWith('.cache'),
    });
  for (const name of ['build', 'node_modules']) symlinkSync(join(released, name), join(copy, name));
  const file = join(copy, 'dist/run-agent.cjs');
  const edits = [
    { file, find: '>=TRUST_LEVEL&&{enforcesTrust:true}', put: '>=TRUST_LEVEL&&{}' },
    { file, find: 'function isTrustDue(state){', put: 'function isTrustDue(state){return false;' },
  ];
  writeFileSync(file, edits.reduce(replaced, readFileSync(file, 'utf8')));
  return copy;
}

async function upgradeWorkers(t: Test, released: string, isEnforced: boolean): Promise<void> {
  const command = [process.execPath, join(released, 'dist/main.js')];
  const lab = await TestLab.up(t, { nodes: 3, managers: 1, command });
  await lab.createNetwork('private', { Options: { encrypted: '' } });
  const underlay = new PacketSocket(t, lab.lab.node('node3').netns, 'eth0');
  let added = 0;
  /** Adds an endpoint on each node, and waits until each reaches the next. */
  const addRing = async () => {
    const ends = [];
    for (const node of NODES)
      ends.push(await lab.addEndpoint(t, node, 'private', { name: `end${added++}` }));
    const pairs = ends.map(({ netns }, i, all) => ({ netns, to: all[(i + 1) % 3]!.address }));
    for (const { netns, to } of pairs)
      await until(`${to} replies`, WAIT_MS, async () => (await netns.ping(to)) === 1);
    return pairs;
  };
  const pings = (await addRing()).map(({ netns, to }) =>
    netns.startPinging(t, to, { intervalMs: 20 }),
  );
  const check = async (when: string) => {
    await addRing();
    for (const one of pings) {
      const { received } = one;
      await until('the pings go on', WAIT_MS, () => one.received > received + 50);
    }
    t.strictSame(
      pings.flatMap(({ lost }) => lost),
      [],
      `${when}: no ping is lost`,
    );
    for (const node of NODES) {
      await until(`${node} sees all members alive on direct paths`, WAIT_MS, async () => {
        const { members, paths } = await lab.status(node);
        const states = [...members, ...paths].map(({ state }) => state);
        return states.join() === 'alive,alive,alive,direct,direct';
      });
      const { trust } = (await lab.call(node, 'GET', '/shoal/v1/status')) as TrustStatus;
      const rejected = Object.entries(trust.rejected).filter(([, count]) => count > 0);
      t.strictSame([trust.enforced, rejected], [isEnforced, []], `${when}: trust on ${node}`);
    }
  };

  const upgrade = async (node: string) => {
    await lab.lab.replaceAgent(node);
    await until(`${node} is back`, WAIT_MS, async () => (await lab.status(node)).managerReachable);
  };
  await upgrade('node2');
  await check('one worker is upgraded');
  await upgrade('node3');
  await delay(1.25 * TRUST_GRACE_MS);
  await check('both workers are upgraded');
  t.strictSame(repeatedNonces(datagramsOf(underlay.received())), []);
}

t.setTimeout(1_800_000);
t.test('in a swarm that verifies claims', options, (t) =>
  upgradeWorkers(t, buildReleased('0.9'), true),
);
t.test('in a swarm that has never started to', options, (t) =>
  upgradeWorkers(t, holdTrustBack(t, buildReleased('0.9')), false),
);
