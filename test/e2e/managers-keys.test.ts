import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { shared, type TestLab } from './support/lab.ts';
import {
  ALL_REACHABLE,
  MANAGERS,
  managersUp,
  untilDocker,
  untilManagers,
} from './support/managers.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';

const skip = skipUnless('lab', 'docker');
/** The first test leaves three unlocked managers for the second. */
const theLab = shared(() => managersUp(t));
const LOCKED = /Swarm is encrypted and needs to be unlocked before it can be used/;

/** Restarts a manager after a crash, and waits until it is locked. */
async function restartLocked(lab: TestLab, node: string): Promise<void> {
  await lab.lab.signalAgent(node, 'SIGKILL');
  await lab.lab.startAgent(node);
  await until(`${node} is locked`, EVENT_TIMEOUT_MS, async () =>
    LOCKED.test((await lab.docker(node, 'node', 'ls')).stderr),
  );
}

const unlock = (lab: TestLab, node: string, key: string) =>
  lab.dockerWith(`${key}\n`, node, 'swarm', 'unlock');

t.test('autolock: managers need the current unlock key after a restart', { skip }, async (t) => {
  const lab = await theLab();
  t.match((await unlock(lab, 'node1', 'x')).stderr, /swarm is not locked/);
  const update = await lab.docker('node2', 'swarm', 'update', '--autolock=true');
  t.equal(update.code, 0, update.stderr);
  const key = /SWMKEY-1-\S+/.exec(update.stdout)?.[0] ?? 'none';
  t.match(update.stdout, /To unlock a swarm manager after it restarts/);
  t.equal(
    await lab.dockerMust('node3', 'swarm', 'unlock-key', '-q'),
    key,
    'all managers return the same key',
  );
  await lab.dockerMust('node1', 'config', 'create', 'kept', '/etc/hostname');
  const secret = 'a-secret-that-must-stay-encrypted';
  t.equal((await lab.dockerWith(secret, 'node3', 'secret', 'create', 'password', '-')).code, 0);
  for (const node of MANAGERS)
    await until(
      `the keys of ${node} are locked`,
      EVENT_TIMEOUT_MS,
      () => lockOf(lab, node) !== null,
    );
  for (const node of MANAGERS) {
    const written = contentOf(lab.lab.node(node).dataDir);
    for (const text of [
      secret,
      Buffer.from(secret).toString('base64'),
      key.slice('SWMKEY-1-'.length),
    ])
      t.notOk(written.includes(text), `${node} stores neither secret nor key in plain text`);
  }

  await restartLocked(lab, 'node1');
  t.match((await lab.docker('node1', 'info')).stdout, /Swarm: locked/);
  t.match((await lab.docker('node1', 'config', 'ls')).stderr, LOCKED);
  const other = `SWMKEY-1-${Buffer.alloc(32, 7).toString('base64').replace(/=+$/, '')}`;
  const wrong = await unlock(lab, 'node1', other);
  t.match(wrong, { code: 1, stderr: /invalid key provided/ });
  t.not((await unlock(lab, 'node1', 'nonsense')).code, 0);
  t.match((await lab.docker('node1', 'node', 'ls')).stderr, LOCKED, 'still locked');
  // A new leader lists silent managers as reachable for an election timeout.
  await until('node1 is unreachable', EVENT_TIMEOUT_MS, async () =>
    /node1 .*Unreachable/.test(await lab.dockerMust('node2', 'node', 'ls')),
  );
  const right = await unlock(lab, 'node1', key);
  t.equal(right.code, 0, right.stderr);
  await untilManagers(lab, 'node1', ALL_REACHABLE);
  t.match(await lab.dockerMust('node1', 'config', 'ls'), / kept /);

  const before = JSON.stringify(lockOf(lab, 'node2'));
  const rotated = await lab.dockerMust('node3', 'swarm', 'unlock-key', '--rotate', '-q');
  t.match(rotated, /^SWMKEY-1-/);
  t.not(rotated, key);
  await until('the keys of node2 have the new lock', EVENT_TIMEOUT_MS, () => {
    return JSON.stringify(lockOf(lab, 'node2')) !== before;
  });
  await restartLocked(lab, 'node2');
  t.match((await unlock(lab, 'node2', key)).stderr, /invalid key provided/, 'old key');
  t.equal((await unlock(lab, 'node2', rotated)).code, 0, 'new key');
  await untilManagers(lab, 'node2', ALL_REACHABLE);

  await lab.dockerMust('node1', 'swarm', 'update', '--autolock=false');
  for (const node of MANAGERS)
    await until(
      `the keys of ${node} are unlocked`,
      EVENT_TIMEOUT_MS,
      () => lockOf(lab, node) === null,
    );
  await lab.lab.signalAgent('node3', 'SIGKILL');
  await lab.lab.startAgent('node3');
  await untilManagers(lab, 'node3', ALL_REACHABLE);
});

t.test('rotates the root CA without downtime', { skip }, async (t) => {
  const lab = await theLab();
  await lab.lab.up({ nodes: 4 });
  const nodes = lab.lab.nodes.map(({ name }) => name);
  const before = await lab.dockerMust('node1', 'swarm', 'ca');
  const tokenBefore = await lab.dockerMust('node1', 'swarm', 'join-token', '-q', 'worker');
  const rotated = await lab.docker('node2', 'swarm', 'ca', '--rotate', '--quiet');
  t.equal(rotated.code, 0, rotated.stderr);
  const root = await until('all managers have the new root CA', EVENT_TIMEOUT_MS, async () => {
    const roots = await Promise.all(MANAGERS.map((node) => lab.dockerMust(node, 'swarm', 'ca')));
    return new Set(roots).size === 1 && roots[0] !== before ? roots[0] : undefined;
  });
  t.match(root, /^-----BEGIN CERTIFICATE-----/);
  for (const node of nodes)
    await until(`${node} trusts the new root CA`, EVENT_TIMEOUT_MS, async () => {
      const [{ Description }] = JSON.parse(await lab.dockerMust('node3', 'node', 'inspect', node));
      return Description.TLSInfo.TrustRoot.trim() === root.trim();
    });
  const status = await lab.dockerMust('node1', 'node', 'ls', '--format', '{{.TLSStatus}}');
  t.strictSame([...new Set(status.split('\n'))], ['Ready']);
  t.not(await lab.dockerMust('node1', 'swarm', 'join-token', '-q', 'worker'), tokenBefore);

  await untilManagers(lab, 'node3', ['', ...ALL_REACHABLE]);
  await lab.createNetwork('after');
  for (const node of nodes) {
    await lab.lab.signalAgent(node, 'SIGKILL');
    await lab.lab.startAgent(node);
    await untilManagers(lab, node === 'node1' ? 'node2' : 'node1', ['', ...ALL_REACHABLE]);
    if (node !== 'node4') await untilManagers(lab, node, ['', ...ALL_REACHABLE]);
  }
  t.match(await untilDocker(lab, 'node3', 'network', 'ls'), / after /);
  await lab.lab.up({ nodes: 5 });
  t.pass('a new node joins with the new token');
});

/** Lock of a manager's storage keys; `null` without autolock. */
function lockOf(lab: TestLab, node: string): unknown {
  const file = join(lab.lab.node(node).dataDir, 'identity/raft-keys.json');
  return JSON.parse(readFileSync(file, 'utf8')).lock;
}

/** Contents of all files in a data folder, including logs. */
function contentOf(folder: string): string {
  return readdirSync(folder, { recursive: true })
    .map((name) => join(folder, String(name)))
    .map((path) => {
      try {
        return statSync(path).isFile() ? readFileSync(path, 'latin1') : '';
      } catch {
        // Deleted since it was listed.
        return '';
      }
    })
    .join('\n');
}
