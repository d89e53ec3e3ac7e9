/** Interprets what the kernel reports about a node's CPUs and interfaces. */
import { sumOf } from '../../base/collections.ts';
import type { CpuUse, HostLink } from '../wire/protocol.ts';

function ticksByCore(stat: string) {
  const lines = stat.split('\n').filter((line) => /^cpu\d/.test(line));
  return new Map(
    lines.map((line) => {
      // user, nice, system, idle, iowait, irq, softirq, steal. The guest columns after them are included in user and nice.
      const [name, ...ticks] = line.split(' ', 9);
      return [name, { total: sumOf(ticks, Number), idle: sumOf(ticks.slice(3, 5), Number) }];
    }),
  );
}

/** CPU use between two readings of /proc/stat. `os.cpus()` omits softirq time, where most packets are processed. */
export function cpuUseBetween(before: string, after: string): CpuUse | undefined {
  const start = ticksByCore(before);
  const percents = [...ticksByCore(after)].flatMap(([name, { total, idle }]) => {
    const first = start.get(name);
    if (first === undefined || !(total > first.total)) return [];
    // iowait can decrease, see proc(5).
    return 100 * (1 - Math.max(idle - first.idle, 0) / (total - first.total));
  });
  if (percents.length === 0) return undefined;
  return {
    percent: sumOf(percents, Number) / percents.length,
    busiestCorePercent: Math.max(...percents),
  };
}

/** The offloads that affect an overlay, with the kernel features that provide them. */
const OFFLOADS = {
  csum: ['tx-checksum-ip-generic', 'tx-checksum-ipv4', 'tx-checksum-ipv6'],
  tso: ['tx-tcp-segmentation'],
  gso: ['tx-generic-segmentation'],
  gro: ['rx-gro'],
  tunnel: ['tx-udp_tnl-segmentation'],
  uso: ['tx-udp-segmentation'],
};

/** These report a constant speed that limits nothing. */
const VIRTUAL_DRIVERS = ['veth', 'tun'];

/** @param reported The output of `native/link.cc`. An unknown speed is 0 or -1. */
export function interpretLink(
  reported: Pick<HostLink, 'name' | 'mtuBytes' | 'driver'> & {
    speedMbit?: number;
    features?: readonly string[];
  },
): HostLink {
  const { speedMbit = 0, features, ...link } = reported;
  const hasSpeed = speedMbit > 0 && !VIRTUAL_DRIVERS.includes(link.driver ?? '');
  return {
    ...link,
    bitsPerSecond: hasSpeed ? 1e6 * speedMbit : undefined,
    offloads:
      features &&
      Object.entries(OFFLOADS).flatMap(([offload, names]) =>
        names.some((name) => features.includes(name)) ? offload : [],
      ),
  };
}
