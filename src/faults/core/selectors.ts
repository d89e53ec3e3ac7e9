import { compareText } from '../../base/collections.ts';
import { invalidFault } from '../wire/syntax.ts';

export interface FaultNode {
  readonly id: string;
  readonly name: string;
  readonly address: string;
  readonly role: 'leader' | 'follower' | 'worker';
  readonly isReady: boolean;
  /** The node whose agent was asked. */
  readonly isSelf: boolean;
  /** Set on that node if `shoal lab` has started its agent. */
  readonly isInLab?: true;
  readonly labels: Readonly<Record<string, string>>;
}

type Nodes = readonly FaultNode[];

/** Shorter prefixes of ids would match mistyped names. */
const ID_CHARS_MIN = 8;

const having = (role: FaultNode['role']) => (nodes: Nodes) =>
  nodes.filter((node) => node.role === role);
const managers = (nodes: Nodes) => [...having('leader')(nodes), ...having('follower')(nodes)];
const minoritySize = (nodes: Nodes) => Math.floor((managers(nodes).length - 1) / 2);

const SELECTORS = new Map<string, (nodes: Nodes) => Nodes>([
  ['@all', (nodes) => nodes],
  ['@self', (nodes) => nodes.filter(({ isSelf }) => isSelf)],
  ['@managers', managers],
  ['@leader', having('leader')],
  ['@followers', having('follower')],
  ['@follower', (nodes) => having('follower')(nodes).slice(0, 1)],
  ['@workers', having('worker')],
  ['@worker', (nodes) => having('worker')(nodes).slice(0, 1)],
  ['@minority', (nodes) => having('follower')(nodes).slice(0, minoritySize(nodes))],
  ['@leader-minority', (nodes) => managers(nodes).slice(0, minoritySize(nodes))],
]);

function find(name: string, nodes: Nodes): Nodes {
  if (!name.startsWith('@')) {
    const named = nodes.filter(
      (node) => node.name === name || (name.length >= ID_CHARS_MIN && node.id.startsWith(name)),
    );
    // A host that has joined again leaves a node of the same name that is down.
    return named.some(({ isReady }) => isReady) ? named.filter(({ isReady }) => isReady) : named;
  }
  // This node last: selectors that choose prefer the others.
  const ready = nodes
    .filter(({ isReady }) => isReady)
    .sort((a, b) => Number(a.isSelf) - Number(b.isSelf) || compareText(a.name, b.name));
  const [, key, value] = /^@([^=]+)=(.*)$/.exec(name) ?? [];
  return key === undefined
    ? (SELECTORS.get(name)?.(ready) ?? [])
    : ready.filter(({ labels }) => labels[key] === value);
}

const namesIn = (list: string) => list.split(',').map((name) => name.trim());

/** Returns whether each name or selector of the list has a node. */
export const isSelectable = (list: string, nodes: Nodes): boolean =>
  namesIn(list).every((name) => find(name, nodes).length > 0);

/** The nodes of a comma-separated list of names, ids and selectors. @throws SwarmError SWARM_INVALID */
export function selectFaultNodes(list: string, nodes: Nodes): Nodes {
  const selected = namesIn(list).flatMap((name) => {
    const found = find(name, nodes);
    if (found.length === 0) throw invalidFault(whyNone(name));
    if (found.length > 1 && !name.startsWith('@'))
      throw invalidFault(`'${name}' names ${found.length} nodes: use an id`);
    return found;
  });
  return [...new Set(selected)];
}

function whyNone(name: string): string {
  if (!name.startsWith('@'))
    return `unknown node '${name}': see 'docker node ls'; a service is written as service:NAME`;
  if (!SELECTORS.has(name) && !name.includes('='))
    return `unknown selector '${name}': use ${[...SELECTORS.keys()].join(', ')} or @LABEL=VALUE`;
  if (name.endsWith('minority'))
    return `${name} needs three managers that are ready: see 'docker node ls'`;
  if (name === '@worker' || name === '@workers')
    return `${name} selects no node: it excludes managers, and no worker is ready; use @follower or a name from 'docker node ls'`;
  return `${name} selects no node that is ready: see 'docker node ls'`;
}
