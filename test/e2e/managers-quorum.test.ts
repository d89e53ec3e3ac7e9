import t from 'tap';
import { recordFigure } from '../support/figures.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import type { TestLab } from './support/lab.ts';
import {
  ALL_REACHABLE,
  listNodes,
  MANAGERS,
  managersUp,
  untilManagers,
} from './support/managers.ts';
import { EVENT_TIMEOUT_MS, run } from './support/process.ts';
import { cli, cliMust, SWARM_CLI } from './support/swarm-cli.ts';

const skip = skipUnless('lab', 'curl');
const NO_LEADER = {
  docker:
    "The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.",
  shoal: 'the swarm does not have a leader: start or reconnect the unreachable managers',
}[SWARM_CLI];

/** Status line and headers of a response. */
async function headOf(lab: TestLab, node: string, path: string): Promise<string> {
  const { socket } = lab.lab.node(node);
  const { stdout } = await run(['curl', '-si', '--unix-socket', socket, `http://shoal${path}`]);
  return stdout.split('\r\n\r\n')[0] ?? '';
}

t.test('without a quorum, reads are stale and writes are refused', { skip }, async (t) => {
  const lab = await managersUp(t);
  await cliMust(lab, 'node2', 'network', 'create', '-d', 'overlay', 'before');
  const fresh = await headOf(lab, 'node3', '/nodes');
  t.match(fresh, /^HTTP\/1\.1 200 OK/);
  t.notMatch(fresh, /Shoal-Stale/i);
  for (const node of ['node1', 'node2']) await lab.lab.signalAgent(node, 'SIGKILL');

  const startMs = performance.now();
  const first = await cli(lab, 'node3', 'network', 'create', '-d', 'overlay', 'never');
  const firstMs = performance.now() - startMs;
  t.match(
    first.stderr,
    /does not have a leader|the connection to the leader was lost/,
    'the write is refused or its connection lost',
  );
  // control/forward/leader-client.test.ts checks both timeouts on virtual time.
  recordFigure(t, 'write error as the quorum is lost, ms', firstMs);
  await until('node3 detects the loss of the leader', EVENT_TIMEOUT_MS, async () =>
    /^Shoal-Stale: /m.test(await headOf(lab, 'node3', '/nodes')),
  );
  const secondStartMs = performance.now();
  const refused = await cli(lab, 'node3', 'network', 'create', '-d', 'overlay', 'never2');
  const refusedMs = performance.now() - secondStartMs;
  t.match(refused.stderr, NO_LEADER);
  recordFigure(t, 'write error without a quorum, ms', refusedMs);
  const stale = await headOf(lab, 'node3', '/nodes');
  t.match(stale, /^HTTP\/1\.1 200 OK/);
  t.match(stale, /^Shoal-Stale: \d+$/m);
  t.match(stale, /^Warning: 110 /m);
  const rows = await listNodes(lab, 'node3');
  t.strictSame([...rows.keys()].sort(), MANAGERS);
  await until('the others are unreachable', EVENT_TIMEOUT_MS, async () => {
    const now = await listNodes(lab, 'node3');
    return (
      now.get('node1')?.manager === 'Unreachable' && now.get('node2')?.manager === 'Unreachable'
    );
  });
  t.match(await cliMust(lab, 'node3', 'network', 'ls'), / before /);
  const report = await lab.shoal('node3', 'recover');
  t.match(report.stdout, /^Quorum: +2 of 3 managers needed, 1 reachable$/m);

  for (const node of ['node1', 'node2']) await lab.lab.startAgent(node);
  for (const node of MANAGERS) await untilManagers(lab, node, ALL_REACHABLE);
  const networks = await cliMust(lab, 'node1', 'network', 'ls');
  t.match(networks, / before /, 'committed writes are kept');
  t.notMatch(networks, / never2 /, 'the refused write has no effect');
  t.notMatch(await headOf(lab, 'node3', '/nodes'), /Shoal-Stale/i);
});
