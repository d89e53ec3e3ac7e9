import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { builtProgram } from '../src/base/io/package-root.ts';
import { readOrEmpty } from '../src/base/io/read-or-empty.ts';
import { AgentClient } from '../src/cli/client/agent-client.ts';
import { Lab } from '../src/lab/lab.ts';
import { makeTempDir } from '../test/support/cleanup/index.ts';
import { countOf, interruption, progress, readOptions } from '../test/support/command-line.ts';
import { childrenOf, rssBytesOf } from '../test/support/proc.ts';
import { requireRoot, requireTools } from '../test/support/require-tools.ts';
import { outputOf } from '../test/support/run.ts';
import { until } from '../test/support/until.ts';
import { describe, machineInfo, ownVersions, printTable, writeReport } from './support/report.ts';

const HELP = `shoal bench backup: the pause and the agent's memory while a volume is backed up under write load

  --gigabytes N  size of the volume (default 1); needs twice as much free space
  --hot N        megabytes of files that the task keeps changing (default 200)
  --dir DIR      a directory on the filesystem to measure (default /var/tmp)
  --rounds N     backups to measure (default 1)
  --json FILE    write the results as JSON
`;

const FILE_MEGABYTES = 100;
const SAMPLE_MS = 100;
const BACKUP_MS_MAX = 3_600_000;

const signal = interruption();

/** Appends each stall of more than 20 ms to the file `stalls`. */
const writerScript = (hotFiles: number) => `
  const files = Array.from({ length: ${hotFiles} }, (_, index) => fs.openSync('/mnt/' + index, 'r+'));
  const { randomBytes, randomInt } = require('crypto');
  const stalls = fs.openSync('/mnt/stalls', 'a');
  let lastMs = Date.now();
  setInterval(() => {
    const stallMs = Date.now() - lastMs;
    lastMs += stallMs;
    if (stallMs > 20) fs.writeSync(stalls, stallMs + ' ');
    const page = randomInt(${Math.floor((FILE_MEGABYTES * 1e6) / 8192)});
    fs.writeSync(files[randomInt(files.length)], randomBytes(8192), 0, 8192, page * 8192);
  }, 5);`;

async function startWriter(client: AgentClient, volume: string, files: number, hotFiles: number) {
  mkdirSync(volume, { recursive: true });
  const contents = Buffer.alloc(FILE_MEGABYTES * 1e6, randomBytes(4e6));
  for (let index = 0; index < files; index++)
    await writeFile(join(volume, `${index}`), contents, { flush: true, signal });
  await client.call('POST', '/services/create', {
    Name: 'db',
    Labels: { 'shoal.volumes': 'pinned' },
    TaskTemplate: {
      ContainerSpec: {
        Image: 'host',
        User: 'root',
        Command: [process.execPath, '-e', writerScript(hotFiles)],
        Mounts: [{ Type: 'volume', Source: 'data', Target: '/mnt' }],
      },
    },
  });
  await until('the writer runs', { timeoutMs: 120_000, signal }, () =>
    existsSync(join(volume, 'stalls')),
  );
}

/** Returns the peaks while `backUp` runs. */
async function sampleAgent(client: AgentClient, pid: number, backUp: () => Promise<unknown>) {
  const peaks = { idleBytes: rssBytesOf([pid]), agentBytes: 0, copierBytes: 0, pingMs: 0 };
  const done = backUp().then(() => true);
  done.catch(() => {});
  while (!(await Promise.race([done, delay(SAMPLE_MS, false, { signal })]))) {
    const copiers = childrenOf(pid)
      .filter((child) => readOrEmpty(`/proc/${child}/cmdline`).includes('volume-copier'))
      .flatMap((child) => [child, ...childrenOf(child)]);
    peaks.agentBytes = Math.max(peaks.agentBytes, rssBytesOf([pid]));
    peaks.copierBytes = Math.max(peaks.copierBytes, rssBytesOf(copiers) || 0);
    const startMs = performance.now();
    await client.call('GET', '/version');
    peaks.pingMs = Math.max(peaks.pingMs, performance.now() - startMs);
  }
  return peaks;
}

async function measure(parent: string, files: number, hotFiles: number, rounds: number) {
  const dir = makeTempDir('shoal-backup-', parent);
  const lab = new Lab({ dir: join(dir, 'lab') });
  try {
    const { nodes } = await lab.up({ nodes: 1, signal });
    const { socket, dataDir } = lab.node('node1');
    const client = new AgentClient(socket);
    const backup = (...args: string[]) =>
      outputOf([process.execPath, builtProgram('main.js'), 'backup', ...args, '--socket', socket], {
        timeoutMs: BACKUP_MS_MAX,
      });
    const volume = join(dataDir, 'host/volumes/data/_data');
    await startWriter(client, volume, files, hotFiles);
    writeFileSync(join(dir, 'password'), randomBytes(16).toString('hex'), { mode: 0o600 });
    const flags = ['--image', 'host', '--schedule', 'never', '--verify', 'sample'];
    await backup(
      'setup',
      join(dir, 'repository'),
      '--password-file',
      join(dir, 'password'),
      ...flags,
    );
    const results = [];
    for (let round = 1; round <= rounds; round++) {
      progress(`backup ${round} of ${rounds}`);
      writeFileSync(join(volume, 'stalls'), '');
      const peaks = await sampleAgent(client, nodes[0]?.pid ?? 0, () => backup('run'));
      const { items } = await client.call('GET', '/shoal/v1/backup');
      const pauseMs = Math.max(...items.map(({ success }) => success?.pauseMs ?? 0));
      const stallMs = Math.max(
        ...readFileSync(join(volume, 'stalls'), 'utf8').split(' ').map(Number),
      );
      results.push({ pauseMs, stallMs, ...peaks, load: loadavg()[0] ?? 0 });
    }
    const tasks = (await client.call('GET', '/tasks')) as unknown[];
    if (tasks.length !== 1) throw new Error('the task was replaced');
    return results;
  } finally {
    await lab.down();
  }
}

async function main(): Promise<void> {
  const values = readOptions(HELP, {
    gigabytes: { type: 'string', default: '1' },
    hot: { type: 'string', default: '200' },
    dir: { type: 'string', default: '/var/tmp' },
    rounds: { type: 'string', default: '1' },
    json: { type: 'string' },
  });
  const megabytes = 1_000 * countOf('gigabytes', values.gigabytes, { min: 1, max: 1_000 });
  const hotMegabytes = countOf('hot', values.hot, { min: 1, max: megabytes });
  const rounds = countOf('rounds', values.rounds, { min: 1, max: 100 });
  requireRoot();
  requireTools(['ip', 'nsenter', 'restic']);
  const toFiles = (count: number) => Math.ceil(count / FILE_MEGABYTES);
  const results = await measure(values.dir, toFiles(megabytes), toFiles(hotMegabytes), rounds);
  console.log(describe(machineInfo(), ownVersions()));
  printTable([
    ['pause, ms', 'longest stall', 'slowest ping', 'agent before, MB', 'peak', 'copier', 'load'],
    ...results.map(({ pauseMs, stallMs, pingMs, idleBytes, agentBytes, copierBytes, load }) =>
      [pauseMs, stallMs, pingMs, idleBytes / 1e6, agentBytes / 1e6, copierBytes / 1e6, load].map(
        (value) => value.toFixed(0),
      ),
    ),
  ]);
  writeReport(values, { machine: machineInfo(), megabytes, hotMegabytes, results }, 'backup', []);
}

await main().catch((error: Error) => {
  progress(error.message);
  process.exitCode = signal.aborted ? 130 : 1;
});
