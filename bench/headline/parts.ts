/** The benchmark runs behind the headline tables, and how to read their JSON reports. */

import { OTHER } from '../support/other-build.ts';
import type { Machine } from '../support/report.ts';
import { type Figure, figureOf } from '../support/statistics.ts';

interface Part {
  readonly command: string;
  readonly rounds: number;
  readonly paths?: string;
  /** The paths that also run with the build of `--other`. A part without `paths` always runs that build. */
  readonly compared?: string;
}

const PLAIN = { paths: 'kernel,kernel-path,kernel-docker', compared: 'kernel-path' };

/** The 95 % interval of 15 rounds excludes the three best and the three worst. That of six rounds spans them all. */
const ROUNDS = 15;

export const PARTS = {
  overlay: { command: 'overlay --wires wire --loads tcp,udp,latency', rounds: ROUNDS, ...PLAIN },
  offload: { command: 'overlay --wires pass-through --loads tcp', rounds: ROUNDS, ...PLAIN },
  routes: {
    command: 'overlay --wires wire,pass-through --loads tcp',
    rounds: ROUNDS,
    paths: 'kernel-routed,kernel-path-routed',
  },
  encrypted: {
    command: 'overlay --wires wire --loads tcp --settle 40',
    rounds: ROUNDS,
    paths: 'kernel,wireguard-go,floor,nat-sealed,kernel-path-sealed',
    compared: 'kernel-path-sealed',
  },
  latency: {
    command: 'overlay --wires wire --loads latency,mixed --settle 40',
    rounds: ROUNDS,
    paths: 'wireguard-go,kernel-path-sealed',
    compared: 'kernel-path-sealed',
  },
  'no-aes': {
    command: 'overlay --wires wire --loads tcp --settle 40',
    rounds: ROUNDS,
    paths: 'wireguard-go,no-aes-sealed',
    compared: 'no-aes-sealed',
  },
  ports: {
    command: 'ingress --parts connect,keep --settle 40',
    rounds: ROUNDS,
    paths: 'dnat-port,kernel-port,dnat-port-docker,dnat-vip,kernel-vip,dnat-vip-docker',
    compared: 'kernel-port,kernel-vip',
  },
  'host-ports': {
    command: 'ingress --parts connect,keep,bulk --settle 40',
    rounds: ROUNDS,
    paths: 'dnat-host,kernel-host,dnat-host-docker',
  },
  raft: { command: 'raft --parts writes --clients 1,64,256 --seconds 1', rounds: ROUNDS },
  gap: { command: 'gap', rounds: 6 },
  'first-run': { command: 'start --parts first-run,install', rounds: 6 },
} satisfies Record<string, Part>;
export type PartName = keyof typeof PARTS;

/** Returns the name of the benchmark, followed by its arguments. */
export function commandOf(
  name: PartName,
  other?: string,
  rounds: number = PARTS[name].rounds,
): string[] {
  const { command, paths, compared }: Part = PARTS[name];
  const argv = [...command.split(' '), '--rounds', String(rounds)];
  if (paths === undefined) return other === undefined ? argv : [...argv, '--other', other];
  if (other === undefined || compared === undefined) return [...argv, '--paths', paths];
  const all = [paths, ...compared.split(',').map((path) => OTHER + path)];
  return [...argv, '--paths', all.join(','), '--other', other];
}

/** JSON turns the NaN of a failed round into `null`. */
type Samples = readonly (number | null | undefined)[];
type FiguresByPath = Record<string, Record<string, { readonly samples: Samples }>>;
type Runs = Partial<Record<'ours' | 'other', readonly Record<string, number>[]>>;

/** The fields that the tables use, from the reports of all benchmarks. */
export interface Report {
  readonly machine: Machine;
  readonly versions?: Readonly<Record<string, string>>;
  readonly figures?: FiguresByPath;
  readonly wires?: Record<string, { readonly figures: FiguresByPath }>;
  readonly firstRun?: Runs;
  readonly install?: Runs;
}
export type Section = 'wire' | 'pass-through' | 'firstRun' | 'install';

export function readFigure(
  report: Report | undefined,
  section: Section | undefined,
  path: string,
  metric: string,
): Figure | undefined {
  const samples: Samples | undefined =
    section === 'firstRun' || section === 'install'
      ? report?.[section]?.[path.startsWith(OTHER) ? 'other' : 'ours']?.map((run) => run[metric])
      : (section ? report?.wires?.[section] : report)?.figures?.[path]?.[metric]?.samples;
  return figureOf((samples ?? []).map((sample) => sample ?? Number.NaN));
}
