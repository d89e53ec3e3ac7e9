/** Deploys a fleet to simulated nodes with the real command, and measures each step. */
import { execFile, fork } from 'node:child_process';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { sumOf } from '../../src/base/collections.ts';
import { builtProgram } from '../../src/base/io/package-root.ts';
import type { Manager } from '../../src/control/index.ts';
import { progress } from '../../test/support/command-line.ts';
import { until } from '../../test/support/until.ts';
import type { Note } from '../scale/lab.ts';
import type { NodeCalls } from './nodes.ts';
import { openSwarm } from './swarm.ts';

const WAIT = { timeoutMs: 300_000, pollMs: 200 };
const OFFLINE_EVERY = 10;
/** The managers batch the withdrawals of grants for this long, which is part of a rollout's traffic. */
const WITHDRAWAL_MS = 31_000;
const TICKS_PER_SECOND = 100;

export interface RolloutOptions {
  readonly parallel: number;
  /** One service of each site joins a network that all sites share. */
  readonly isShared: boolean;
}

function composeFile(release: number, isShared: boolean) {
  const service = (more: object = {}) => ({
    image: 'host',
    command: ['sleep', 'infinity'],
    environment: { RELEASE: `${release}`, SHOP: ['$', '{SITE}'].join('') },
    deploy: { update_config: { monitor: '500ms' } },
    ...more,
  });
  return {
    services: {
      web: service({ ports: ['8080:80'] }),
      till: service(),
      stock: service(),
      db: service({ secrets: ['password'] }),
      sync: service(isShared ? { networks: ['default', 'central'] } : {}),
    },
    secrets: { password: { content: 'not a secret' } },
    ...(isShared && { networks: { central: { external: true } } }),
  };
}

function startNodes() {
  const child = fork(builtProgram('bench/fleet/nodes.js'), {
    execArgv: ['--expose-gc'],
  });
  const exit = new AbortController();
  child.once('exit', () => exit.abort(new Error('the simulated nodes have exited')));
  const call = async <Name extends keyof NodeCalls>(
    name: Name,
    ...args: Parameters<NodeCalls[Name]>
  ) => {
    child.send([name, ...args]);
    const [[result]] = (await once(child, 'message', { signal: exit.signal })) as [[unknown]];
    return result as Awaited<ReturnType<NodeCalls[Name]>>;
  };
  return { call, close: () => child.kill() };
}

/** Counts the requests to this process's API server, and the bytes of its responses. */
function countRequests() {
  const sockets = new Set<Socket>();
  let requests = 0;
  const listener = (message: unknown) => {
    requests++;
    sockets.add((message as { request: IncomingMessage }).request.socket);
  };
  subscribe('http.server.request.start', listener);
  return {
    read: () => ({ requests, bytes: sumOf([...sockets], (one) => one.bytesWritten) }),
    close: () => unsubscribe('http.server.request.start', listener),
  };
}

/** Returns the CPU time of the child processes that have ended. */
function readChildSeconds(): number {
  const fields = readFileSync('/proc/self/stat', 'utf8').split(') ')[1]?.split(' ') ?? [];
  return (Number(fields[13]) + Number(fields[14])) / TICKS_PER_SECOND;
}

const runsRelease = (manager: Manager, release: number) =>
  manager
    .tasks()
    .filter(({ status }) => status.state === 'running')
    .filter(({ spec }) => spec.container.env?.includes(`RELEASE=${release}`)).length;

export async function measureRollouts(
  dir: string,
  count: number,
  { parallel, isShared }: RolloutOptions,
  note: Note,
): Promise<void> {
  const { manager, address, socketPath, close } = await openSwarm(dir);
  const [nodes, api] = [startNodes(), countRequests()];
  const sites = Array.from({ length: count }, (_, i) => `s${String(i).padStart(3, '0')}`);
  const offline = sites.filter((_, i) => i % OFFLINE_EVERY === OFFLINE_EVERY - 1);
  const [observed = ''] = sites;
  const tasksOf = (siteCount: number) => 5 * siteCount;

  const shoal = (...args: string[]) =>
    new Promise<{ code: unknown; output: string }>((resolve) => {
      const argv = [builtProgram('main.js'), ...args, '--socket', socketPath];
      execFile(process.execPath, argv, { cwd: dir }, (error, stdout, stderr) =>
        resolve({ code: error?.code ?? 0, output: stdout + stderr }),
      );
    });
  const must = async (finished: ReturnType<typeof shoal>) => {
    const { code, output } = await finished;
    if (code !== 0) throw new Error(`shoal has exited with ${code}:\n${output}`);
  };
  const deploy = (release: number, ...flags: string[]) => {
    const file = join(dir, 'compose.yml');
    writeFileSync(file, JSON.stringify(composeFile(release, isShared)));
    return shoal(
      'stack',
      'deploy',
      '-c',
      file,
      '--per',
      'site',
      '--parallel',
      `${parallel}`,
      ...flags,
      'shop',
    );
  };
  const label = async (hostname: string, labels: Record<string, string>) => {
    const node = manager.nodes().find(({ description }) => description.hostname === hostname);
    if (node) await manager.updateNode(node.id, node.version, { ...node.spec, labels });
  };
  const untilReady = (ready: number) =>
    until(`${ready} sites are ready, and the others down`, WAIT, () => {
      const states = manager.nodes().map(({ state }) => state);
      const countOf = (wanted: string) => states.filter((state) => state === wanted).length;
      return countOf('ready') === ready + 1 && countOf('down') === count - ready;
    });
  const readSession = async () => (await nodes.call('read', observed)).sessionBytes;
  const readCosts = () => {
    const { user, system } = process.cpuUsage();
    const { requests, bytes } = api.read();
    return {
      'time [s]': performance.now() / 1000,
      'manager [CPU s]': (user + system) / 1e6,
      'command [CPU s]': readChildSeconds(),
      'API requests': requests,
      'API responses [kB]': bytes / 1000,
      'Raft entries': manager.group.replica.raft.appliedIndex,
    };
  };
  const measure = async (step: string, play: () => Promise<unknown>) => {
    const before: Record<string, number> = readCosts();
    await play();
    progress(
      `${count} sites: ${step} took ${(readCosts()['time [s]'] - (before['time [s]'] ?? 0)).toFixed(0)} s`,
    );
    for (const [name, value] of Object.entries(readCosts()))
      note(`${step}: ${name}`, value - (before[name] ?? 0));
  };

  try {
    progress(`${count} sites: joining`);
    const emptyHeapBytes = await nodes.call('readHeapBytes');
    await nodes.call('join', sites, dir, manager.cluster().joinTokens.worker, address);
    await untilReady(count);
    for (const site of sites) await label(site, { site });
    if (isShared) await must(shoal('network', 'create', '--subnet', '10.254.0.0/16', 'central'));
    const { code, output } = await deploy(1, '--dry-run');
    if (code !== 0) {
      progress(output.trim());
      if (!output.includes('--ingress --subnet')) throw new Error('the dry run has failed');
      await must(shoal('network', 'rm', 'ingress'));
      await must(shoal('network', 'create', '--ingress', '--subnet', '10.255.0.0/16', 'ingress'));
    }
    await measure('first deployment', () => must(deploy(1)));
    await nodes.call('setOnline', offline, false);
    await label(observed, { site: observed, 'shoal.hold': 'shop' });
    await untilReady(count - offline.length);

    const [idleStartMs, idleStartBytes] = [performance.now(), await readSession()];
    await measure('unchanged', () => must(deploy(1)));
    await delay(idleStartMs + WITHDRAWAL_MS - performance.now());
    const [startMs, startBytes] = [performance.now(), await readSession()];
    const idleBytesPerMs = (startBytes - idleStartBytes) / (startMs - idleStartMs);
    await measure('release', () => must(deploy(2)));
    if (runsRelease(manager, 2) !== tasksOf(count - offline.length - 1))
      throw new Error('the release has not reached exactly the online sites that are not held');
    await delay(WITHDRAWAL_MS);
    const heartbeatBytes = idleBytesPerMs * (performance.now() - startMs);
    const { sessionBytes, storedBytes } = await nodes.call('read', observed);
    note('a site: idle session [B/s]', 1000 * idleBytesPerMs);
    note(
      "a site: session, other sites' release [kB]",
      (sessionBytes - startBytes - heartbeatBytes) / 1000,
    );
    note('a site: stored assignments [kB]', storedBytes / 1000);
    const heapBytes = (await nodes.call('readHeapBytes')) - emptyHeapBytes;
    note("a site: share of the nodes' heap, with their code [kB]", heapBytes / count / 1000);
    await measure('offline sites return', async () => {
      await nodes.call('setOnline', offline, true);
      await until(
        'they run the release',
        WAIT,
        () => runsRelease(manager, 2) === tasksOf(count - 1),
      );
    });
  } finally {
    api.close();
    nodes.close();
    await close();
  }
}
