import { rmSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { BALANCE_METHODS } from '../src/model/labels.ts';
import { makeTempDir } from '../test/support/cleanup/index.ts';
import {
  countOf,
  interruption,
  namesOf,
  numberOf,
  progress,
  readOptions,
  refuse,
} from '../test/support/command-line.ts';
import { compileLoad } from '../test/support/compile.ts';
import { requireRoot, requireTools } from '../test/support/require-tools.ts';
import { type Running, startIn } from '../test/support/run.ts';
import { openHosts } from './ingress/hosts.ts';
import {
  DIRECT_UDP_OFFSET,
  idleBytes,
  measureRound,
  type Round,
  type Tools,
  UNITS,
} from './ingress/measure.ts';
import { PATHS, type PathContext, type PathName, type ProxyPath } from './ingress/paths.ts';
import { hasFlowtables, whyNoBridgeNetfilter } from './support/netfilter.ts';
import { findOtherBuild, OTHER } from './support/other-build.ts';
import {
  describe,
  type Figures,
  machineInfo,
  measureRounds,
  ownVersions,
  panelsOf,
  printFigures,
  printRatios,
  versionOf,
  writeReport,
} from './support/report.ts';
import {
  dropIntervals,
  mapValues,
  type PairedRatio,
  type PairedRatios,
  pairRatio,
} from './support/statistics.ts';

const PATH_NAMES = Object.keys(PATHS) as PathName[];
const DEFAULT_PATHS = PATH_NAMES.filter(
  (name) => !/^native-|^other-|-(sealed|policy|nft|docker)$/.test(name),
);
/** The paths that `--other` adds to the default ones. */
const COMPARED_PATHS = PATH_NAMES.filter((name) => /^other-|-sealed$/.test(name));
const PARTS = ['connect', 'keep', 'bulk', 'latency', 'udp', 'idle', 'queries'] as const;
const DEFAULT_PARTS = PARTS.filter((part) => part !== 'queries');
const WIRES = ['wire', 'pass-through'] as const;

const HELP = `shoal bench ingress: published ports compared with HAProxy and others, in one run

A client host, a node and a host with three backends are network namespaces in a row, joined by veths.
All proxies listen on the node at the same time and are measured in turn within each round.
The paths …-port and …-vip have their backend on a second node, behind an overlay: Shoal's kernel path, and DNAT
into the kernel's vxlan, as in Docker's mesh. The paths …-host have it on the node itself: a port with mode=host,
and DNAT to a bridge.
Needs root, ethtool, gcc and every proxy of --paths.

  --json FILE         write all results as JSON, with ratios of Shoal (native driver) to HAProxy
  --html FILE         write a page with plots
  --svg FILE          write a plot
  --rounds N          rounds (default 9); results are medians, and six or more give each ratio an interval
  --seconds N         duration of each measurement (default 0.5)
  --settle N          seconds to wait before the first round, while new agents still compile and collect garbage
  --latency-seconds N duration of the measurements at a fixed rate (default 6); the p99 of a shorter one depends on
                      single pauses of the machine
  --paths LIST        ${PATH_NAMES.join(',')}
                      By default all run but these: native-1 has one thread, native-asks chooses a backend only when
                      a connection arrives, …-sealed has an encrypted network, …-policy has 1,000 rules of network
                      policy, …-nft has the same rules in nftables, …-docker has br_netfilter and no flowtable, and
                      other-… is the build of --other.
  --other DIR         a built checkout of another version; the default paths gain other-… and …-sealed
  --parts LIST        ${PARTS.join(',')} (default: all but queries, which only …-port and …-host have)
  --wire NAME         wire (default): segmentation offloads off, GRO on, as on NICs;
                      pass-through: super-frames of 64 KiB cross whole
  --rate N            requests per second of the latency measurement on kept connections (default 10000)
  --connect-rate N    connections per second of the other latency measurement (default 3000)
  --query-rate N      UDP queries per second, each from a new address and port, for --latency-seconds (default 20000)
  --idle N            idle connections during the memory measurement (default 9000)
  --balance METHOD    shoal.balance on the kernel path (default rr; for the others the agent chooses each backend)
  --label KEY=VALUE   a further label of the service on the kernel path, repeatable
  --proxy-flag F      a flag for Shoal's proxy, repeatable
`;

/** Metrics in the JSON's `ratios`, with their names there. */
const RATIOS = {
  newConnections: 'newConnections',
  keepAlive: 'keepAlive',
  bulk: 'bulk1',
  bulk4: 'bulk4',
  latencyP50: 'latencyP50',
  latencyP99: 'latencyP99',
  connectP50: 'connectP50',
  connectP99: 'connectP99',
  cpuPerRequest: 'cpuPerRequest',
  cpuPerConnection: 'cpuPerConnection',
  ownCpuPerConnection: 'ownCpuPerConnection',
  ownCpuPerRequest: 'ownCpuPerRequest',
  ownCpuPerGb: 'ownCpuPerGb',
  cpuPerQuery: 'cpuPerQuery',
} as const satisfies Readonly<Record<string, keyof Round>>;
const HIGHER_IS_BETTER: ReadonlySet<keyof Round> = new Set([
  'newConnections',
  'keepAlive',
  'bulk1',
  'bulk4',
]);

const TCP_PORT = 7001;
const UDP_PORT = TCP_PORT + DIRECT_UDP_OFFSET;
const FIRST_PORT = 8001;
const LIFETIME_MS = 3_600_000;

function parseLabel(text: string): [string, string] {
  const at = text.indexOf('=');
  if (at < 1) refuse(`--label needs KEY=VALUE, not ${text}`);
  return [text.slice(0, at), text.slice(at + 1)];
}

function readFlags() {
  const values = readOptions(HELP, {
    json: { type: 'string' },
    html: { type: 'string' },
    svg: { type: 'string' },
    rounds: { type: 'string', default: '9' },
    seconds: { type: 'string', default: '0.5' },
    'latency-seconds': { type: 'string', default: '6' },
    settle: { type: 'string', default: '0.5' },
    paths: { type: 'string' },
    other: { type: 'string' },
    parts: { type: 'string', default: DEFAULT_PARTS.join(',') },
    wire: { type: 'string', default: 'wire' },
    rate: { type: 'string', default: '10000' },
    'connect-rate': { type: 'string', default: '3000' },
    'query-rate': { type: 'string', default: '20000' },
    label: { type: 'string', multiple: true, default: [] },
    idle: { type: 'string', default: '9000' },
    balance: { type: 'string', default: 'rr' },
    'proxy-flag': { type: 'string', multiple: true, default: [] },
  });
  const defaults = [...DEFAULT_PATHS, ...(values.other === undefined ? [] : COMPARED_PATHS)];
  const paths = namesOf('paths', values.paths ?? defaults.join(','), PATH_NAMES);
  return {
    json: values.json,
    html: values.html,
    svg: values.svg,
    rounds: countOf('rounds', values.rounds),
    seconds: numberOf('seconds', values.seconds),
    settleMs: numberOf('settle', values.settle, { max: 3600 }) * 1000,
    paths,
    other: findOtherBuild(values.other, paths),
    parts: new Set<string>(namesOf('parts', values.parts, PARTS)),
    wire: namesOf('wire', values.wire, WIRES)[0] ?? 'wire',
    rates: {
      seconds: numberOf('latency-seconds', values['latency-seconds']),
      requests: numberOf('rate', values.rate),
      connections: numberOf('connect-rate', values['connect-rate']),
      queries: numberOf('query-rate', values['query-rate']),
    },
    idle: countOf('idle', values.idle),
    balance: namesOf('balance', values.balance, BALANCE_METHODS)[0] ?? 'rr',
    labels: Object.fromEntries(values.label.map(parseLabel)),
    flags: values['proxy-flag'],
  };
}

const HAPROXY = ['haproxy', 'haproxy-splice'];

/** Divides the figures of one of our paths by the best of the peers. */
function ratiosOf(
  figures: ReadonlyMap<string, Figures<Round>>,
  driver: string,
  peers: readonly string[] = HAPROXY,
): PairedRatios {
  const ratios: Record<string, PairedRatio> = {};
  for (const [name, metric] of Object.entries(RATIOS)) {
    const each = peers.flatMap(
      (peer) => pairRatio(figures.get(driver)?.[metric], figures.get(peer)?.[metric]) ?? [],
    );
    const worst = each
      .sort((a, b) => a.median - b.median)
      .at(HIGHER_IS_BETTER.has(metric) ? 0 : -1);
    if (worst !== undefined) ratios[name] = worst;
  }
  return ratios;
}

/** Returns ratios with keys such as `kernel-port / dnat`, for the pairs that were measured. */
function kernelRatiosOf(figures: ReadonlyMap<string, Figures<Round>>) {
  const pair = (path: string, peers: readonly string[]) =>
    [`${path} / ${peers[0]}`, ratiosOf(figures, path, peers)] as const;
  const pairs = ['port', 'host', 'vip'].flatMap((entry) => {
    const [plain, sealed] = [`kernel-${entry}`, `kernel-${entry}-sealed`];
    const peers = [[`dnat-${entry}`], [`haproxy-${entry}`], ['dnat'], HAPROXY, [OTHER + plain]];
    return [
      ...peers.map((each) => pair(plain, each)),
      pair(plain, [`dnat-${entry}-docker`]),
      ...[plain, OTHER + sealed].map((peer) => pair(sealed, [peer])),
      ...[plain, OTHER + plain, `dnat-${entry}-nft`].map((peer) => pair(`${plain}-policy`, [peer])),
      pair(`dnat-${entry}-nft`, [`dnat-${entry}`]),
    ];
  });
  return Object.fromEntries(pairs.filter(([, ratios]) => Object.keys(ratios).length > 0));
}

async function main(): Promise<number> {
  const options = readFlags();
  requireRoot();
  requireTools(['ip', 'nsenter', 'ss', 'sysctl', 'ethtool', 'cc'], {
    tools: options.paths.flatMap((name) => PATHS[name].tools),
    hint: 'select other proxies with --paths',
  });
  const why = options.paths.some((name) => name.endsWith('-docker')) && whyNoBridgeNetfilter();
  if (why) refuse(why);
  const tools: Tools = {
    tcp: compileLoad('tcp-load'),
    udp: compileLoad('udp-load'),
    queries: compileLoad('udp-queries'),
  };
  const dir = makeTempDir('shoal-bench-ingress-');
  const hosts = openHosts(`shi${process.pid}`);
  const paths: ProxyPath[] = [];
  const servers: Running[] = [];
  const signal = interruption();
  try {
    hosts.setWire(options.wire);
    const lifetime = String(LIFETIME_MS / 1000);
    servers.push(
      startIn(hosts.back, LIFETIME_MS, tools.tcp, 'serve', String(TCP_PORT), lifetime),
      startIn(hosts.back, LIFETIME_MS, tools.udp, 'echo', String(UDP_PORT), lifetime),
    );
    for (const { done } of servers) done.catch(() => undefined);
    const context: PathContext = {
      hosts,
      dir,
      tcpPort: TCP_PORT,
      udpPort: UDP_PORT,
      lifetimeMs: LIFETIME_MS,
      wire: options.wire,
      balance: options.balance,
      labels: options.labels,
      hasQueries: options.parts.has('queries'),
      flags: options.flags,
      other: options.other,
    };
    for (const [i, name] of options.paths.entries())
      paths.push(await PATHS[name].open(context, FIRST_PORT + i));
    await delay(options.settleMs, undefined, { signal }).catch(() => {});
    const versions = {
      haproxy: versionOf('haproxy', '-v'),
      nginx: versionOf('nginx', '-v'),
      flowtables: hasFlowtables() ? 'used' : 'unavailable',
    };
    const { node, commit } = ownVersions();
    const machine = { ...machineInfo(), node, ...versions, commit };
    process.stdout.write(`${describe(machine, { node, ...versions, commit })}, ${options.wire}\n`);
    const figures = await measureRounds(paths, options.rounds, signal, '', (path) =>
      measureRound(hosts, path, tools, options.seconds, options.rates, options.parts),
    );
    const idle: Record<string, number> = {};
    for (const path of paths)
      if (options.parts.has('idle') && path.pids.length > 0 && !signal.aborted) {
        progress(`${options.idle} idle connections, ${path.title}`);
        idle[path.name] = await idleBytes(hosts, path, tools, options.idle);
      }
    printFigures(paths, UNITS, figures);
    for (const [name, bytes] of Object.entries(idle))
      process.stdout.write(
        `${name}: ${(bytes / 2 ** 20).toFixed(1)} MiB for ${options.idle} idle connections\n`,
      );
    const driver = options.paths.includes('native') ? 'native' : 'portable';
    const ratios = ratiosOf(figures, driver);
    const kernelRatios = kernelRatiosOf(figures);
    const intervals = { [`${driver} / haproxy`]: ratios, ...kernelRatios };
    printRatios(intervals);
    const report = {
      bench: 'ingress',
      machine,
      wire: options.wire,
      rounds: options.rounds,
      seconds: options.seconds,
      rates: options.rates,
      flags: options.flags,
      other: options.other?.dir,
      units: UNITS,
      ratios: dropIntervals(ratios),
      kernelRatios: mapValues(kernelRatios, dropIntervals),
      intervals,
      idle: { connections: options.idle, bytes: idle },
      figures: Object.fromEntries(figures),
    };
    const title = `Ingress on ${describe(machine, { commit })}, ${options.wire}`;
    writeReport(options, report, title, panelsOf(paths, UNITS, figures));
    return signal.aborted ? 130 : 0;
  } finally {
    for (const path of paths) await path.close();
    for (const { child } of servers) child.kill('SIGKILL');
    hosts.close();
    rmSync(dir, { recursive: true, force: true });
  }
}

process.exitCode = await main();
