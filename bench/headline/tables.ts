/** The rows of the headline tables. `scripts/plot.mjs` selects its bars by their titles and peers. */

import type { PartName, Section } from './parts.ts';

/** Where a row's samples are. */
interface Source {
  readonly part: PartName;
  readonly section?: Section;
  readonly path: string;
}

export const PEER_TITLES = {
  kernel: 'kernel VXLAN',
  'kernel-docker': 'VXLAN as in Docker',
  'kernel-routed': 'VXLAN with masquerading',
  'kernel-path-sealed': 'Shoal without NAT',
  'wireguard-go': 'wireguard-go',
  floor: 'a minimal tunnel',
  'dnat-port': 'DNAT into VXLAN',
  'dnat-host': 'DNAT to a bridge',
  'dnat-vip': 'DNAT into VXLAN',
  'dnat-port-docker': 'DNAT as in Docker',
  'dnat-host-docker': 'DNAT as in Docker',
  'dnat-vip-docker': 'DNAT as in Docker',
  etcd: 'etcd',
};

export type Row = readonly [
  title: string,
  source: Source,
  metric: string,
  peer?: keyof typeof PEER_TITLES,
];

const onWire = (part: PartName, path: string): Source => ({ part, section: 'wire', path });
const plain = onWire('overlay', 'kernel-path');
const offload: Source = { ...plain, part: 'offload', section: 'pass-through' };
const routed = onWire('routes', 'kernel-path-routed');
const routedOffload: Source = { ...routed, section: 'pass-through' };
const encrypted = onWire('encrypted', 'kernel-path-sealed');
const nat = onWire('encrypted', 'nat-sealed');
const noAes = onWire('no-aes', 'no-aes-sealed');
const latency = onWire('latency', 'kernel-path-sealed');
const port: Source = { part: 'ports', path: 'kernel-port' };
const vip: Source = { part: 'ports', path: 'kernel-vip' };
const hostPort: Source = { part: 'host-ports', path: 'kernel-host' };
const raft: Source = { part: 'raft', path: 'shoal' };
const gap: Source = { part: 'gap', path: 'shoal' };
const clone: Source = { part: 'first-run', section: 'firstRun', path: 'shoal' };
const install: Source = { ...clone, section: 'install' };

/** Returns the row of a tuned peer, and that of the same peer in Docker's configuration. */
const withDocker = (
  title: string,
  source: Source,
  metric: string,
  peer: 'kernel' | 'dnat-port' | 'dnat-host' | 'dnat-vip',
): Row[] => [
  [title, source, metric, peer],
  [title, source, metric, `${peer}-docker`],
];

/** Keyed by the name of the table's marker in docs/benchmarks.md. */
export const TABLES: Readonly<Record<string, readonly Row[]>> = {
  overlay: [
    ...withDocker('TCP, Gbit/s', plain, 'tcp1', 'kernel'),
    ...withDocker('TCP with tunnel offload, Gbit/s', offload, 'tcp1', 'kernel'),
    ...withDocker('CPU time, s/GB', plain, 'cpuPerGb', 'kernel'),
    ...withDocker('64-byte UDP, packets/s', plain, 'udp64', 'kernel'),
    ...withDocker('round trip p50, µs', plain, 'latencyP50', 'kernel'),
  ],
  routes: [
    ['routed TCP, Gbit/s', routed, 'tcp1', 'kernel-routed'],
    ['routed TCP with tunnel offload, Gbit/s', routedOffload, 'tcp1', 'kernel-routed'],
  ],
  encrypted: [
    ['encrypted TCP, Gbit/s', encrypted, 'tcp1', 'kernel'],
    ['encrypted TCP, Gbit/s', encrypted, 'tcp1', 'wireguard-go'],
    ['its CPU time, s/GB', encrypted, 'cpuPerGb', 'kernel'],
    ['its CPU time, s/GB', encrypted, 'cpuPerGb', 'floor'],
    ['TCP through NAT, Gbit/s', nat, 'tcp1', 'kernel-path-sealed'],
    ['TCP without AES instructions, Gbit/s', noAes, 'tcp1', 'wireguard-go'],
    ['back-to-back requests p50, µs', latency, 'latencyP50', 'wireguard-go'],
    ['isolated requests p50, µs', latency, 'restLatencyP50', 'wireguard-go'],
    ['requests beside bulk TCP p99, µs', latency, 'bulkLatencyP99', 'wireguard-go'],
  ],
  ports: [
    ...withDocker('published port, connections/s', port, 'newConnections', 'dnat-port'),
    ...withDocker('published port, keep-alive requests/s', port, 'keepAlive', 'dnat-port'),
    ...withDocker('VIP, connections/s', vip, 'newConnections', 'dnat-vip'),
    ...withDocker('VIP, keep-alive requests/s', vip, 'keepAlive', 'dnat-vip'),
    ...withDocker('host-mode port, connections/s', hostPort, 'newConnections', 'dnat-host'),
    ...withDocker('host-mode port, keep-alive requests/s', hostPort, 'keepAlive', 'dnat-host'),
    ...withDocker('host-mode port, TCP, Gbit/s', hostPort, 'bulk1', 'dnat-host'),
  ],
  raft: [
    ['1 client, writes/s', raft, 'writes1', 'etcd'],
    ['64 clients, writes/s', raft, 'writes64', 'etcd'],
    ['256 clients, writes/s', raft, 'writes256', 'etcd'],
  ],
  gap: [
    ['longest gap when replaced, ms', gap, 'replace'],
    ['longest gap after SIGKILL, ms', gap, 'kill'],
  ],
  'first-run': [
    ['fresh clone to a running lab, s', clone, 'wallSeconds'],
    ['install.sh, s', install, 'wallSeconds'],
    ['install.sh, CPU seconds', install, 'cpuSeconds'],
    ['install.sh, npm packages', install, 'packages'],
  ],
};
