import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { Worker } from 'node:worker_threads';
import type { PacketIoStats } from '../../src/dataplane/core/packet-io.ts';
import { readStats, STATS_FIELDS } from '../../src/dataplane/io/stats.ts';
import { openTap } from '../../src/dataplane/io/tap.ts';
import { createWaker } from '../../src/dataplane/io/waker.ts';
import type { NativeHostOptions } from './native-host.ts';
import { addNetns, deleteNetns } from './netns.ts';
import { inside, ip, linkByVeth } from './netns-fixture.ts';

export const VNI = 42;
export const UDP_PORT = 4789;

const STOP_TIMEOUT_MS = 5000;

export interface Teardown {
  teardown(work: () => unknown): unknown;
}

export interface Lab {
  /** Namespaces: underlay hosts a and b, and the application namespaces behind them. */
  readonly hosts: readonly [string, string];
  readonly apps: readonly [string, string];
  /** Underlay addresses. */
  readonly addresses: readonly [string, string];
  /** Inner MTU that fills the underlay's 1500. */
  readonly mtuBytes: number;
}

/**
 * Two hosts connected by a veth, each with an application namespace.
 *
 * @param wire Disables offloads, so that datagrams are transferred one by one as on a physical link.
 */
export function makeLab(
  t: Teardown,
  options: {
    readonly ipv6?: boolean;
    readonly wire?: boolean;
    /** Underlay MTU. The inner MTU does not change, so a small value causes fragmentation. */
    readonly underlayMtuBytes?: number;
  } = {},
): Lab {
  const tag = process.pid.toString(36) + Math.floor(Math.random() * 1296).toString(36);
  const name = (what: string) => `shn-${tag}-${what}`;
  const hosts = [name('a'), name('b')] as const;
  const apps = [name('x'), name('y')] as const;
  for (const netns of [...hosts, ...apps]) {
    addNetns(netns);
    t.teardown(() => deleteNetns(netns));
  }
  const addresses = options.ipv6
    ? (['fd00::1', 'fd00::2'] as const)
    : (['10.9.0.1', '10.9.0.2'] as const);
  linkByVeth(hosts[0], 'u0', hosts[1], 'u0');
  for (const i of [0, 1] as const) {
    const address = `${addresses[i]}/${options.ipv6 ? 64 : 24}`;
    ip('-n', hosts[i], 'address', 'add', address, 'dev', 'u0', ...(options.ipv6 ? ['nodad'] : []));
    const mtu = String(options.underlayMtuBytes ?? 1500);
    ip('-n', hosts[i], 'link', 'set', 'u0', 'mtu', mtu, 'up');
    const offloads = options.wire
      ? ['tso', 'off', 'gso', 'off', 'tx-udp-segmentation', 'off', 'gro', 'on']
      : ['gro', 'on'];
    inside(hosts[i], 'ethtool', '-K', 'u0', ...offloads);
  }
  return { hosts, apps, addresses, mtuBytes: options.ipv6 ? 1430 : 1450 };
}

/** Assigns the addresses of application `i` to `dev`: 10.8.0.1 or .2, and fd08::1 or ::2. */
export function configureApp(lab: Lab, i: 0 | 1, dev: string): void {
  const netns = lab.apps[i];
  ip('-n', netns, 'address', 'add', `10.8.0.${i + 1}/24`, 'dev', dev);
  ip('-n', netns, 'address', 'add', `fd08::${i + 1}/64`, 'dev', dev, 'nodad');
  ip('-n', netns, 'link', 'set', dev, 'mtu', String(lab.mtuBytes), 'up');
}

export interface NativeHost {
  stats(): PacketIoStats;
  /** CPU time of the driver's thread. */
  cpuMs(): number;
  stop(): Promise<void>;
}

/** CPU time of a thread of this process, in ticks of 10 ms. */
function cpuMsOf(tid: number): number {
  const fields =
    readFileSync(`/proc/self/task/${tid}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? [];
  return (Number(fields[11]) + Number(fields[12])) * 10;
}

/**
 * Runs the native driver on host `i`.
 *
 * @param apps Application namespaces to connect, each with a TAP; default: the host's own.
 */
export async function startNative(
  t: Teardown,
  lab: Lab,
  i: 0 | 1,
  options: {
    readonly busyPollMicros?: number;
    readonly sourcePorts?: number;
    readonly apps?: readonly (0 | 1)[];
  } = {},
): Promise<NativeHost> {
  const apps = options.apps ?? [i];
  const tapFds = apps.map((app) =>
    openTap({
      netns: `/run/netns/${lab.apps[app]}`,
      name: 'eth0',
      offloads: true,
      persist: false,
    }),
  );
  const stats = new Float64Array(
    new SharedArrayBuffer(STATS_FIELDS.length * Float64Array.BYTES_PER_ELEMENT),
  );
  const workerData: NativeHostOptions = {
    netns: `/run/netns/${lab.hosts[i]}`,
    tapFds,
    peer: lab.addresses[1 - i]!,
    vni: VNI,
    udpPort: UDP_PORT,
    busyPollMicros: options.busyPollMicros ?? 0,
    sourcePorts: options.sourcePorts ?? 4,
    stats,
  };
  const worker = new Worker(new URL('./native-host.ts', import.meta.url), {
    workerData,
    // File descriptors were opened by system calls, not by node:fs.
    trackUnmanagedFds: false,
  });
  const [ready] = (await once(worker, 'message')) as [
    { readonly wakeFd: number; readonly tid: number },
  ];
  const wake = createWaker(worker, ready.wakeFd);
  let stopped = false;
  const stop = async () => {
    if (stopped) return;
    stopped = true;
    const exited = once(worker, 'exit', { signal: AbortSignal.timeout(STOP_TIMEOUT_MS) });
    worker.postMessage('stop');
    wake();
    await exited;
  };
  t.teardown(stop);
  for (const app of apps) configureApp(lab, app, 'eth0');
  return { stats: () => readStats(stats), stop, cpuMs: () => cpuMsOf(ready.tid) };
}

/** Connects host `i` with the kernel's VXLAN device, a bridge and a veth, as container engines do. */
export function startKernel(lab: Lab, i: 0 | 1): void {
  const host = lab.hosts[i];
  const family = lab.addresses[i].includes(':') ? ['-6'] : [];
  const vxlan = ['type', 'vxlan', 'id', String(VNI), 'dev', 'u0', 'dstport', String(UDP_PORT)];
  const ends = ['local', lab.addresses[i], 'remote', lab.addresses[1 - i]!];
  ip(...family, '-n', host, 'link', 'add', 'vx', ...vxlan, ...ends);
  ip('-n', host, 'link', 'add', 'bridge0', 'type', 'bridge');
  linkByVeth(lab.apps[i], 'eth0', host, 'p0');
  for (const dev of ['vx', 'p0']) {
    ip('-n', host, 'link', 'set', dev, 'mtu', String(lab.mtuBytes), 'master', 'bridge0', 'up');
  }
  ip('-n', host, 'link', 'set', 'bridge0', 'up');
  configureApp(lab, i, 'eth0');
}
