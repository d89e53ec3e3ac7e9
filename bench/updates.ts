import { setTimeout as delay } from 'node:timers/promises';
import { shoalArgv } from '../test/e2e/support/lab.ts';
import { countOf, namesOf, progress, readOptions } from '../test/support/command-line.ts';
import { ENGINE_TOOLS, requireRoot, requireTools } from '../test/support/require-tools.ts';
import { withTeardown } from '../test/support/teardown.ts';
import { mainOf, readBuild } from './support/other-build.ts';
import {
  describe,
  type Figures,
  machineInfo,
  panelsOf,
  printFigures,
  printRatios,
  versionsWithDocker,
  writeReport,
} from './support/report.ts';
import { figureOf, findMedianInterval, type PairedRatio, pairRatio } from './support/statistics.ts';
import { Lan } from './updates/lan.ts';
import { Site } from './updates/site.ts';

const HELP = `shoal bench updates: the duration of stop-first updates, and the outage that a client sees

Each node has a Docker engine. Needs root, docker.io, docker-registry and busybox-static.

  --parts LIST     site,lan (default: all)
  --other DIR      also measure this built checkout, in the same rounds
  --rounds N       rounds (default 6, the fewest that give an interval); results are medians
  --megabytes N    size of the site's image (default 20)
  --kbit N         speed of the site's link, in kbit/s (default 1000)
  --json FILE      write all results as JSON
  --html FILE      write a page with plots
`;

const PARTS = ['site', 'lan'] as const;
const UNITS = {
  siteUpdate: 's',
  siteOutage: 's',
  siteOutagePresent: 's',
  siteOutageAdded: 's',
  update1: 's',
  outage1: 's',
  update6: 's',
  outage6: 's',
  failed6: 'requests',
} as const;
type Metric = keyof typeof UNITS;
type Round = Partial<Record<Metric, number>>;
/** A difference or a count can be zero. */
const WITHOUT_RATIO: readonly Metric[] = ['siteOutageAdded', 'failed6'];
/** The builds download concurrently, each on its own link. This offset keeps their busy moments apart. */
const STAGGER_MS = 15_000;

const flags = readOptions(HELP, {
  parts: { type: 'string', default: PARTS.join(',') },
  other: { type: 'string' },
  rounds: { type: 'string', default: '6' },
  megabytes: { type: 'string', default: '20' },
  kbit: { type: 'string', default: '1000' },
  json: { type: 'string' },
  html: { type: 'string' },
});
const parts = namesOf('parts', flags.parts, PARTS);
const rounds = countOf('rounds', flags.rounds);
const shape = {
  imageBytes: 1e6 * countOf('megabytes', flags.megabytes),
  kbit: countOf('kbit', flags.kbit),
};
const builds = [{ name: 'shoal', title: 'this build', command: shoalArgv }];
if (flags.other !== undefined) {
  const command = [process.execPath, mainOf(readBuild('other', flags.other))];
  builds.push({ name: 'other', title: 'other build', command });
}
requireRoot();
requireTools(['ip', 'nsenter', 'tc', ...ENGINE_TOOLS]);
if (parts.includes('site')) requireTools(['docker-registry']);

const samples = new Map<string, Round[]>(builds.map(({ name }) => [name, []]));

/** Opens a swarm for each build, and gives `play` them in alternating order. */
function measure<Swarm>(
  part: string,
  open: (...call: Parameters<typeof Lan.open>) => Promise<Swarm>,
  play: (turns: readonly (readonly [Swarm, Round])[]) => Promise<void>,
): Promise<void> {
  return withTeardown(async (t) => {
    const swarms: (readonly [Swarm, Round[]])[] = [];
    for (const { name, title, command } of builds) {
      progress(`${part}: starting ${title}`);
      swarms.push([await open(t, command), samples.get(name) ?? []]);
    }
    for (let round = 0; round < rounds; round++) {
      progress(`${part}: round ${round + 1} of ${rounds}`);
      for (const [, all] of swarms) all[round] ??= {};
      const turns = swarms.map(([swarm, all]) => [swarm, all[round] as Round] as const);
      await play(round % 2 === 0 ? turns : turns.toReversed());
    }
  });
}

async function playSite(turns: readonly (readonly [Site, Round])[]): Promise<void> {
  for (const [site] of turns) await site.pushNextImage();
  await Promise.all(
    turns.map(async ([site, round], at) => {
      await delay(at * STAGGER_MS);
      const { seconds, outageSeconds } = await site.updateToNextImage();
      Object.assign(round, { siteUpdate: seconds, siteOutage: outageSeconds });
    }),
  );
  for (const [site, round] of turns) {
    round.siteOutagePresent = (await site.updateToFirstImage()).outageSeconds;
    round.siteOutageAdded = (round.siteOutage ?? Number.NaN) - round.siteOutagePresent;
  }
}

async function playLan(turns: readonly (readonly [Lan, Round])[]): Promise<void> {
  for (const replicas of Lan.REPLICAS)
    for (const [lan, round] of turns) {
      const { seconds, outageSeconds, failedCount } = await lan.update(replicas);
      round[`update${replicas}`] = seconds;
      round[`outage${replicas}`] = outageSeconds;
      if (replicas === 6) round.failed6 = failedCount;
    }
}

if (parts.includes('site')) await measure('site', (...call) => Site.open(...call, shape), playSite);
if (parts.includes('lan')) await measure('lan', Lan.open, playLan);

const metrics = Object.keys(UNITS) as Metric[];
const figures = new Map<string, Figures<Round>>();
for (const [name, all] of samples) {
  const figureFor = (metric: Metric) => figureOf(all.map((one) => one[metric] ?? Number.NaN));
  figures.set(name, Object.fromEntries(metrics.map((metric) => [metric, figureFor(metric)])));
}
const pairs: Record<string, PairedRatio> = {};
for (const metric of metrics.filter((one) => !WITHOUT_RATIO.includes(one))) {
  const ratio = pairRatio(figures.get('shoal')?.[metric], figures.get('other')?.[metric]);
  if (ratio !== undefined) pairs[metric] = ratio;
}
const [machine, versions] = [machineInfo(), versionsWithDocker()];
console.log(describe(machine, versions));
printFigures<Round>(builds, UNITS, figures);
printRatios({ 'this / other': pairs });
const addedInterval = findMedianInterval(figures.get('shoal')?.siteOutageAdded?.samples ?? []);
if (addedInterval !== undefined)
  console.log(
    `siteOutageAdded of this build, 95 % interval: ${addedInterval.map((end) => end.toFixed(2)).join(' to ')} s`,
  );
const results = { units: UNITS, figures: Object.fromEntries(figures), pairs, addedInterval };
writeReport(
  flags,
  { machine, versions, rounds, ...shape, ...results },
  'Updates',
  panelsOf<Round>(builds, UNITS, figures),
);
