import { compareNames } from '../../base/compare-names.ts';
import { listSome } from '../../base/list-some.ts';
import { usage } from '../../cli/error.ts';
import { findNode } from '../../cli/node-reference.ts';
import type { Assignments } from '../../control/index.ts';
import { spreadSample } from '../../model/sample.ts';
import type { BenchName } from '../core/metrics.ts';

/** Each has two connections to the agent for its endpoints, and up to two for trials. */
const NODES_MAX = 100;
/** A sample has this many nodes. Their mesh takes about five minutes. */
const SAMPLED = 8;

export type ListedNode = Pick<
  Assignments['nodes'][number],
  'id' | 'hostname' | 'role' | 'state' | 'isMetered'
>;

export interface BenchNode extends ListedNode {
  /** The host name, made unique. */
  readonly name: string;
}

/**
 * Without `--nodes`, it takes a sample if there are too many. That is the same in each run, so `--compare` works.
 *
 * @param wanted From `--nodes`.
 * @param fits Says whether the benchmark has the time for so many nodes.
 * @returns Also notes about nodes that are left out.
 * @throws CliError CLI_USAGE
 */
export function chooseNodes(
  bench: BenchName,
  listed: readonly ListedNode[],
  wanted: readonly string[] | undefined,
  fits = (_count: number) => true,
): { nodes: BenchNode[]; notes: string[] } {
  const kind = bench === 'control' ? 'manager' : 'node';
  const ready = listed.filter(({ state }) => state === 'ready');
  const all = listed
    .filter(({ role }) => kind === 'node' || role === kind)
    .map((node) => {
      const { id, hostname } = node;
      const hasDuplicateName = ready.some(
        (other) => other.hostname === hostname && other.id !== id,
      );
      return { ...node, name: hasDuplicateName ? `${hostname}.${id.slice(0, 6)}` : hostname };
    })
    .sort((a, b) => compareNames(a.name, b.name));
  const named = wanted?.map((reference) => {
    const node = all.find(({ name }) => name === reference) ?? findNode(all, reference, kind);
    if (node.state !== 'ready') throw usage(`--nodes: ${node.name} is ${node.state}: leave it out`);
    return node;
  });
  const usable = all.filter(
    (node) => named?.includes(node) ?? (node.state === 'ready' && !node.isMetered),
  );
  const isTooMany = !named && (usable.length > NODES_MAX || !fits(usable.length));
  const nodes = isTooMany ? spreadSample(usable, SAMPLED) : usable;
  const min = bench === 'mesh' ? 2 : 1;
  if (nodes.length < min || nodes.length > NODES_MAX)
    throw usage(
      `this benchmark needs ${min} to ${NODES_MAX} ready ${kind}s, not ${nodes.length}: ${named ? 'change the list in' : 'name them with'} --nodes`,
    );
  const others = named ? [] : all.filter((node) => !usable.includes(node));
  const reasons = others.map(
    ({ name, state }) => `${name} (${state === 'ready' ? 'metered' : state})`,
  );
  const notes = others.length === 0 ? [] : [`Left out: ${listSome(reasons, SAMPLED)}`];
  if (nodes.length < usable.length)
    notes.push(
      `This is a sample of ${nodes.length} of the ${usable.length} nodes: name others with --nodes.`,
    );
  return { nodes, notes };
}
