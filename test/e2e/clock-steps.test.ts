import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { ProblemList } from '../../src/health/problems/index.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { findCommands } from '../support/remedies.ts';
import { until } from '../support/until.ts';
import { driver, labFolder, scratch, shoalArgv, TestLab } from './support/lab.ts';
import { Bed, SERVER } from './support/problem-cases.ts';
import { EVENT_TIMEOUT_MS, must } from './support/process.ts';

const skip = skipUnless('lab', 'faketime', 'python3');
const DAY_MS = 86_400_000;
const WAIT_MS = 4 * EVENT_TIMEOUT_MS;
const NODES = ['node1', 'node2', 'node3'];

const lab = new TestLab(labFolder(t));
const bed = new Bed(t, lab);
const folder = scratch(t);
const clockFile = join(folder, 'clock');

/** Steps the wall clock of all agents, and of the processes that they have started. */
function setClock(days: number): void {
  mkdirSync(folder, { recursive: true });
  writeFileSync(`${clockFile}.new`, `${days < 0 ? '' : '+'}${days}d\n`);
  renameSync(`${clockFile}.new`, clockFile);
}

const shoal = (line: string) => bed.sh('node1', `shoal ${line}`);
const listProblems = async () =>
  ((await lab.call('node1', 'GET', '/shoal/v1/problems')) as ProblemList).problems.filter(
    ({ code }) => !code.startsWith('disk_'),
  );
const listTasks = async (service: string) =>
  (await shoal(`service ps -q ${service}`)).split('\n').sort();

async function untilHealthy(days: number): Promise<void> {
  let last: unknown;
  await until('the clock has stepped, and there is no problem', WAIT_MS, async () => {
    const { SystemTime } = (await lab.call('node1', 'GET', '/info')) as { SystemTime: string };
    const problems = await listProblems();
    last = problems;
    const hasStepped = Math.round((Date.parse(SystemTime) - Date.now()) / DAY_MS) === days;
    return hasStepped && problems.length === 0;
  }).catch((error) => Promise.reject(new Error(`${error.message}: ${JSON.stringify(last)}`)));
}

await t.test('a running swarm survives steps of its clocks', { skip }, async (t) => {
  const library = await must(['faketime', '-m', '-f', '+0', 'printenv', 'LD_PRELOAD']);
  const command = [
    ...['env', `LD_PRELOAD=${library.trim()}`, `FAKETIME_TIMESTAMP_FILE=${clockFile}`],
    ...['FAKETIME_CACHE_DURATION=1', 'DONT_FAKE_MONOTONIC=1', 'NO_FAKE_STAT=1', ...shoalArgv],
  ];
  const restart = async (node: string) => {
    await lab.lab.stopAgent(node);
    await lab.lab.startAgent(node, { command });
  };
  const epochDays = -Math.floor(Date.now() / DAY_MS);
  setClock(epochDays);
  await lab.lab.up({ nodes: 3, managers: 1, driver, swarm: false });
  for (const node of NODES) await restart(node);
  await shoal('swarm init --advertise-addr 10.213.0.11');
  for (const [node, role] of [
    ['node2', 'manager'],
    ['node3', 'worker'],
  ] as const) {
    const token = (await shoal(`swarm join-token -q ${role}`)).trim();
    await bed.sh(node, `shoal swarm join --token ${token} 10.213.0.11:2377`);
  }
  await shoal('service create --name still --mode global host sleep 900');
  await shoal(`service create --name web --replicas 2 --update-monitor 1s -p 8080:80 ${SERVER}`);
  const tasks = await listTasks('still');

  const steps = [
    ['the correction of 1970', 0, 'node3'],
    ['a year forwards', 365, 'node2'],
    ['a year back', 0, 'node1'],
  ] as const;
  for (const [name, days, restarted] of steps)
    await t.test(name, async (t) => {
      setClock(days);
      await untilHealthy(days);
      // New connections need valid certificates, and a manager's restart causes an election.
      await restart(restarted);
      await untilHealthy(days);
      await shoal('service update --force web');
      const created = await shoal('service ps -q --filter desired-state=running web');
      t.equal(created.trim().split('\n').length, 2, 'an update completes');
      t.strictSame(await listTasks('still'), tasks, 'no other task is replaced');
    });

  await t.test('an expired root certificate is replaced as advised', async (t) => {
    const days = 25 * 365;
    setClock(days);
    const { remedy } = await until('it is reported', WAIT_MS, async () =>
      (await listProblems()).find(({ summary }) => /root certificate expired/.test(summary)),
    );
    for (const node of ['node2', 'node3']) await restart(node);
    await until('the quorum is back', WAIT_MS, async () =>
      (await listProblems()).every(({ code }) => code === 'certificate_expiry'),
    );
    await bed.sh('node1', findCommands(remedy).join(' && '));
    await untilHealthy(days);
    t.strictSame(await listTasks('still'), tasks);
  });

  await t.test('a rotation that waits for a node is reported', async (t) => {
    await lab.lab.stopAgent('node3');
    await shoal('swarm ca --rotate --detach');
    const findStuck = async () =>
      (await listProblems()).find(({ code }) => code === 'ca_rotation_stuck');
    const { summary, remedy } = await until('it is reported', WAIT_MS, findStuck);
    t.equal(summary, 'the CA rotation waits for node3');
    await bed.sh('node1', findCommands(remedy).join(' && '));
    await until('the rotation ends', WAIT_MS, async () => {
      const swarm = (await lab.call('node1', 'GET', '/swarm')) as Record<string, unknown>;
      return swarm['RootRotationInProgress'] === false;
    });
    // The list of problems may be two seconds old.
    await until('the problem ends', EVENT_TIMEOUT_MS, async () => !(await findStuck()));
  });
});
