import { setTimeout as delay } from 'node:timers/promises';
import {
  CUTS,
  DualUplinkSite,
  UPLINK_FLAGS,
  UPLINK_NAMES,
} from '../test/e2e/support/dual-uplink.ts';
import type { Teardown } from '../test/e2e/support/process.ts';
import { countOf, namesOf, progress, readOptions } from '../test/support/command-line.ts';
import { requireRoot, requireTools } from '../test/support/require-tools.ts';
import { withTeardown } from '../test/support/teardown.ts';
import { until } from '../test/support/until.ts';
import { mainOf, readBuild } from './support/other-build.ts';
import { machineInfo, printTable, writeReport } from './support/report.ts';

const HELP = `shoal bench uplinks: the outage after each kind of cut, with and without the option 'uplinks', and idle traffic

  --parts LIST   cuts,idle (default: all)
  --rounds N     cuts of each kind; the longest outage is reported (default 3)
  --seconds S    duration of 'idle' (default 3600)
  --other DIR    compare with a built checkout of another version, instead of a node without the option
  --json FILE    write the results as JSON
`;

const PARTS = ['cuts', 'idle'] as const;
/** A cut lasts this long. A result of this length means that the node stayed offline. */
const CUT_MS = 15_000;
const SETTLE_MS = 90_000;
const MONTH_SECONDS = 30 * 86_400;

interface Variant {
  readonly name: string;
  readonly flags: readonly string[];
  readonly command?: readonly string[];
}

const results: Record<string, number> = {};
const keepLongest = (name: string, ms: number) => {
  results[name] = Math.max(results[name] ?? 0, Math.min(ms, CUT_MS) / 1000);
};

/** Each cut gets a new site with one node, so that no hold-down applies, and no neighbour relays. */
async function measureCut(t: Teardown, how: (typeof CUTS)[number], variant: Variant) {
  const site = await DualUplinkSite.build(t, { ...variant, nodes: { shop: variant.flags } });
  const { lab } = site;
  await site.formSwarm();
  await lab.createNetwork('app');
  const cloud = await lab.addEndpoint(t, 'cloud', 'app', { name: 'broker' });
  const shop = await lab.addEndpoint(t, 'shop', 'app', { name: 'till' });
  await until('the overlay works', 60_000, async () => (await shop.netns.ping(cloud.address)) > 0);
  const ping = shop.netns.start(t, ['ping', '-nD', '-i0.02', '-w60', cloud.address]);
  await delay(5000 + 1000 * Math.random());
  const { recordsDigest } = await lab.network('shop', 'app');
  await site.cut('eth0', how);
  const startMs = Date.now();
  const label = (what: string) => `${how}, ${variant.name}: ${what}, s`;
  const time = async (
    what: string,
    change: Promise<unknown>,
    hasArrived: () => Promise<boolean>,
  ) => {
    await Promise.all([
      change,
      until(what, CUT_MS, hasArrived)
        .catch(() => {})
        .then(() => keepLongest(label(what), Date.now() - startMs)),
    ]);
  };
  await Promise.all([
    time(
      'control',
      lab.call('cloud', 'POST', '/networks/create', { Name: 'new', Driver: 'overlay' }),
      async () => (await lab.status('shop')).networks.some(({ name }) => name === 'new'),
    ),
    time('records', lab.addEndpoint(t, 'cloud', 'app', { name: 'new' }), async () => {
      const [near, far] = await Promise.all(
        ['shop', 'cloud'].map((one) => lab.network(one, 'app')),
      );
      return near?.recordsDigest !== recordsDigest && near?.recordsDigest === far?.recordsDigest;
    }),
    delay(CUT_MS),
  ]);
  const endMs = Date.now();
  const replies = (await ping.stop('SIGINT')).stdout.matchAll(/^\[([\d.]+)\] \d+ bytes/gm);
  const timesMs = [...Array.from(replies, ([, seconds]) => 1000 * Number(seconds)), endMs];
  keepLongest(
    label('overlay'),
    Math.max(...timesMs.map((ms, i) => ms - (timesMs[i - 1] ?? 0)).slice(1)),
  );
}

async function measureIdle(
  t: Teardown,
  variant: Variant,
  profile: string,
  seconds: number,
): Promise<void> {
  const nodes = { shop: [...variant.flags, '--link-profile', profile] };
  const site = await DualUplinkSite.build(t, { ...variant, nodes });
  await site.formSwarm();
  await delay(SETTLE_MS);
  const read = () => Promise.all(UPLINK_NAMES.map((name) => site.bytesOn(name)));
  const before = await read();
  await delay(1000 * seconds);
  for (const [i, bytes] of (await read()).entries())
    results[`idle, profile ${profile}, ${variant.name}: ${UPLINK_NAMES[i]}, MB a month`] =
      (((bytes - (before[i] ?? 0)) / seconds) * MONTH_SECONDS) / 1e6;
}

async function main(): Promise<void> {
  const values = readOptions(HELP, {
    parts: { type: 'string', default: PARTS.join(',') },
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '3600' },
    other: { type: 'string' },
    json: { type: 'string' },
  });
  const parts = namesOf('parts', values.parts, PARTS);
  const rounds = countOf('rounds', values.rounds, { min: 1, max: 250 });
  const seconds = countOf('seconds', values.seconds);
  const own = { name: 'with uplinks', flags: UPLINK_FLAGS };
  const other = values.other !== undefined && {
    ...own,
    name: 'other build',
    command: [process.execPath, mainOf(readBuild('other', values.other))],
  };
  requireRoot();
  requireTools(['ip', 'nsenter', 'nft', 'ping', 'sysctl']);
  for (const how of parts.includes('cuts') ? CUTS : [])
    for (let round = 1; round <= rounds; round++)
      for (const variant of [own, other || { name: 'without uplinks', flags: [] }]) {
        progress(`${how}, round ${round}, ${variant.name}`);
        await withTeardown((t) => measureCut(t, how, variant));
      }
  if (parts.includes('idle')) {
    progress(`idle for ${seconds} s`);
    await withTeardown((t) =>
      Promise.all(
        (other ? [own, other] : [own]).flatMap((variant) =>
          ['lan', 'wan'].map((one) => measureIdle(t, variant, one, seconds)),
        ),
      ),
    );
  }
  const format = (value: number) => (value === CUT_MS / 1000 ? 'offline' : value.toFixed(1));
  printTable(
    Object.entries(results)
      .sort()
      .map(([name, value]) => [name, format(value)]),
  );
  writeReport(values, { machine: machineInfo(), results }, 'uplinks', []);
}

await main().catch((error: Error) => {
  progress(error.message);
  process.exitCode = 1;
});
