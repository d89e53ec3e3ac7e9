import { mkdirSync, readFileSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { AgentClient } from '../src/cli/client/agent-client.ts';
import { Lab } from '../src/lab/lab.ts';
import { netnsPath } from '../src/lab/tools.ts';
import { makeTempDir } from '../test/support/cleanup/index.ts';
import {
  countOf,
  interruption,
  namesOf,
  progress,
  readOptions,
} from '../test/support/command-line.ts';
import { TestEngine } from '../test/support/engine.ts';
import { importImage } from '../test/support/image.ts';
import { ENGINE_TOOLS, requireRoot, requireTools } from '../test/support/require-tools.ts';
import { run, tryRun } from '../test/support/run.ts';
import {
  describe,
  machineInfo,
  printTable,
  versionsWithDocker,
  writeReport,
} from './support/report.ts';

const HELP = `shoal bench wear: the bytes that a crash loop writes to an ext4 disk

  --cases LIST  of plain, pinned, anonymous, container (default: all, at the same time)
  --rounds N    attempts to measure, a minute each, after three minutes of backing off (default 3)
  --json FILE   write the results as JSON

The exit code is 1 if Shoal writes more than 200 MB a day in any case.
`;

const CASES = ['plain', 'pinned', 'anonymous', 'container'] as const;
type Case = (typeof CASES)[number];

const ATTEMPTS_A_DAY = 1440;
const DAILY_BYTES_MAX = 200e6;
/** From this attempt on the delay is a minute, and the task history is full, so each attempt removes an older one. */
const STEADY_ATTEMPT = 6;
const ATTEMPT_MS_MAX = 180_000;
/** ext4 commits its journal within 5 s, and the kernel writes other pages back within 35 s. */
const SETTLE_MS = 40_000;
const IMAGE = 'wear:1';

const signal = interruption();

/** An ext4 file system with the default options, on a loop device of its own. */
class Disk {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
    mkdirSync(path, { recursive: true });
    run('truncate', '-s', '1G', `${path}.img`);
    run('mkfs.ext4', '-q', '-E', 'lazy_itable_init=0,lazy_journal_init=0', `${path}.img`);
    run('mount', '-o', 'loop', `${path}.img`, path);
  }

  readWrittenBytes(): number {
    const device = basename(run('findmnt', '-no', 'SOURCE', this.#path).trim());
    return 512 * Number(readFileSync(`/sys/block/${device}/stat`, 'utf8').trim().split(/\s+/)[6]);
  }

  unmount(): void {
    tryRun('umount', '-l', this.#path);
  }
}

async function createLoop(client: AgentClient, name: Case): Promise<void> {
  const volume = { Type: 'volume', Target: '/data', ...(name === 'pinned' && { Source: 'data' }) };
  await client.call('POST', '/networks/create', { Name: 'net', Driver: 'overlay' });
  await client.call('POST', '/services/create', {
    Name: 'loop',
    Labels: name === 'pinned' ? { 'shoal.volumes': 'pinned' } : {},
    TaskTemplate: {
      ContainerSpec: {
        Image: name === 'container' ? IMAGE : 'host',
        Command: ['sh', '-c', 'echo cannot start; exit 1'],
        Mounts: name === 'pinned' || name === 'anonymous' ? [volume] : [],
      },
      Networks: [{ Target: 'net' }],
    },
  });
}

/** Returns the bytes of one attempt for each disk. Both readings are taken at the same point between two attempts. */
async function measure(client: AgentClient, disks: readonly Disk[], rounds: number) {
  const failed = new Set<string>();
  const readAfter = async (attempts: number) => {
    const endMs = Date.now() + (attempts - failed.size) * ATTEMPT_MS_MAX;
    while (failed.size < attempts) {
      if (Date.now() > endMs) throw new Error(`only ${failed.size} attempts have failed`);
      await delay(2000, undefined, { signal });
      const tasks = await client.call('GET', '/tasks');
      for (const { ID, Status } of tasks as { ID: string; Status: { State: string } }[])
        if (Status.State === 'failed') failed.add(ID);
    }
    await delay(SETTLE_MS, undefined, { signal });
    return disks.map((disk) => disk.readWrittenBytes());
  };
  const before = await readAfter(STEADY_ATTEMPT);
  const after = await readAfter(STEADY_ATTEMPT + rounds);
  return after.map((bytes, i) => (bytes - (before[i] ?? 0)) / rounds);
}

async function runCase(name: Case, rounds: number) {
  const dir = makeTempDir('shoal-wear-');
  const lab = new Lab({ dir });
  const disks: Disk[] = [];
  let engine: TestEngine | undefined;
  try {
    disks.push(new Disk(join(dir, 'node1')));
    await lab.raise({ nodes: 1 });
    const { netns, socket } = lab.node('node1');
    if (name === 'container') {
      disks.push(new Disk(join(dir, 'engine/data')));
      engine = new TestEngine({ dir: join(dir, 'engine'), netns: netnsPath(netns) });
      await engine.start();
      importImage([engine.socket], IMAGE);
    }
    await lab.up({
      signal,
      extraFlags: engine && ['--engine-socket', engine.socket],
    });
    const client = new AgentClient(socket);
    await createLoop(client, name);
    progress(`${name}: backing off`);
    const [bytes = 0, engineBytes] = await measure(client, disks, rounds);
    return { name, bytes, engineBytes };
  } finally {
    // `down` ends the tasks, and then fails to delete the mount point.
    await lab.down().catch(() => {});
    await engine?.stop();
    for (const disk of disks) disk.unmount();
    await engine?.remove();
    await lab.down();
    rmSync(dir, { recursive: true, force: true });
  }
}

async function main(): Promise<void> {
  const values = readOptions(HELP, {
    cases: { type: 'string', default: CASES.join() },
    rounds: { type: 'string', default: '3' },
    json: { type: 'string' },
  });
  const cases = namesOf('cases', values.cases, CASES);
  const rounds = countOf('rounds', values.rounds, { min: 1, max: 1000 });
  requireRoot();
  requireTools(['ip', 'nsenter', ...(cases.includes('container') ? ENGINE_TOOLS : [])]);
  // Nothing must be pulled: a lab reaches no registry.
  process.env['DOCKER_SERVICE_PREFER_OFFLINE_IMAGE'] = '1';
  const settled = await Promise.allSettled(cases.map((name) => runCase(name, rounds)));
  const results = settled.flatMap((one) => (one.status === 'fulfilled' ? one.value : []));
  const kB = (bytes: number | undefined) => (bytes === undefined ? '' : (bytes / 1e3).toFixed(0));
  console.log(describe(machineInfo(), versionsWithDocker()));
  printTable([
    ['', 'kB an attempt', 'MB a day', "the engine's kB an attempt"],
    ...results.map(({ name, bytes, engineBytes }) => [
      name,
      kB(bytes),
      ((bytes * ATTEMPTS_A_DAY) / 1e6).toFixed(0),
      kB(engineBytes),
    ]),
  ]);
  for (const one of settled) if (one.status === 'rejected') throw one.reason;
  writeReport(values, { machine: machineInfo(), results }, 'wear', []);
  process.exitCode = results.every(({ bytes }) => bytes * ATTEMPTS_A_DAY < DAILY_BYTES_MAX) ? 0 : 1;
}

await main().catch((error: Error) => {
  progress(error.message);
  process.exitCode = signal.aborted ? 130 : 1;
});
