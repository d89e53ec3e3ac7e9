// @covers src/control/manager src/control/raft
import t from 'tap';
import { skipUnless } from '../support/prerequisites.js';
import { until } from '../support/until.js';
import { managersUp, untilDocker, untilLeads } from './support/managers.js';
import { EVENT_TIMEOUT_MS } from './support/process.js';

const skip = skipUnless('lab', 'docker');

t.test('recover --force continues with the last manager', { skip }, async (t) => {
  const lab = await managersUp(t);
  await lab.dockerMust('node1', 'config', 'create', 'kept', '/etc/hostname');
  await untilDocker(lab, 'node3', 'config', 'inspect', 'kept');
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
  t.match(await lab.dockerMust('node3', 'config', 'ls'), / kept /);
  const history = await lab.shoal('node3', 'history', '--object', 'kept');
  t.match(history.stdout, /create +config .* kept /);
});
