import { sumOf } from '../../../base/collections.ts';
import { sizeText } from '../../../base/docker-units.ts';
import type { ClassicStrategy } from '../../../model/classic.ts';
import { FILTERS } from './filters.ts';
import { type ClassicNode, reservedOf } from './node.ts';

/** Name and value of a line in `docker info`. */
export type InfoRow = readonly [string, string];

/** The classic Swarm's part of `docker info`. */
export function systemStatus(nodes: readonly ClassicNode[], strategy: ClassicStrategy): InfoRow[] {
  const sorted = [...nodes].sort((a, b) => (a.name < b.name ? -1 : 1));
  return [
    ['Role', 'primary'],
    ['Strategy', strategy],
    ['Filters', FILTERS],
    ['Nodes', String(nodes.length)],
    ...sorted.flatMap(nodeRows),
  ];
}

function nodeRows(node: ClassicNode): InfoRow[] {
  const { name, address, containers, labels, cpus, memoryBytes, problem } = node;
  const reserved = reservedOf(node);
  const texts = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
  return [
    [` ${name}`, address],
    ...(problem === undefined ? [] : ([['  └ Status', 'Unhealthy']] as const)),
    ['  └ Containers', String(containers.length)],
    ['  └ Reserved CPUs', `${cpuText(reserved.cpus)} / ${cpuText(cpus)}`],
    ['  └ Reserved Memory', `${sizeText(reserved.memoryBytes)} / ${sizeText(memoryBytes)}`],
    ['  └ Labels', texts.sort().join(', ')],
    ...(problem === undefined ? [] : ([['  └ Error', problem]] as const)),
  ];
}

const cpuText = (cpus: number) => String(Number(cpus.toFixed(2)));

export interface ClassicClusterFacts {
  readonly id: string;
  /** Hostname of the manager that serves the request. */
  readonly name: string;
  readonly version: string;
  readonly kernelVersion: string;
  readonly architecture: string;
  readonly time: string;
}

/** `GET /info` with the totals of all nodes. */
export function clusterInfo(
  nodes: readonly ClassicNode[],
  rows: readonly InfoRow[],
  facts: ClassicClusterFacts,
) {
  const containers = nodes.flatMap((node) => node.containers);
  const count = (wanted: string) => containers.filter(({ state }) => state === wanted).length;
  const running = count('running') + count('restarting');
  const paused = count('paused');
  return {
    ID: facts.id,
    Containers: containers.length,
    ContainersRunning: running,
    ContainersPaused: paused,
    ContainersStopped: containers.length - running - paused,
    Images: sumOf(nodes, ({ images }) => images.length),
    SystemStatus: rows,
    Driver: '',
    DriverStatus: null,
    Plugins: { Volume: null, Network: null, Authorization: null, Log: null },
    MemoryLimit: true,
    SwapLimit: true,
    CpuCfsPeriod: true,
    CpuCfsQuota: true,
    CPUShares: true,
    CPUSet: true,
    PidsLimit: true,
    IPv4Forwarding: true,
    BridgeNfIptables: true,
    BridgeNfIp6tables: true,
    OomKillDisable: true,
    SystemTime: facts.time,
    KernelVersion: facts.kernelVersion,
    OperatingSystem: 'linux',
    OSType: 'linux',
    Architecture: facts.architecture,
    NCPU: sumOf(nodes, ({ cpus }) => cpus),
    MemTotal: sumOf(nodes, ({ memoryBytes }) => memoryBytes),
    Name: facts.name,
    ServerVersion: facts.version,
    Swarm: { LocalNodeState: 'inactive' },
    Warnings: null,
  };
}
