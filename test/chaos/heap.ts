import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestLab } from '../e2e/support/lab.ts';
import { countOf, progress, readOptions } from '../support/command-line.ts';
import { requireRoot, requireTools } from '../support/require-tools.ts';
import { Results } from './cases.ts';
import { programPath } from './lab-programs.ts';
import { docker } from './services.ts';
import { withLab } from './with-lab.ts';

const SAMPLES = 40;
/** The store's history and the dispatcher's list of removals, which have an entry for each task, are full by then. */
const FILLING_STARTS = 16_500;
/** The trimming of those lists makes the heap swing by about as much. */
const GROWTH_BYTES_MAX = 1_000_000;
const SILENCE_MS_MAX = 120_000;
/** A task without a network starts several times as fast. */
const SERVICES = {
  plain: ['--replicas', '8'],
  wired: ['--replicas', '2', '--network', 'net', '--publish', '8000:80'],
} as const;

const HELP = `npm run chaos -- heap: the agent's heap must reach a plateau while tasks keep failing

One manager runs two services whose tasks print a line and fail, one of them on an encrypted network and with a published
port. Both logs are followed, and their lines count the starts, but for tasks removed unread. The live heap is read ${SAMPLES} times. The samples after
${FILLING_STARTS} starts, when the bounded lists are full, are halved: the mean of the later ones may be ${GROWTH_BYTES_MAX / 1e6} MB above that of the earlier.

  --starts N  task starts (default 20000, in ten minutes on an idle host); too few give samples, but no verdict

Exit code 1: the heap grows; 2: wrong arguments or a missing tool.
`;

interface Sample {
  readonly starts: number;
  readonly bytes: number;
}

async function readHeapBytes(test: TestLab): Promise<number> {
  const options = JSON.stringify({ pid: test.lab.node('node1').agent?.pid });
  const node = [process.execPath, '--no-warnings', '--experimental-websocket'];
  return Number(await test.on('node1', ...node, programPath('live-heap'), options));
}

async function measure(test: TestLab, total: number): Promise<Sample[]> {
  await docker(test, 'swarm', 'update', '--snapshot-interval', '1000', '--task-history-limit', '3');
  await docker(test, 'network', 'create', '--driver', 'overlay', '--opt', 'encrypted', 'net');
  let starts = 0;
  let startedAtMs = performance.now();
  for (const [name, flags] of Object.entries(SERVICES)) {
    const create = ['service', 'create', '--detach', '--no-resolve-image', '--name', name];
    const task = [
      '--restart-delay',
      '1ms',
      '--user=root',
      'host',
      'sh',
      '-c',
      'echo started; exit 1',
    ];
    await docker(test, ...create, ...flags, ...task);
    const follower = spawn('docker', ['service', 'logs', '--follow', '--raw', name], {
      env: { ...process.env, ...test.lab.envOf('node1') },
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    test.ending.addEventListener('abort', () => follower.kill());
    createInterface(follower.stdout).on('line', () => {
      starts += 1;
      startedAtMs = performance.now();
    });
  }
  const samples: Sample[] = [];
  for (let i = 1; i <= SAMPLES; i++) {
    while (starts < (total * i) / SAMPLES) {
      if (performance.now() - startedAtMs > SILENCE_MS_MAX) throw new Error('the logs are silent');
      await delay(200);
    }
    const sample = { starts, bytes: await readHeapBytes(test) };
    progress(`${sample.starts} starts: ${formatMb(sample.bytes)}`);
    samples.push(sample);
  }
  return samples;
}

const formatMb = (bytes: number) => `${(bytes / 1e6).toFixed(1)} MB`;
const meanBytes = (samples: readonly Sample[]) =>
  samples.reduce((sum, { bytes }) => sum + bytes, 0) / samples.length;

export async function heap(args: string[]): Promise<void> {
  const values = readOptions(HELP, { starts: { type: 'string', default: '20000' } }, args);
  const total = countOf('starts', values.starts);
  requireRoot();
  requireTools(['ip', 'nsenter', 'docker']);
  const results = new Results(false);
  await withLab({ nodes: 1, keep: false }, async (test) => {
    const full = (await measure(test, total)).filter(({ starts }) => starts >= FILLING_STARTS);
    if (full.length < 2) return;
    const half = Math.floor(full.length / 2);
    const [earlier, later] = [meanBytes(full.slice(0, half)), meanBytes(full.slice(half))];
    const text = `${formatMb(earlier)}, then ${formatMb(later)}`;
    results.add({ name: 'plateau', isGood: later - earlier <= GROWTH_BYTES_MAX, text });
  });
  results.finish();
}
