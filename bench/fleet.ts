import { rmSync } from 'node:fs';
import { measureSiteGossip } from '../test/sim/fleet/site-gossip.ts';
import { makeTempDir } from '../test/support/cleanup/index.ts';
import { countOf, namesOf, progress, readOptions } from '../test/support/command-line.ts';
import { measureRollouts } from './fleet/rollouts.ts';
import type { Note } from './scale/lab.ts';
import {
  describe,
  formatNumber,
  machineInfo,
  ownVersions,
  printTable,
  writeReport,
} from './support/report.ts';

const HELP = `shoal bench fleet: the cost of 'stack deploy --per' with five services at each site, on simulated nodes

'rollouts' runs the real command against a real manager on loopback, with a tenth of the sites offline. 'gossip'
simulates the endpoint records on virtual time. Neither needs root.

  --json FILE    write all results as JSON
  --parts LIST   rollouts,gossip (default: both)
  --sites LIST   sizes of the fleet, from 10 to 1000 (default 20,200)
  --parallel N   sites that are updated at a time (default 10)
  --shared       attach one service of each site to a network that all share ('rollouts' only)
`;

const PARTS = ['rollouts', 'gossip'] as const;

function measureGossip(count: number, note: Note): void {
  progress(`${count} sites: gossip`);
  const { idleBytes, rolloutBytes, records } = measureSiteGossip(count);
  note('a site: records in ten idle minutes [kB]', idleBytes / 1000);
  note("a site: the same, with other sites' release [kB]", rolloutBytes / 1000);
  note('a site: endpoint records', records);
}

async function main(): Promise<void> {
  const values = readOptions(HELP, {
    json: { type: 'string' },
    parts: { type: 'string', default: PARTS.join() },
    sites: { type: 'string', default: '20,200' },
    parallel: { type: 'string', default: '10' },
    shared: { type: 'boolean', default: false },
  });
  const parts = namesOf('parts', values.parts, PARTS);
  const sizes = values.sites.split(',').map((one) => countOf('sites', one, { min: 10, max: 1000 }));
  const options = { parallel: countOf('parallel', values.parallel), isShared: values.shared };
  const figures = new Map<string, number[]>();
  const note: Note = (metric, value) =>
    figures.getOrInsertComputed(metric, (): number[] => []).push(value);
  for (const count of parts.includes('rollouts') ? sizes : []) {
    const dir = makeTempDir('shoal-bench-fleet-');
    await measureRollouts(dir, count, options, note).finally(() =>
      rmSync(dir, { recursive: true, force: true }),
    );
  }
  for (const count of parts.includes('gossip') ? sizes : []) measureGossip(count, note);
  process.stdout.write(`${describe(machineInfo(), ownVersions())}\n`);
  printTable([
    ['sites', ...sizes.map(String)],
    ...[...figures].map(([metric, row]) => [metric, ...row.map(formatNumber)]),
  ]);
  writeReport(values, { sites: sizes, figures: Object.fromEntries(figures) }, 'Fleet', []);
}

await main();
process.exit();
