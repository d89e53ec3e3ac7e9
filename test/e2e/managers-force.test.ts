import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { shared } from './support/lab.ts';
import {
  ALL_REACHABLE,
  listNodes,
  MANAGERS,
  managersUp,
  untilDocker,
  untilLeads,
  untilManagers,
} from './support/managers.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';

const skip = skipUnless('lab', 'docker');
/** The first test leaves three healthy managers for the second. */
const theLab = shared(() => managersUp(t));

t.test('force-new-cluster restores the swarm from one manager', { skip }, async (t) => {
  const lab = await theLab();
  await lab.dockerMust('node2', 'config', 'create', 'kept', '/etc/hostname');
  await untilDocker(lab, 'node1', 'config', 'inspect', 'kept');
  for (const node of ['node2', 'node3']) await lab.lab.signalAgent(node, 'SIGKILL');
  const { address } = lab.lab.node('node1');
  const force = ['swarm', 'init', '--force-new-cluster', '--advertise-addr', address];
  t.equal((await lab.docker('node1', ...force)).code, 0);
  const rows = await until('node1 is the leader', EVENT_TIMEOUT_MS, async () => {
    const now = await listNodes(lab, 'node1');
    return now.get('node1')?.manager === 'Leader' ? now : undefined;
  });
  t.equal(rows.get('node2')?.manager, '', 'the others are workers');
  t.match(await lab.dockerMust('node1', 'config', 'ls'), / kept /);
  await lab.dockerMust('node1', 'network', 'create', '-d', 'overlay', 'after');

  // node2 returns by itself as a worker. node3 leaves and joins again with a token.
  await lab.lab.startAgent('node2');
  await until('node2 is ready', 3 * EVENT_TIMEOUT_MS, async () => {
    return (await listNodes(lab, 'node1')).get('node2')?.status === 'Ready';
  });
  await lab.lab.startAgent('node3');
  await lab.docker('node3', 'swarm', 'leave', '--force');
  const token = await lab.dockerMust('node1', 'swarm', 'join-token', '-q', 'manager');
  await lab.dockerMust('node3', 'swarm', 'join', '--token', token, `${address}:2377`);
  await untilDocker(lab, 'node1', 'node', 'promote', 'node2');
  await until('all three are managers', 3 * EVENT_TIMEOUT_MS, async () => {
    const managers = [...(await listNodes(lab, 'node3')).values()].map(({ manager }) => manager);
    return managers.filter((status) => status === 'Leader' || status === 'Reachable').length >= 3;
  });
  t.match(await lab.dockerMust('node3', 'config', 'ls'), / kept /);
  await untilDocker(lab, 'node2', 'node', 'ls');
  t.match(await lab.dockerMust('node2', 'network', 'ls'), / after /);
});

t.test('recover --force continues with the last manager', { skip }, async (t) => {
  const lab = await theLab();
  for (const node of MANAGERS) await untilManagers(lab, node, ALL_REACHABLE);
  await lab.dockerMust('node1', 'config', 'create', 'last', '/etc/hostname');
  await untilDocker(lab, 'node3', 'config', 'inspect', 'last');
  const early = await lab.shoal('node3', 'recover', '--force');
  t.match(early, {
    code: 1,
    stderr: /nothing changed: the managers have a leader, so recovery is not needed/,
  });
  for (const node of ['node1', 'node2']) await lab.lab.signalAgent(node, 'SIGKILL');
  const report = await until('recover reports no leader', EVENT_TIMEOUT_MS, async () => {
    const { stdout } = await lab.shoal('node3', 'recover', '--json');
    const parsed = JSON.parse(stdout);
    return parsed.hasLeader === false ? parsed : undefined;
  });
  t.match(report, { quorum: { voters: 3, needed: 2, reachable: 1 }, best: report.self.nodeId });
  const done = await lab.shoal('node3', 'recover', '--force');
  t.equal(done.code, 0, done.stderr);
  await untilLeads(lab, 'node3');
  t.match(await lab.dockerMust('node3', 'config', 'ls'), / last /);
  const history = await lab.shoal('node3', 'history', '--all', '--object', 'last');
  t.match(history.stdout, /create +config .* last /);
});
