import { compareNames } from '../../base/compare-names.js';
import type { Assignments } from '../../control/index.js';
import { usage } from '../error.js';
import { findNode } from '../node-reference.js';
import type { BenchName } from './metrics.js';

/** Each has two connections to the agent for its endpoints, and up to two for trials. */
const NODES_MAX = 100;

export type ListedNode = Pick<
  Assignments['nodes'][number],
  'id' | 'hostname' | 'role' | 'state' | 'isMetered'
>;

export interface BenchNode extends ListedNode {
  /** The host name, made unique. */
  readonly name: string;
}

/** @param wanted From `--nodes`. @returns Also notes about nodes that are left out. @throws CliError CLI_USAGE */
export function chooseNodes(
  bench: BenchName,
  listed: readonly ListedNode[],
  wanted: readonly string[] | undefined,
): { nodes: BenchNode[]; notes: string[] } {
  const kind = bench === 'control' ? 'manager' : 'node';
  const all = listed
    .filter(({ role }) => kind === 'node' || role === kind)
    .map((node) => {
      const isUnique = !listed.some(
        ({ id, hostname, state }) =>
          id !== node.id && hostname === node.hostname && state === 'ready',
      );
      return {
        ...node,
        name: isUnique ? node.hostname : `${node.hostname}.${node.id.slice(0, 6)}`,
      };
    })
    .sort((a, b) => compareNames(a.name, b.name));
  const named = wanted?.map((reference) => {
    const node = all.find(({ name }) => name === reference) ?? findNode(all, reference, kind);
    if (node.state !== 'ready') throw usage(`--nodes: ${node.name} is ${node.state}: leave it out`);
    return node;
  });
  const nodes = all.filter(
    (node) => named?.includes(node) ?? (node.state === 'ready' && !node.isMetered),
  );
  const min = bench === 'mesh' ? 2 : 1;
  if (nodes.length < min || nodes.length > NODES_MAX)
    throw usage(
      `this benchmark takes ${min} to ${NODES_MAX} ready ${kind}s, not ${nodes.length}: name them with --nodes`,
    );
  const others = named ? [] : all.filter((node) => !nodes.includes(node));
  const reasons = others.map(
    ({ name, state }) => `${name} (${state === 'ready' ? 'metered' : state})`,
  );
  return { nodes, notes: others.length === 0 ? [] : [`Left out: ${reasons.join(', ')}`] };
}
