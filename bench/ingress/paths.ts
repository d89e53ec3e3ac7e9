import { writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { proxyThreads } from '../../src/dataplane/services/proxy/index.ts';
import { childrenOf } from '../../test/support/proc.ts';
import type { Tool } from '../../test/support/require-tools.ts';
import { type Running, run, startIn, tryRun } from '../../test/support/run.ts';
import { until } from '../../test/support/until.ts';
import type { Build } from '../support/other-build.ts';
import type { WireMode } from '../support/wire.ts';
import { startHaproxy } from './haproxy.ts';
import type { Hosts } from './hosts.ts';
import {
  type DnatVariant,
  type Entry,
  type MeshVariant,
  openDnatHost,
  openDnatMesh,
  openHaproxyMesh,
  openShoalMesh,
} from './mesh.ts';

/** A path of connections from the client to the backends. */
export interface ProxyPath {
  readonly name: string;
  readonly title: string;
  /** Network namespace of the client, if the path has its own. */
  readonly client?: string;
  readonly address: string;
  readonly port: number;
  readonly udp: boolean;
  /** Its port takes the queries of `udp-queries`. */
  readonly takesQueries?: boolean;
  /** Processes of the proxy; empty if the kernel forwards. */
  readonly pids: readonly number[];
  /** Called before and after measurements, to set up what would slow down the other paths. */
  begin?(): void;
  end?(): void;
  close(): Promise<void>;
}

export interface PathContext {
  readonly hosts: Hosts;
  readonly dir: string;
  /** Ports of the backends. */
  readonly tcpPort: number;
  readonly udpPort: number;
  readonly lifetimeMs: number;
  readonly wire: WireMode;
  /** `shoal.balance` on the kernel path. */
  readonly balance: string;
  /** Further labels of the service on the kernel path. */
  readonly labels?: Readonly<Record<string, string>>;
  /** The paths to a task also publish their port for UDP. */
  readonly hasQueries?: boolean;
  /** Shoal's proxy gets these flags. */
  readonly flags: readonly string[];
  readonly other: Build | undefined;
}

interface PathKind {
  readonly tools: readonly Tool[];
  open(context: PathContext, port: number): Promise<ProxyPath>;
}

const NGINX_STREAM = '/usr/lib/nginx/modules/ngx_stream_module.so';
const START_MS = 8000;

const nothing = async () => undefined;

/** The agent's default. */
const THREADS = `--threads=${proxyThreads(availableParallelism())}`;

const shoal = (name: string, ...flags: readonly string[]): PathKind => ({
  tools: [],
  open: (context, port) => openShoal(context, port, name, flags),
});

const mesh = (entry: Entry, variant: MeshVariant = {}): PathKind => ({
  tools: ['nft'],
  open: (context, port) => openShoalMesh(context, port, entry, variant),
});

const dnat = (entry: Entry, variant: DnatVariant = ''): PathKind => ({
  tools: ['nft', 'unshare'],
  open: (context, port) =>
    entry === 'host'
      ? openDnatHost(context, port, variant)
      : openDnatMesh(context, port, entry, variant),
});

export const PATHS = {
  direct: {
    tools: [],
    open: async ({ hosts, tcpPort }) => ({
      name: 'direct',
      title: 'direct, routed',
      address: hosts.backends[0] ?? '',
      port: tcpPort,
      udp: true,
      pids: [],
      close: nothing,
    }),
  },
  dnat: { tools: ['nft'], open: openDnat },
  haproxy: { tools: ['haproxy'], open: (context, port) => openHaproxy(context, port, false) },
  'haproxy-splice': {
    tools: ['haproxy'],
    open: (context, port) => openHaproxy(context, port, true),
  },
  nginx: { tools: ['nginx', NGINX_STREAM], open: openNginx },
  'docker-proxy': { tools: ['docker-proxy'], open: openDockerProxy },
  native: shoal('native', THREADS),
  'native-1': shoal('native-1', '--threads=1'),
  'native-asks': shoal('native-asks', THREADS, '--preselectedMax=0'),
  portable: shoal('portable'),
  'dnat-port': dnat('port'),
  'kernel-port': mesh('port'),
  'haproxy-port': { tools: ['nft', 'haproxy'], open: openHaproxyMesh },
  'dnat-host': dnat('host'),
  'kernel-host': mesh('host'),
  'dnat-vip': dnat('vip'),
  'kernel-vip': mesh('vip'),
  'kernel-port-sealed': mesh('port', { isEncrypted: true }),
  'kernel-vip-sealed': mesh('vip', { isEncrypted: true }),
  'kernel-port-policy': mesh('port', { hasPolicy: true }),
  'kernel-vip-policy': mesh('vip', { hasPolicy: true }),
  'dnat-port-nft': dnat('port', '-nft'),
  'dnat-vip-nft': dnat('vip', '-nft'),
  'dnat-port-docker': dnat('port', '-docker'),
  'dnat-host-docker': dnat('host', '-docker'),
  'dnat-vip-docker': dnat('vip', '-docker'),
  'other-kernel-port': mesh('port', { isOther: true }),
  'other-kernel-vip': mesh('vip', { isOther: true }),
  'other-kernel-port-sealed': mesh('port', { isOther: true, isEncrypted: true }),
  'other-kernel-vip-sealed': mesh('vip', { isOther: true, isEncrypted: true }),
} as const satisfies Readonly<Record<string, PathKind>>;
export type PathName = keyof typeof PATHS;

async function openDnat(context: PathContext, port: number): Promise<ProxyPath> {
  const { hosts, dir, tcpPort, udpPort } = context;
  const file = join(dir, 'dnat.nft');
  const map = (to: number) =>
    `numgen inc mod ${hosts.backends.length} map { ${hosts.backends.map((a, i) => `${i} : ${a} . ${to}`).join(', ')} }`;
  // The UDP echo replies from its host's first address only, so there is one UDP backend.
  writeFileSync(
    file,
    `table ip bench {
  chain before { type nat hook prerouting priority -100;
    ip daddr ${hosts.nodeAddress} tcp dport ${port} dnat ip to ${map(tcpPort)}
    ip daddr ${hosts.nodeAddress} udp dport ${port} dnat ip to ${hosts.backends[0]}:${udpPort}
  }
}
`,
  );
  const nft = (...args: string[]) => [
    'nsenter',
    `--net=/run/netns/${hosts.node}`,
    '--',
    'nft',
    ...args,
  ];
  const [command = '', ...load] = nft('-f', file);
  const [, ...unload] = nft('delete', 'table', 'ip', 'bench');
  return {
    name: 'dnat',
    title: 'nftables DNAT',
    address: hosts.nodeAddress,
    port,
    udp: true,
    pids: [],
    // Connection tracking slows down all of the node's traffic.
    begin: () => void run(command, ...load),
    end: () => void tryRun(command, ...unload),
    close: nothing,
  };
}

async function openHaproxy(
  context: PathContext,
  port: number,
  splice: boolean,
): Promise<ProxyPath> {
  const name = splice ? 'haproxy-splice' : 'haproxy';
  const title = splice ? 'HAProxy with splice' : 'HAProxy';
  const running = startHaproxy(context, context.hosts, port, splice);
  return started(context, { name, title, port, udp: false }, running);
}

async function openNginx(context: PathContext, port: number): Promise<ProxyPath> {
  const config = join(context.dir, 'nginx.conf');
  const servers = (to: number) =>
    context.hosts.backends.map((a) => `    server ${a}:${to};`).join('\n');
  writeFileSync(
    config,
    `load_module ${NGINX_STREAM};
daemon off;
pid ${context.dir}/nginx.pid;
error_log /dev/null;
worker_processes 2;
worker_rlimit_nofile 20000;
events { worker_connections 16000; }
stream {
  access_log off;
  proxy_timeout 1h;
  upstream tcp {
${servers(context.tcpPort)}
  }
  upstream udp {
    server ${context.hosts.backends[0]}:${context.udpPort};
  }
  server { listen [::]:${port} ipv6only=off backlog=4096; proxy_pass tcp; }
  server { listen [::]:${port} udp ipv6only=off; proxy_pass udp; }
}
`,
  );
  const running = startIn(context.hosts.node, context.lifetimeMs, 'nginx', '-c', config);
  return started(context, { name: 'nginx', title: 'nginx stream', port, udp: true }, running);
}

async function openDockerProxy(context: PathContext, port: number): Promise<ProxyPath> {
  const running = startIn(
    context.hosts.node,
    context.lifetimeMs,
    'sh',
    '-c',
    // docker-proxy reports to its parent on descriptor 3 that it listens.
    `exec docker-proxy -proto tcp -host-ip 0.0.0.0 -host-port ${port} -container-ip ${context.hosts.backends[0]} -container-port ${context.tcpPort} 3>/dev/null`,
  );
  const about = { name: 'docker-proxy', title: 'docker-proxy', port, udp: false };
  return started(context, about, running);
}

async function openShoal(
  context: PathContext,
  port: number,
  name: string,
  flags: readonly string[],
): Promise<ProxyPath> {
  const program = new URL('./shoal-proxy.js', import.meta.url).pathname;
  const running = startIn(
    context.hosts.node,
    context.lifetimeMs,
    process.execPath,
    program,
    name === 'portable' ? 'portable' : 'native',
    String(port),
    String(context.tcpPort),
    String(context.udpPort),
    context.hosts.backends.join(','),
    ...flags,
    ...context.flags,
  );
  return started(context, { name, title: `shoal, ${name}`, port, udp: true }, running);
}

async function started(
  context: PathContext,
  about: Pick<ProxyPath, 'name' | 'title' | 'port' | 'udp'>,
  { child, done }: Running,
): Promise<ProxyPath> {
  let failure: string | undefined;
  const ended = done.then(
    () => undefined,
    (error: Error) => {
      failure = error.message;
    },
  );
  const isOpen = () =>
    failure !== undefined ||
    tryRun(
      'nsenter',
      `--net=/run/netns/${context.hosts.node}`,
      '--',
      'sh',
      '-c',
      isListening(about.port),
    );
  await until(`${about.title} listens`, { timeoutMs: START_MS, pollMs: 50 }, isOpen);
  if (failure !== undefined) throw new Error(`${about.title}: ${failure}`);
  await delay(100);
  const pid = child.pid ?? 0;
  return {
    ...about,
    address: context.hosts.nodeAddress,
    get pids() {
      return [pid, ...childrenOf(pid)];
    },
    close: async () => {
      child.kill('SIGTERM');
      await Promise.race([ended, delay(2000)]);
      child.kill('SIGKILL');
    },
  };
}

const isListening = (port: number) => `ss -Hltn 'sport = :${port}' | grep -q LISTEN`;
