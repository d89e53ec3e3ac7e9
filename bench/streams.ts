import { createHash, randomBytes } from 'node:crypto';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { packageRoot } from '../src/base/io/package-root.ts';
import { Lab } from '../src/lab/lab.ts';
import { makeTempDir } from '../test/support/cleanup/index.ts';
import {
  countOf,
  interruption,
  namesOf,
  progress,
  readOptions,
} from '../test/support/command-line.ts';
import { schedulerNanosOf } from '../test/support/proc.ts';
import { requireRoot, requireTools } from '../test/support/require-tools.ts';
import { type Round, type Swarm, TRANSFERS } from './streams/transfers.ts';
import { type Build, readBuild } from './support/other-build.ts';
import {
  describe,
  machineInfo,
  measureRounds,
  ownVersions,
  printFigures,
  printRatios,
  writeReport,
} from './support/report.ts';
import { type PairedRatios, pairRatio } from './support/statistics.ts';

type Part = keyof typeof TRANSFERS;
const PARTS = Object.keys(TRANSFERS) as Part[];

const HELP = `shoal bench streams: the CPU time of two agents for each GB that streams through them

  --parts LIST    of ${PARTS.join(', ')} (default: all)
  --megabytes N   size of an image, a volume or a download (default 100)
  --rounds N      rounds of each part (default 6)
  --other DIR     a built checkout to compare with
  --json FILE     write the results as JSON
`;

const UNITS = { cpu: 'CPU s/GB', hash: 'CPU s/GB', peak: 'MiB' };
/** An agent writes its code cache and gives back memory within this time of its join. */
const SETTLE_MS = 12_000;
const HASHED = randomBytes(1 << 18);
const HASHES = 400;

const signal = interruption();

/** Returns the CPU seconds per GB of one pass of SHA-256. */
function measureHash(): number {
  const hash = createHash('sha256');
  const before = process.cpuUsage();
  for (let count = 0; count < HASHES; count++) hash.update(HASHED);
  const { user, system } = process.cpuUsage(before);
  return ((user + system) * 1_000) / (HASHES * HASHED.length);
}

const readPeakMib = (pid: number) =>
  Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024;

async function measure({ lab }: Swarm, step: () => Promise<number>) {
  const pids = ['node1', 'node2'].flatMap((name) => lab.node(name).agent?.pid ?? []);
  // This resets the peak of the resident size (proc(5)).
  for (const pid of pids) writeFileSync(`/proc/${pid}/clear_refs`, '5');
  const beforeNanos = schedulerNanosOf(pids);
  const bytes = await step();
  const cpu = (schedulerNanosOf(pids) - beforeNanos) / bytes;
  return { cpu, hash: measureHash(), peak: Math.max(...pids.map(readPeakMib)) };
}

async function measurePart(part: Part, swarms: readonly Swarm[], bytes: number, rounds: number) {
  const paths: { name: string; title: string; swarm: Swarm; prepare: Round }[] = [];
  for (const [at, swarm] of swarms.entries()) {
    const name = at === 0 ? part : `other-${part}`;
    paths.push({ name, title: name, swarm, prepare: await TRANSFERS[part](swarm, bytes) });
  }
  let count = 0;
  const figures = await measureRounds(paths, rounds, signal, '', async ({ swarm, prepare }) =>
    measure(swarm, await prepare(++count)),
  );
  printFigures(paths, UNITS, figures);
  const [own, other] = paths.map(({ name }) => figures.get(name));
  const [toHash, toOther] = [pairRatio(own?.cpu, own?.hash), pairRatio(own?.cpu, other?.cpu)];
  const ratios: PairedRatios = {
    ...(toHash && { 'to one pass of SHA-256': toHash }),
    ...(toOther && { 'to the other build': toOther }),
  };
  printRatios({ [part]: ratios });
  return { figures: Object.fromEntries(figures), ratios };
}

async function main(): Promise<void> {
  const values = readOptions(HELP, {
    parts: { type: 'string', default: PARTS.join() },
    megabytes: { type: 'string', default: '100' },
    rounds: { type: 'string', default: '6' },
    other: { type: 'string' },
    json: { type: 'string' },
  });
  const chosen = namesOf('parts', values.parts, PARTS);
  const parts = PARTS.filter((part) => chosen.includes(part));
  const megabytes = countOf('megabytes', values.megabytes, { min: 1, max: 2_000 });
  const rounds = countOf('rounds', values.rounds, { min: 1, max: 100 });
  const builds: Build[] = [{ dir: packageRoot() }];
  if (values.other !== undefined) builds.push(readBuild('other', values.other));
  const engine = parts.includes('image') ? 'docker' : undefined;
  requireRoot();
  requireTools(['ip', 'nsenter']);
  if (engine) requireTools(['dockerd', 'docker', 'busybox']);
  if (parts.includes('backup')) requireTools(['restic']);
  const swarms = builds.map((build): Swarm => {
    const dir = makeTempDir('shoal-streams-', '/var/tmp');
    return { build, dir, signal, lab: new Lab({ dir: join(dir, 'lab') }) };
  });
  try {
    for (const { lab, build } of swarms) {
      // Without the lab's own settings, `bin/shoal` applies those of its build.
      const command = ['env', '-u', 'SHOAL_LEAN', join(build.dir, 'bin/shoal')];
      await lab.up({ nodes: 2, engine, command, signal });
    }
    await delay(SETTLE_MS, undefined, { signal });
    console.log(describe(machineInfo(), ownVersions()));
    const results: Partial<Record<Part, Awaited<ReturnType<typeof measurePart>>>> = {};
    for (const part of parts)
      results[part] = await measurePart(part, swarms, megabytes * 1e6, rounds);
    const report = { machine: machineInfo(), versions: ownVersions(), megabytes, results };
    writeReport(values, report, 'streams', []);
  } finally {
    for (const { lab, dir } of swarms) {
      await lab.down();
      rmSync(dir, { recursive: true, force: true });
    }
  }
}

await main().catch((error: Error) => {
  progress(error.message);
  process.exitCode = signal.aborted ? 130 : 1;
});
