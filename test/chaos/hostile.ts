import { setTimeout as delay } from 'node:timers/promises';
import type { TestLab } from '../e2e/support/lab.ts';
import { numberOf, readOptions } from '../support/command-line.ts';
import { compileLoad } from '../support/compile.ts';
import { rssBytesOf } from '../support/proc.ts';
import { requireRoot, requireTools } from '../support/require-tools.ts';
import { type CaseResult, COMMON_HELP, COMMON_OPTIONS, commonFlags, Results } from './cases.ts';
import {
  programPath,
  type RunningLoad,
  runAttached,
  runProgram,
  startHttpLoad,
} from './lab-programs.ts';
import type { HostileOptions, HostileResult, InnerAddress } from './programs/hostile-client.ts';
import { docker, untilRunning } from './services.ts';
import { withLab } from './with-lab.ts';

const CLIENT = 'hostile-client';
const REPLICAS = 3;
const HTTP_PORT = 8080;
const UDP_PORT = 8053;
/** Not 53, the port of the tasks' resolver. */
const TASK_UDP_PORT = 5353;
/** Requests per second of the regular clients. */
const REGULAR_RATE = 50;
const GROWTH_BYTES_MAX = 64 * 2 ** 20;
const SAMPLE_MS = 200;
/** Floods also fill the buffers that regular datagrams pass through; these are sent three times. */
const UDP_LOSS_MAX = 0.02;
/** Response bytes per request byte of the resolver; DNS responses are larger than queries. */
const AMPLIFICATION_MAX = 12;
/** First address and number of the SYN flood's source addresses: in the lab's network, but unused. */
const UNUSED_ADDRESSES = ['10.213.0.100', '100'];

const SLOW_REQUEST = 'GET /slow?ms=60000 HTTP/1.1\r\nHost: hostile\r\n\r\n';
/** A DNS header with one question that announces 196,605 further records. */
const ANNOUNCING_QUERY = '000001000001ffffffffffff037765620000010001';
/** DNS over TCP: a length prefix with fewer bytes than it announces. */
const HALF_QUERY = '\u0000\u0040half';
const QUERY =
  '\u0000\u0001\u0001\u0000\u0000\u0001\u0000\u0000\u0000\u0000\u0000\u0000\u0005tasks\u0003web\u0000\u0000\u0001\u0000\u0001';
/** DNS over TCP: a complete query for `tasks.web`, type A. */
const TCP_QUERY = `\u0000${String.fromCharCode(QUERY.length)}${QUERY}`;

type Distribute<Options> = Options extends unknown ? Omit<Options, 'host' | 'port'> : never;

/** An attack on the published ports of node2, from node3. */
const onPort = (test: TestLab, port: number, options: Distribute<HostileOptions>) =>
  runProgram<HostileResult>(test, 'node3', CLIENT, {
    host: test.address('node2'),
    port,
    ...options,
  });

/** An attack on the resolver of an overlay network, from a program attached at node2. */
const onResolver = (test: TestLab, options: Distribute<HostileOptions>) =>
  runAttached<HostileResult>(test, 'node2', 'mesh', CLIENT, {
    host: '127.0.0.11',
    port: 53,
    ...options,
  });

interface TaskJson {
  readonly NodeID: string;
  readonly NetworksAttachments: readonly {
    readonly Network: { readonly Spec: { readonly Name: string } };
    readonly Addresses: readonly string[];
  }[];
}

interface IpLink {
  readonly address: string;
}

/** The ingress network: its VNI, node2's address on it, and the tasks of other nodes than node3. */
async function ingressOf(test: TestLab): Promise<{
  readonly vni: number;
  readonly node2: InnerAddress;
  readonly tasks: readonly (InnerAddress & { readonly port: number })[];
}> {
  const vni = `{{index .Options "com.docker.network.driver.overlay.vxlanid_list"}}`;
  const links = await test.on('node2', 'ip', '-j', 'addr', 'show', 'shoal-ingress');
  const cidr = await test.dockerMust(
    'node2',
    'network',
    'inspect',
    '--format',
    '{{(index .Containers "ingress-sbox").IPv4Address}}',
    'ingress',
  );
  const [link] = JSON.parse(links) as [IpLink];
  const ids = await docker(test, 'service', 'ps', '--quiet', '--no-trunc', 'web');
  const tasks = JSON.parse(
    await docker(test, 'inspect', '--type', 'task', ...ids.split('\n')),
  ) as TaskJson[];
  const node3 = await docker(test, 'node', 'inspect', '--format', '{{.ID}}', 'node3');
  return {
    vni: Number(await docker(test, 'network', 'inspect', '--format', vni, 'ingress')),
    node2: {
      address: cidr.replace(/\/.*/s, ''),
      mac: link.address,
    },
    tasks: tasks
      .filter(({ NodeID }) => NodeID !== node3)
      .flatMap(({ NetworksAttachments }) => NetworksAttachments)
      .filter(({ Network }) => Network.Spec.Name === 'ingress')
      .map(({ Addresses: [cidr = ''] }) => {
        const address = cidr.replace(/\/.*/, '');
        const hex = address.split('.').map((byte) => Number(byte).toString(16).padStart(2, '0'));
        return { address, mac: `02:42:${hex.join(':')}`, port: TASK_UDP_PORT };
      }),
  };
}

/** Runs the client as a task of another service with published ports. */
async function asTask(test: TestLab, options: HostileOptions): Promise<HostileResult> {
  await docker(
    test,
    ...['service', 'create', '--detach', '--name', 'hostile', '--restart-condition', 'none'],
    ...['--publish', '8070:5353/udp'],
    ...['--user=root', 'host', process.execPath, programPath(CLIENT), JSON.stringify(options)],
  );
  try {
    for (let tries = 0; tries < 60; tries += 1) {
      await delay(500);
      const output = await docker(test, 'service', 'logs', '--raw', 'hostile');
      if (output.includes('}')) return JSON.parse(output) as HostileResult;
    }
    throw new Error('the hostile task did not end');
  } finally {
    await docker(test, 'service', 'rm', 'hostile');
  }
}

/** Overlay packets that a node dropped because they were forged, by reason. */
async function forgedDrops(test: TestLab, node: string): Promise<Record<string, number>> {
  const script =
    "fetch('http://127.0.0.1:9477/metrics').then(async (r) => console.log(await r.text()))";
  const text = await test.on(node, process.execPath, '--eval', script);
  const countOf = (reason: string) => {
    const line = new RegExp(`^shoal_overlay_drops_total\\{.*"${reason}".*\\} (\\d+)`, 'm');
    return Number(line.exec(text)?.[1] ?? 0);
  };
  return Object.fromEntries(
    ['mac_spoofed', 'looped', 'return_unknown'].map((reason) => [reason, countOf(reason)]),
  );
}

type Attack = (test: TestLab, seconds: number) => Promise<HostileResult>;

const ATTACKS = {
  'silent-connections': (test, seconds) =>
    onPort(test, HTTP_PORT, { mode: 'hold', count: 12_000, seconds }),
  'connection-flood': (test, seconds) =>
    onPort(test, HTTP_PORT, { mode: 'churn', concurrency: 256, seconds }),
  'half-requests': (test, seconds) =>
    onPort(test, HTTP_PORT, { mode: 'hold', count: 4_000, data: 'GET / HT', seconds }),
  'half-closed': (test, seconds) =>
    onPort(test, HTTP_PORT, { mode: 'hold', count: 4_000, data: 'G', halfClose: true, seconds }),
  'slow-readers': (test, seconds) =>
    onPort(test, HTTP_PORT, { mode: 'hold', count: 1_000, data: SLOW_REQUEST, seconds }),
  'syn-flood': async (test, seconds) => {
    const argv = [test.address('node2'), HTTP_PORT, ...UNUSED_ADDRESSES, 20_000, seconds];
    const output = await test.on('node3', compileLoad('syn-flood'), ...argv.map(String));
    return JSON.parse(output) as HostileResult;
  },
  'giant-datagrams': (test, seconds) =>
    onPort(test, UDP_PORT, {
      mode: 'datagrams',
      bytes: 65_000,
      perSecond: 2_000,
      sockets: 16,
      seconds,
    }),
  'many-udp-flows': (test, seconds) =>
    onPort(test, UDP_PORT, {
      mode: 'datagrams',
      bytes: 64,
      perSecond: 20_000,
      sockets: 4_000,
      seconds,
    }),
  'forged-tunnel': async (test, seconds) => {
    const { vni, node2, tasks: sources } = await ingressOf(test);
    const to = { address: test.address('node1'), mac: node2.mac };
    return onPort(test, 4789, { mode: 'forge', vni, sources, to, perSecond: 20_000, seconds });
  },
  'forged-answers': async (test, seconds) => {
    const { node2 } = await ingressOf(test);
    const hosts = [node2.address, test.address('node1')];
    return asTask(test, { mode: 'spray', hosts, from: TASK_UDP_PORT, perSecond: 10_000, seconds });
  },
  'dns-garbage': (test, seconds) =>
    onResolver(test, {
      mode: 'datagrams',
      bytes: 200,
      perSecond: 20_000,
      isRandom: true,
      seconds,
    }),
  'dns-announcements': (test, seconds) =>
    onResolver(test, { mode: 'datagrams', hex: ANNOUNCING_QUERY, perSecond: 20_000, seconds }),
  'dns-amplification': (test, seconds) =>
    onResolver(test, { mode: 'queries', name: 'tasks.web', perSecond: 10_000, seconds }),
  'dns-half-queries': (test, seconds) =>
    onResolver(test, { mode: 'hold', count: 2_000, data: HALF_QUERY, seconds }),
  'dns-unread-answers': (test, seconds) =>
    onResolver(test, { mode: 'hold', count: 60, data: TCP_QUERY, repeat: 20_000, seconds }),
  'dns-connection-flood': (test, seconds) =>
    onResolver(test, { mode: 'churn', concurrency: 64, seconds }),
} as const satisfies Readonly<Record<string, Attack>>;
type AttackName = keyof typeof ATTACKS;
const ATTACK_NAMES = Object.keys(ATTACKS) as AttackName[];

const HELP = `npm run chaos -- hostile: attacks on published ports and on an overlay's resolver, while regular clients use both

No regular request may fail, and the memory of the attacked agent must not grow by more than ${GROWTH_BYTES_MAX / 2 ** 20} MiB.

  --only LIST    ${ATTACK_NAMES.join(',')}
  --seconds N    duration of each attack (default 8)
${COMMON_HELP}
Exit code 1: an attack had an effect; 2: wrong arguments or a missing tool.
`;

async function createService(test: TestLab): Promise<void> {
  await docker(test, 'network', 'create', '--driver', 'overlay', '--attachable', 'mesh');
  await docker(
    test,
    ...['service', 'create', '--detach', '--name', 'web', '--replicas', String(REPLICAS)],
    ...['--network', 'mesh', '--publish', `${HTTP_PORT}:80`],
    ...['--publish', `${UDP_PORT}:${TASK_UDP_PORT}/udp`],
    ...[
      '--user=root',
      'host',
      process.execPath,
      programPath('http-server'),
      '80',
      String(TASK_UDP_PORT),
    ],
  );
  await untilRunning(test, 'web', REPLICAS);
}

function startRegularClients(test: TestLab): Promise<RunningLoad> {
  const address = test.address('node2');
  return startHttpLoad(test, {
    targets: [`${address}:${HTTP_PORT}`],
    rate: REGULAR_RATE,
    keepAlive: 10,
    keepAliveRate: 5,
    udpTarget: `${address}:${UDP_PORT}`,
    udpRate: REGULAR_RATE,
  });
}

async function attack(name: AttackName, test: TestLab, seconds: number): Promise<CaseResult> {
  const pids = [test.lab.node('node2').agent?.pid ?? 0];
  const beforeBytes = rssBytesOf(pids);
  let mostBytes = beforeBytes;
  const sampler = setInterval(() => {
    mostBytes = Math.max(mostBytes, rssBytesOf(pids));
  }, SAMPLE_MS);
  const isForged = name.startsWith('forged');
  const dropsBefore = isForged ? await forgedDrops(test, 'node2') : {};
  const load = await startRegularClients(test);
  await delay(500);
  let error: string | undefined;
  const did: Record<string, number> = {
    ...(await ATTACKS[name](test, seconds).catch((reason: Error): HostileResult => {
      error = reason.message;
      return {};
    })),
  };
  await delay(500);
  if (isForged)
    for (const [reason, count] of Object.entries(await forgedDrops(test, 'node2')))
      did[reason] = count - (dropsBefore[reason] ?? 0);
  const told = await load.stop();
  clearInterval(sampler);
  const failed = Object.entries(told).reduce((sum, [kind, report]) => {
    const isTolerated = kind.startsWith('udp') && report.failed <= report.count * UDP_LOSS_MAX;
    return isTolerated ? sum : sum + report.failed;
  }, 0);
  const amplification = (did['answerBytes'] ?? 0) / (did['sentBytes'] || 1);
  const isGood =
    error === undefined &&
    failed === 0 &&
    mostBytes - beforeBytes <= GROWTH_BYTES_MAX &&
    !(name.startsWith('dns-') && amplification > AMPLIFICATION_MAX);
  const mib = (bytes: number) => (bytes / 2 ** 20).toFixed(0);
  const text = [
    error ??
      Object.entries(did)
        .map((pair) => pair.join(' '))
        .join(', '),
    `memory ${mib(beforeBytes)} MiB, at most ${mib(mostBytes)}`,
    ...Object.entries(told).map(([kind, report]) => {
      const repeated = report.again > 0 ? ` repeated ${report.again},` : '';
      const failure = report.failed > 0 ? ` (${report.failures[0]})` : '';
      return `regular ${kind} ${report.count}, p50 ${report.p50Ms} p99 ${report.p99Ms} ms,${repeated} failed ${report.failed}${failure}`;
    }),
  ].join('; ');
  return { name, isGood, text, did: { ...did, error }, told, failed, beforeBytes, mostBytes };
}

export async function hostile(args: string[]): Promise<void> {
  const options = { ...COMMON_OPTIONS, seconds: { type: 'string', default: '8' } } as const;
  const values = readOptions(HELP, options, args);
  const flags = commonFlags(values, ATTACK_NAMES);
  const seconds = numberOf('seconds', values.seconds, { min: 1, max: 300 });
  requireRoot();
  requireTools(['ip', 'nsenter', 'docker', 'cc']);
  const results = new Results(flags.json);
  await withLab({ driver: flags.driver, keep: flags.keep }, async (test) => {
    await createService(test);
    for (const name of flags.cases) results.add(await attack(name, test, seconds));
  });
  results.finish();
}
