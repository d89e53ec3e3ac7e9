import { fileURLToPath } from 'node:url';
import { MEMORY_FLAGS } from '../src/base/io/memory-settings.ts';
import {
  countOf,
  interruption,
  namesOf,
  numberOf,
  progress,
  readOptions,
} from '../test/support/command-line.ts';
import { compileGo } from '../test/support/compile.ts';
import { requireRoot, requireTools } from '../test/support/require-tools.ts';
import { Cluster } from './gossip/cluster.ts';
import {
  describe,
  type Figures,
  machineInfo,
  measureRounds,
  ownVersions,
  panelsOf,
  printFigures,
  versionOf,
  writeReport,
} from './support/report.ts';
import { quantileOf, ratioOf } from './support/statistics.ts';

const HELP = `shoal bench gossip: failure detection and propagation compared with serf and memberlist

  --members LIST   cluster sizes (50,100,200)
  --systems LIST   shoal,serf,memberlist
  --rounds N       each ends two members (3)
  --messages N     per round (20)
  --seconds S      of rest per round (10)
  --json FILE, --svg FILE, --html FILE
`;

const SYSTEMS = ['shoal', 'serf', 'memberlist'] as const;
const WARM_UP = { inRow: 5, max: 30 };
/** The previous round has ended with a failure, after which members are not yet at rest. */
const CALM_SECONDS = 25;
/** The members share the processors, so a failure must not compete with the gossip about the step before it. */
const PAUSE_SECONDS = 10;
const UNITS = {
  killedToAll: 's',
  lostToAll: 's',
  messageP50: 'ms',
  messageMax: 'ms',
  messagesIncomplete: 'count',
  falseDeaths: 'count',
  restTraffic: 'B/s per member',
  restCpu: '% of a core per member',
} as const;
type Round = Record<keyof typeof UNITS, number>;

const flags = readOptions(HELP, {
  members: { type: 'string', default: '50,100,200' },
  systems: { type: 'string', default: SYSTEMS.join() },
  rounds: { type: 'string', default: '3' },
  messages: { type: 'string', default: '20' },
  seconds: { type: 'string', default: '10' },
  json: { type: 'string' },
  svg: { type: 'string' },
  html: { type: 'string' },
});
const rounds = countOf('rounds', flags.rounds, { min: 1, max: 20 });
const messages = countOf('messages', flags.messages, { min: 1, max: 1000 });
const seconds = numberOf('seconds', flags.seconds, { max: 600 });
const victims = 2 * rounds;
const sizes = flags.members
  .split(',')
  .map((size) => countOf('members', size, { min: victims + 3, max: 1000 }));
const systems = namesOf('systems', flags.systems, SYSTEMS).map((name) => ({ name, title: name }));
const peers = systems.filter(({ name }) => name !== 'shoal');
requireRoot();
requireTools(['ip', 'nsenter', 'nft'], {
  tools: peers.length > 0 ? ['go', '/usr/share/gocode/src/github.com/hashicorp/serf'] : [],
  hint: 'give --systems shoal',
});
const hashicorp = peers.length > 0 ? compileGo('gossip/hashicorp') : '';
const shoal = [
  process.execPath,
  ...MEMORY_FLAGS,
  fileURLToPath(new URL('gossip/shoal-members.js', import.meta.url)),
];
const signal = interruption();

/** Waits until messages reach all members, and the traffic of joining has stopped falling. */
async function settle(cluster: Cluster): Promise<void> {
  for (let sent = 0, inRow = 0; inRow < WARM_UP.inRow && sent < WARM_UP.max; sent++)
    inRow = Number.isNaN(await cluster.propagate()) ? 0 : inRow + 1;
  for (let before = Number.POSITIVE_INFINITY; ;) {
    const { bytesPerSecond } = await cluster.rest(seconds);
    if (bytesPerSecond >= 0.8 * before) return;
    before = bytesPerSecond;
  }
}

async function measureRound(cluster: Cluster): Promise<Round> {
  cluster.falseDeaths = 0;
  await cluster.rest(CALM_SECONDS);
  const rest = await cluster.rest(seconds);
  const tookMs: number[] = [];
  while (tookMs.length < messages) tookMs.push(await cluster.propagate());
  const complete = tookMs.filter(Number.isFinite).sort((a, b) => a - b);
  const secondsToAll = async (how: 'killed' | 'lost') => {
    await cluster.rest(PAUSE_SECONDS);
    return (await cluster.fail(how)) / 1000;
  };
  return {
    killedToAll: await secondsToAll('killed'),
    lostToAll: await secondsToAll('lost'),
    messageP50: complete.length > 0 ? quantileOf(complete, 0.5) : Number.NaN,
    messageMax: complete.at(-1) ?? Number.NaN,
    messagesIncomplete: messages - complete.length,
    falseDeaths: cluster.falseDeaths,
    restTraffic: rest.bytesPerSecond,
    restCpu: rest.cpuPercent,
  };
}

/**
 * Measures one system after the other, because an idle cluster of this size would take processor time from the measured
 * one.
 */
async function measureSize(members: number): Promise<Map<string, Figures<Round>>> {
  const figures = new Map<string, Figures<Round>>();
  for (const system of systems) {
    const { name } = system;
    const cluster = new Cluster(signal);
    try {
      progress(`starting ${members} members of ${name}`);
      await cluster.start(name === 'shoal' ? shoal : [hashicorp, name], members, victims);
      await settle(cluster);
      const measured = await measureRounds([system], rounds, signal, '', () =>
        measureRound(cluster),
      );
      figures.set(name, measured.get(name) ?? {});
    } catch (error) {
      if (signal.aborted) throw error;
      // The figures of the other systems have taken minutes.
      progress(`${name} is left out: ${(error as Error).message}`);
      process.exitCode = 1;
    } finally {
      cluster.close();
    }
  }
  return figures;
}

/** Shoal's medians divided by those of each peer. */
function ratiosOf(figures: ReadonlyMap<string, Figures<Round>>) {
  const against = (peer: string) =>
    (Object.keys(UNITS) as (keyof Round)[]).map((metric) => [
      metric,
      ratioOf(figures.get('shoal')?.[metric], figures.get(peer)?.[metric]),
    ]);
  return Object.fromEntries(peers.map(({ name }) => [name, Object.fromEntries(against(name))]));
}

async function main(): Promise<void> {
  const machine = machineInfo();
  const versions: Record<string, string> = { ...ownVersions() };
  for (const { name } of peers)
    versions[name] = versionOf('dpkg-query', '--show', `golang-github-hashicorp-${name}-dev`);
  console.log(describe(machine, versions));
  const results = [];
  const panels = [];
  for (const members of sizes) {
    const figures = await measureSize(members);
    console.log(`\n${members} members`);
    printFigures(systems, UNITS, figures);
    results.push({ members, figures: Object.fromEntries(figures), ratios: ratiosOf(figures) });
    for (const panel of panelsOf(systems, UNITS, figures))
      panels.push({ ...panel, title: `${panel.title}, ${members} members` });
  }
  writeReport(flags, { machine, versions, rounds, units: UNITS, results }, 'Gossip', panels);
}

await main().catch((error: Error) => {
  progress(signal.aborted ? 'interrupted' : error.message);
  process.exitCode = 1;
});
