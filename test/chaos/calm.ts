import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { builtProgram } from '../../src/base/io/package-root.ts';
import type { Overview } from '../../src/health/problems/index.ts';
import type { Lab } from '../../src/lab/lab.ts';
import { netnsPath, runIp } from '../../src/lab/tools.ts';
import { ownProcesses } from '../support/cleanup/index.ts';
import { countOf, numberOf, progress, readOptions } from '../support/command-line.ts';
import { requireRoot, requireTools } from '../support/require-tools.ts';
import { execute } from '../support/run.ts';
import { bodyOf, call, closeConnections } from './api.ts';
import { CalmChecker } from './calm/checker.ts';
import { CalmStack, listOutsideTargets, peerArgv } from './calm/stack.ts';
import { COMMON_HELP, COMMON_OPTIONS, commonFlags, Results } from './cases.ts';
import { withLab } from './with-lab.ts';

const POLL_MS = 3000;
const ANSWER_MS_MAX = 15_000;
const DEPLOY_MS_MAX = 360_000;
/** The stack rests this long between two changes. */
const PAUSE_MS = 20_000;
const OUTSIDE_ADDRESS = '203.0.113.9';
const IN_OWN_MOUNTS = 'SHOAL_CALM_HAS_OWN_MOUNTS';

/** The agents ask the name server of /etc/resolv.conf, which may be a link into /run. */
const MOUNT_SCRIPT = `set -e
mount -t tmpfs tmpfs /run
echo nameserver ${OUTSIDE_ADDRESS} >/run/calm-resolv.conf
conf=$(readlink -m /etc/resolv.conf)
case $conf in /run/*) mkdir -p "\${conf%/*}"; touch "$conf" ;; esac
mount --bind /run/calm-resolv.conf "$conf"
exec "$@"`;

const HELP = `npm run chaos -- calm: healthy load with updates must give no failure in status, and no rollback

Three nodes serve clients by VIP, published port and host name, with long polls, receivers that never answer, a name
server and a web server outside, a denied client and a job. The stack is updated, scaled and deployed again in turn.
Each failure and warning is printed with its time, the clients' own counts and the load average.

  --minutes N    length of the run (default 60)
  --busy N       starve the machine with N busy processes, which end with the run
${COMMON_HELP}
Exit code 1: status had a failure, a deployment failed or was rolled back, or clients were not served; 2: wrong
arguments or a missing tool.
`;

function readFlags(args: string[]) {
  const { only: _, ...common } = COMMON_OPTIONS;
  const own = { minutes: { type: 'string', default: '60' }, busy: { type: 'string' } } as const;
  const values = readOptions(HELP, { ...common, ...own }, args);
  return {
    ...commonFlags(values, []),
    runMs: 60_000 * numberOf('minutes', values.minutes, { min: 1, max: 1440 }),
    busy: values.busy === undefined ? 0 : countOf('busy', values.busy, { min: 1, max: 64 }),
  };
}

/** Runs this program again in a mount namespace of its own. In its own session it gets each signal only once. */
async function runInOwnMounts(keep: boolean): Promise<void> {
  if (!keep) ownProcesses();
  const shell = ['sh', '-c', MOUNT_SCRIPT, 'sh', ...process.argv];
  const child = spawn('unshare', ['--mount', '--propagation', 'slave', ...shell], {
    detached: true,
    stdio: ['ignore', 'inherit', 'inherit'],
    env: { ...process.env, [IN_OWN_MOUNTS]: '1' },
  });
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
    process.on(signal, () => child.killed || child.kill(signal));
  const [code] = await once(child, 'close');
  process.exitCode = code ?? 1;
}

/** The scheduler shares processors by session, so each has its own. `timeout` ends it even if this program is killed. */
function starve(count: number, ms: number): () => void {
  const argv = [String(Math.ceil(ms / 1000)), 'sh', '-c', 'while :; do :; done'];
  const all = Array.from({ length: count }, () =>
    spawn('timeout', argv, { detached: true, stdio: 'ignore' }),
  );
  const stop = () => {
    for (const child of all) child.kill();
  };
  process.once('exit', stop);
  return stop;
}

const wireOf = (lab: Lab) => lab.node('node1').netns.replace(/node1$/, 'wire');

/** The lab's wire becomes the nodes' router. It has the outside's address, and no way further. */
async function addOutside(lab: Lab): Promise<void> {
  const gateway = lab.node('node1').address.replace(/\d+$/, '1');
  await runIp(wireOf(lab), [
    'link set lo up',
    `address add ${gateway}/24 dev br0`,
    `address add ${OUTSIDE_ADDRESS}/32 dev lo`,
  ]);
  for (const { netns } of lab.nodes) await runIp(netns, [`route replace default via ${gateway}`]);
}

function startOutside(lab: Lab, checker: CalmChecker) {
  const targets = listOutsideTargets(lab.nodes.map(({ address }) => address));
  const argv = peerArgv({ role: 'outside', address: OUTSIDE_ADDRESS, targets });
  const { stdin, stdout } = spawn('nsenter', [`--net=${netnsPath(wireOf(lab))}`, ...argv], {
    detached: true,
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  createInterface(stdout).on('line', (line) => checker.noteCounts(JSON.parse(line)));
  return { startClients: () => stdin.write('\n'), stop: () => stdin.end() };
}

/** Reads the route from which `shoal status` prints its screen, which costs less than a start of the command. */
async function poll(lab: Lab, checker: CalmChecker, signal: AbortSignal): Promise<void> {
  for (; !signal.aborted; await delay(POLL_MS)) {
    const options = { timeoutMs: ANSWER_MS_MAX };
    const reply = await call(lab.node('node1').socket, 'GET', '/shoal/v1/overview', options);
    checker.notePoll(bodyOf<Overview>(reply));
  }
}

async function endure(lab: Lab, checker: CalmChecker, runMs: number, busy: number): Promise<void> {
  const shoal = (...words: string[]) =>
    execute([process.execPath, builtProgram('main.js'), ...words], {
      env: { ...lab.envOf('node1'), SHOAL_HOST: '' },
      timeoutMs: DEPLOY_MS_MAX,
    });
  const stack = new CalmStack();
  const deploy = async (change: string) => {
    const file = join(lab.dir, 'compose.yml');
    writeFileSync(file, stack.write());
    const { code, stderr } = await shoal('stack', 'deploy', '-c', file, '--wait', 'calm');
    checker.noteDeployment(change, code === 0 ? undefined : stderr.slice(-1000).trim());
    return code === 0;
  };
  const outside = startOutside(lab, checker);
  const ending = new AbortController();
  const polling = poll(lab, checker, ending.signal);
  let feed = () => {};
  try {
    if (!(await deploy('deploy the servers'))) return;
    stack.outside = OUTSIDE_ADDRESS;
    outside.startClients();
    await deploy('deploy the clients');
    feed = starve(busy, runMs + PAUSE_MS);
    for (const endMs = performance.now() + runMs; performance.now() < endMs; await delay(PAUSE_MS))
      await deploy(stack.change());
    progress(`the last status:\n${(await shoal('status', '--brief')).stdout}`);
  } finally {
    feed();
    ending.abort();
    await polling;
    outside.stop();
    closeConnections();
  }
}

export async function calm(args: string[]): Promise<void> {
  const { driver, keep, json, runMs, busy } = readFlags(args);
  requireRoot();
  requireTools(['caddy', 'unshare', 'nsenter']);
  if (process.env[IN_OWN_MOUNTS] === undefined) return runInOwnMounts(keep);
  const checker: CalmChecker = new CalmChecker((text) => {
    const time = new Date().toTimeString().slice(0, 8);
    progress(`${time} ${text} [${checker.describeClients()}; load ${loadavg()[0]?.toFixed(1)}]`);
  });
  await withLab({ nodes: 3, driver, keep, rewire: addOutside }, ({ lab }) =>
    endure(lab, checker, runMs, busy),
  );
  const results = new Results(json);
  for (const result of checker.results()) results.add(result);
  results.finish();
}
