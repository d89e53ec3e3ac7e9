import { createHash } from 'node:crypto';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { writeFileAtomically } from '../base/io/atomic-file.ts';
import { readOrEmpty } from '../base/io/read-or-empty.ts';
import { LAB_RUN_ROOT } from '../base/io/run-directory.ts';
import { parseJson } from '../base/json.ts';
import { CliError, usage } from '../cli/error.ts';
import type { EngineKind } from './engine-command.ts';
import type { ProcessRecord } from './process.ts';

/** Limited by the machine; there are addresses for more. */
export const LAB_NODES_MAX = 100;
/** The path must fit the 108 bytes of `sun_path`: see unix(7). */
const SOCKET_PATH_BYTES_MAX = 100;

/** Private: set for the commands of a temporary lab, whose agents ignore the machine's config file. */
export const TEMPORARY_VARIABLE = 'SHOAL_LAB_TEMPORARY';

export type WireKind = 'bridge' | 'direct';

/** Fixed for the lifetime of the lab. */
export interface LabShape {
  /** `direct` connects two nodes by a veth pair without a bridge, for benchmarks. */
  readonly wire: WireKind;
  /** `off` disables segmentation offloads: frames have the size that they have on a physical link. */
  readonly wireOffloads: 'on' | 'off';
  readonly mtuBytes: number;
  readonly ipv6: boolean;
}

export type LabNode = ReturnType<typeof planNode>;

/** State file of a lab, written before anything is created, so that `down` finds everything after a crash. */
export interface LabState {
  readonly version: 1;
  readonly prefix: string;
  readonly shape: LabShape;
  readonly nodes: readonly LabNode[];
  /** Groups of node names that cannot reach each other; empty without a partition. */
  readonly partition: readonly (readonly string[])[];
  /** The engine that each node has, if any. Fixed for the lifetime of the lab. */
  readonly engine?: EngineKind | undefined;
  /** The engine that builds images and supplies them to the nodes, as a value of `SHOAL_BUILDER`. */
  readonly machineEngine?: string | undefined;
  readonly hasInternet?: boolean | undefined;
  /** The ordinary user in whose user namespace the lab runs; absent in a lab of root. */
  readonly ownerUid?: number | undefined;
  /** The topmost parent of the lab's directory that `up` has created. */
  readonly createdParent?: string | undefined;
}

export const engineDirOf = (node: LabNode): string => `${node.dataDir}-engine`;

export const labStateError = (message: string) => new CliError({ code: 'LAB_STATE' }, message);

export function prefixOf(dir: string): string {
  return `shoal-${createHash('sha256').update(dir).digest('hex').slice(0, 6)}`;
}

export function stateFileOf(dir: string): string {
  return join(dir, 'lab.json');
}

/** @returns `undefined` if no lab exists. */
export function readState(dir: string): LabState | undefined {
  const path = stateFileOf(dir);
  if (!existsSync(path)) return undefined;
  const state = parseJson(readOrEmpty(path)) as LabState | null | undefined;
  if (state?.version === 1) return state;
  throw labStateError(
    `${path} is corrupt or from another version: delete it, then run 'shoal lab down'`,
  );
}

export function writeState(dir: string, state: LabState): void {
  mkdirSync(dir, { recursive: true });
  writeFileAtomically(stateFileOf(dir), `${JSON.stringify(state, null, 2)}\n`, 0o644);
}

/**
 * @param index The first node has index 0.
 * @param socketDir Holds the socket if its path in the data directory would be too long.
 */
export function planNode(
  dir: string,
  prefix: string,
  index: number,
  ipv6: boolean,
  socketDir = join(LAB_RUN_ROOT, prefix),
) {
  const name = `node${index + 1}`;
  const dataDir = join(dir, name);
  const local = join(dataDir, 'docker.sock');
  const socket =
    Buffer.byteLength(local) <= SOCKET_PATH_BYTES_MAX ? local : join(socketDir, `${name}.sock`);
  return {
    name,
    netns: `${prefix}-${name}`,
    // Used only inside the lab's namespaces, so that all labs can use the same addresses.
    address: `10.213.0.${11 + index}`,
    address6: ipv6 ? `fd00:213::${11 + index}` : undefined,
    dataDir,
    socket,
    logFile: join(dataDir, 'agent.log'),
    /** `agent` is absent if the agent was not started. */
    agent: undefined as ProcessRecord | undefined,
  };
}

export const ADDRESS_PREFIX_BITS = 16;
export const ADDRESS6_PREFIX_BITS = 64;

/** Lists the existing lab's settings that a request would change. */
function describeDifferences(existing: LabShape, wanted: LabShape): string {
  const describe = ({ wire, wireOffloads, mtuBytes, ipv6 }: LabShape): string[] => [
    `wire ${wire}`,
    `wire offloads ${wireOffloads}`,
    `--mtu ${mtuBytes}`,
    ipv6 ? '--ipv6' : 'no --ipv6',
  ];
  return describe(existing)
    .filter((setting) => !describe(wanted).includes(setting))
    .join(', ');
}

/**
 * The existing lab, with nodes added up to `nodeCount`.
 *
 * @throws CliError CLI_USAGE, LAB_STATE if the existing lab has another shape.
 */
export function planLab(
  dir: string,
  prefix: string,
  existing: LabState | undefined,
  nodeCount: number,
  shape: LabShape,
  socketDir?: string,
): LabState {
  if (!Number.isInteger(nodeCount) || nodeCount < 1 || nodeCount > LAB_NODES_MAX)
    throw usage(`a lab can have 1 to ${LAB_NODES_MAX} nodes, not ${nodeCount}`);
  if (shape.wire === 'direct' && nodeCount !== 2)
    throw usage(`a direct wire connects exactly 2 nodes, not ${nodeCount}`);
  if (existing !== undefined && JSON.stringify(existing.shape) !== JSON.stringify(shape))
    throw labStateError(
      `the lab in ${dir} was created with different settings (${describeDifferences(existing.shape, shape)}): repeat them, or delete the lab with 'shoal lab down'`,
    );
  const nodes = Array.from(
    { length: Math.max(nodeCount, existing?.nodes.length ?? 0) },
    (_, index) => existing?.nodes[index] ?? planNode(dir, prefix, index, shape.ipv6, socketDir),
  );
  return { ...existing, version: 1, prefix, shape, nodes, partition: existing?.partition ?? [] };
}

/**
 * Parses the groups of a partition, such as `['node1,node2', 'node3']`. Unnamed nodes form another group.
 *
 * @throws CliError CLI_USAGE.
 */
export function parseGroups(
  texts: readonly string[],
  names: readonly string[],
): readonly (readonly string[])[] {
  const groups = texts.map((text) => text.split(',').filter((name) => name !== ''));
  const seen = new Set<string>();
  for (const name of groups.flat()) {
    if (!names.includes(name)) throw usage(`unknown node ${name}: the lab has ${names.join(', ')}`);
    if (seen.has(name)) throw usage(`${name} is named twice: list each node in only one group`);
    seen.add(name);
  }
  const rest = names.filter((name) => !seen.has(name));
  const all = [...groups, rest].filter((group) => group.length > 0);
  if (all.length < 2)
    throw usage('a partition needs at least two groups: name only some of the nodes');
  return all;
}

/** Nodes that start or join at the same time: all share one machine, and each step has a timeout. */
export const BATCH_NODES = 8;
