import { randomBytes } from 'node:crypto';
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { sumOf } from '../src/base/collections.ts';
import { MEMORY_FLAGS } from '../src/base/io/memory-settings.ts';
import { makeTempDir } from '../test/support/cleanup/index.ts';
import {
  countOf,
  interruption,
  namesOf,
  numberOf,
  progress,
  readOptions,
} from '../test/support/command-line.ts';
import { ENGINE_TOOLS, requireRoot, requireTools } from '../test/support/require-tools.ts';
import { openDocker } from './services/docker.ts';
import { openShoal } from './services/shoal.ts';
import type { BenchSwarm } from './services/swarm.ts';
import { mainOf, readBuild } from './support/other-build.ts';
import {
  describe,
  machineInfo,
  panelsOf,
  printFigures,
  printRatios,
  versionsWithDocker,
  writeReport,
} from './support/report.ts';
import { figureOf, mapValues, type PairedRatios, pairRatio } from './support/statistics.ts';

const HELP = `shoal bench managers: the cost of three managers compared with Docker Swarm, in one run

Three managers of each, in network namespaces. Figures are sums over the three nodes: agent and data process for Shoal,
dockerd and containerd for Docker. Needs root, and unless --only shoal is given, docker.io and busybox-static.

  --parts LIST   idle,memory (default: all)
                   idle: CPU time without requests, measured for all swarms concurrently
                   memory: resident memory after each round of creating and removing configs
  --rounds N     rounds of each part (default 12); confidence intervals need 6 or more
  --settle N     seconds between the start and the first idle round (default 100)
  --seconds N    duration of an idle round (default 6)
  --only NAME    docker or shoal
  --other DIR    also measure the built checkout in DIR, as other-shoal
  --json FILE    write all results as JSON
  --html FILE    write a page with plots
`;

const PARTS = ['idle', 'memory'] as const;
const NAMES = ['docker', 'shoal'] as const;
const UNITS = { idle: '% of a core', memory: 'MB' };
const NODES = [0, 1, 2];
/** One round writes about 7 MB to Shoal's log, and leaves the store as small as it was. */
const LOAD = { clients: 8, configsPerClient: 40, configBytes: 16_384 };

interface Subject {
  readonly name: string;
  readonly title: string;
  readonly swarm: BenchSwarm;
  readonly samples: Record<keyof typeof UNITS, number[]>;
}

const flags = readOptions(HELP, {
  parts: { type: 'string', default: PARTS.join(',') },
  rounds: { type: 'string', default: '12' },
  settle: { type: 'string', default: '100' },
  seconds: { type: 'string', default: '6' },
  only: { type: 'string', default: NAMES.join(',') },
  other: { type: 'string' },
  json: { type: 'string' },
  html: { type: 'string' },
});
const parts = namesOf('parts', flags.parts, PARTS);
const rounds = countOf('rounds', flags.rounds);
const settleMs = 1000 * numberOf('settle', flags.settle);
const roundMs = 1000 * numberOf('seconds', flags.seconds);
const other = flags.other === undefined ? undefined : readBuild('other', flags.other);
const names = [...namesOf('only', flags.only, NAMES), ...(other ? ['other-shoal'] : [])];
const signal = interruption();

function open(name: string, dir: string): Promise<BenchSwarm> {
  const prefix = `sm${process.pid % 10_000}${name[0]}`;
  mkdirSync(dir);
  if (name === 'docker') return openDocker(prefix, dir, 'manager');
  const build = name === 'shoal' ? undefined : other;
  const command = build && [process.execPath, ...MEMORY_FLAGS, mainOf(build)];
  return openShoal(prefix, dir, 'host', { managers: NODES.length, command });
}

async function measureIdle({ swarm, samples }: Subject): Promise<void> {
  const cpuMs = () => sumOf(NODES, (node) => swarm.cpuMs(node));
  await delay(settleMs, undefined, { signal });
  for (let round = 0; round < rounds; round++) {
    const [beforeMs, startMs] = [cpuMs(), performance.now()];
    await delay(roundMs, undefined, { signal });
    samples.idle.push((100 * (cpuMs() - beforeMs)) / (performance.now() - startMs));
  }
}

async function measureMemory({ swarm, samples }: Subject): Promise<void> {
  const write = async (Name: string) => {
    for (let n = 0; n < LOAD.configsPerClient; n++) {
      signal.throwIfAborted();
      const Data = randomBytes(LOAD.configBytes).toString('base64');
      await swarm.client.call('POST', '/configs/create', { Name, Data });
      await swarm.client.call('DELETE', `/configs/${Name}`);
    }
  };
  await Promise.all(Array.from({ length: LOAD.clients }, (_, client) => write(`load${client}`)));
  samples.memory.push(sumOf(NODES, (node) => swarm.rssBytes(node)) / 1e6);
}

function report(subjects: readonly Subject[]): void {
  const figures = new Map(
    subjects.map(({ name, samples }) => [name, mapValues(samples, figureOf)]),
  );
  const ratios: Record<string, PairedRatios> = {};
  for (const peer of names.filter((name) => name !== 'shoal'))
    ratios[`shoal / ${peer}`] = Object.fromEntries(
      parts.flatMap((part) => {
        const ratio = pairRatio(figures.get('shoal')?.[part], figures.get(peer)?.[part]);
        return ratio === undefined ? [] : [[part, ratio]];
      }),
    );
  const machine = describe(machineInfo(), versionsWithDocker());
  process.stdout.write(`${machine}\n`);
  printFigures<typeof UNITS>(subjects, UNITS, figures);
  printRatios(ratios);
  const json = { machine, units: UNITS, figures: Object.fromEntries(figures), ratios };
  writeReport(
    flags,
    json,
    `Managers on ${machine}`,
    panelsOf<typeof UNITS>(subjects, UNITS, figures),
  );
}

async function main(): Promise<number> {
  requireRoot();
  requireTools(['ip', 'nsenter', ...(names.includes('docker') ? ENGINE_TOOLS : [])]);
  const dir = makeTempDir('shoal-managers-');
  const subjects: Subject[] = [];
  try {
    for (const name of names) {
      signal.throwIfAborted();
      progress(`starting three managers, ${name}`);
      const swarm = await open(name, join(dir, name));
      subjects.push({ name, title: name, swarm, samples: { idle: [], memory: [] } });
    }
    if (parts.includes('idle')) {
      progress(`idle for ${(settleMs + rounds * roundMs) / 1000} s`);
      await Promise.all(subjects.map(measureIdle));
    }
    if (parts.includes('memory'))
      for (let round = 1; round <= rounds; round++) {
        progress(`writes, round ${round} of ${rounds}`);
        for (const subject of subjects) await measureMemory(subject);
      }
    report(subjects);
    return 0;
  } catch (error) {
    if (signal.aborted) return 130;
    throw error;
  } finally {
    for (const { swarm } of subjects) await swarm.close();
    rmSync(dir, { recursive: true, force: true });
  }
}

process.exit(await main());
