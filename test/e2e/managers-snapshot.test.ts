import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, TestLab } from './support/lab.ts';
import { listNodes, managersUp, untilDocker, untilLeads } from './support/managers.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';

const skip = skipUnless('lab', 'docker');

t.test('saves, inspects and restores a snapshot of the swarm', { skip }, async (t) => {
  const lab = await managersUp(t);
  const file = join(scratch(t), 'swarm.snapshot');
  const create = ['network', 'create', '-d', 'overlay', '--attachable', '--subnet', '10.77.0.0/24'];
  await lab.dockerMust('node2', ...create, 'mesh');
  const secret = await lab.dockerWith('text', 'node3', 'secret', 'create', 'password', '-');
  await lab.dockerMust('node1', 'config', 'create', 'kept', '/etc/hostname');
  const saved = await lab.shoal('node2', 'snapshot', 'save', file);
  t.equal(saved.code, 0, saved.stderr);
  t.equal(statSync(file).mode & 0o777, 0o600);
  t.equal((await lab.shoal('node2', 'snapshot', 'save', file)).code, 2, 'the file exists');

  const inspected = await lab.shoal('node3', 'snapshot', 'inspect', file, '--json');
  t.match(JSON.parse(inspected.stdout), {
    networks: [{ name: 'ingress' }, { name: 'mesh' }],
    secrets: ['password'],
    configs: ['kept'],
    objects: { node: 3 },
  });
  t.notMatch(inspected.stdout, Buffer.from('text').toString('base64'));
  const damaged = `${file}.damaged`;
  const bytes = readFileSync(file);
  bytes[bytes.length - 9] = (bytes[bytes.length - 9] ?? 0) ^ 1;
  writeFileSync(damaged, bytes);
  const refused = await lab.shoal('node3', 'snapshot', 'inspect', damaged);
  t.match(refused, { code: 1, stderr: /the snapshot is damaged/ });
  writeFileSync(damaged, bytes.subarray(0, -100));
  t.match((await lab.shoal('node3', 'snapshot', 'inspect', damaged)).stderr, /is incomplete/);

  await lab.dockerMust('node1', 'network', 'create', '-d', 'overlay', 'later');
  const dryRun = await lab.shoal('node1', 'snapshot', 'restore', file);
  t.match(dryRun, { code: 2, stderr: /nothing changed: use --force to restore the snapshot/ });

  const fresh = await TestLab.up(t, { nodes: 2, swarm: false });
  const restored = await fresh.shoal('node1', 'snapshot', 'restore', file, '--force');
  t.equal(restored.code, 0, restored.stderr);
  // The snapshot contains another node1.
  await until('a leader is listed', EVENT_TIMEOUT_MS, async () =>
    [...(await listNodes(fresh, 'node1')).values()].some(({ manager }) => manager === 'Leader'),
  );
  const [network] = JSON.parse(await untilDocker(fresh, 'node1', 'network', 'inspect', 'mesh'));
  t.equal(network.IPAM.Config[0].Subnet, '10.77.0.0/24');
  t.match(await fresh.dockerMust('node1', 'secret', 'ls', '-q'), secret.stdout.trim());
  t.match(await fresh.dockerMust('node1', 'config', 'ls'), / kept /);
  t.notMatch(
    await fresh.dockerMust('node1', 'network', 'ls'),
    / later /,
    'later changes are not restored',
  );
  const token = await fresh.dockerMust('node1', 'swarm', 'join-token', '-q', 'manager');
  const { address } = fresh.lab.node('node1');
  await fresh.dockerMust('node2', 'swarm', 'join', '--token', token, `${address}:2377`);
  t.match(await untilDocker(fresh, 'node2', 'config', 'ls'), / kept /);

  // Restore on a manager of the same swarm.
  for (const node of ['node2', 'node3']) await lab.lab.signalAgent(node, 'SIGKILL');
  const back = await lab.shoal('node1', 'snapshot', 'restore', file, '--force');
  t.equal(back.code, 0, back.stderr);
  await untilLeads(lab, 'node1');
  t.notMatch(await lab.dockerMust('node1', 'network', 'ls'), / later /);
  t.match(await lab.dockerMust('node1', 'network', 'ls'), / mesh /);
  await lab.lab.startAgent('node2');
  await until('node2 reconnects by itself', 3 * EVENT_TIMEOUT_MS, async () => {
    return (await listNodes(lab, 'node1')).get('node2')?.status === 'Ready';
  });
});
