import { sumOf } from '../../../base/collections.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import type { ContainerClaims } from '../wire/claims.ts';
import type { ListOrigin } from '../wire/lists.ts';

export interface ClassicContainer extends ContainerClaims {
  readonly id: string;
  /** Names have no leading slash. A link adds `other/alias`. */
  readonly names: readonly string[];
  readonly labels: Labels;
  /** `running`, `exited`, … */
  readonly state: string;
}

export interface ClassicImage {
  readonly id: string;
  /** `busybox:latest` */
  readonly tags: readonly string[];
}

/** An engine of the cluster, with its containers and images. */
export interface ClassicNode extends Omit<ListOrigin, 'ip'> {
  /** Why the node is unhealthy; absent if it is healthy. */
  readonly problem?: string;
  /** The node is neither drained nor paused. */
  readonly isActive: boolean;
  readonly hasEngine: boolean;
  /** The last known ones if the node is unreachable. */
  readonly containers: readonly ClassicContainer[];
  readonly images: readonly ClassicImage[];
}

export const reservedOf = ({ containers }: Pick<ClassicNode, 'containers'>) => ({
  cpus: sumOf(containers, (one) => one.cpus),
  memoryBytes: sumOf(containers, (one) => one.memoryBytes),
});

const HEX = /^[0-9a-f]+$/;

export interface LocatedContainer<Node> {
  readonly node: Node;
  readonly container: ClassicContainer;
}

/**
 * Finds a container by id, else by `node/name`, else by name, else by a prefix of its id.
 *
 * @returns The number of matches if `ref` is ambiguous.
 */
export function findContainer<Node extends Pick<ClassicNode, 'name' | 'containers'>>(
  nodes: readonly Node[],
  ref: string,
): LocatedContainer<Node> | number | undefined {
  const name = ref.replace(/^\/+/, '');
  const all = nodes.flatMap((node) => node.containers.map((container) => ({ node, container })));
  const rules: ((one: LocatedContainer<Node>) => boolean)[] = [
    ({ container }) => container.id === name,
    ({ node, container }) => container.names.some((own) => `${node.name}/${own}` === name),
    ({ container }) => container.names.includes(name),
    ({ container }) => HEX.test(name) && container.id.startsWith(name),
  ];
  for (const rule of rules) {
    const matches = all.filter(rule);
    if (matches.length > 1) return matches.length;
    if (matches[0] !== undefined) return matches[0];
  }
  return undefined;
}

/** Splits `node1/web`; a name without a known node is returned as it is. */
export function splitNodeName(
  ref: string,
  nodes: readonly Pick<ClassicNode, 'name'>[],
): { readonly node?: string; readonly name: string } {
  const text = ref.replace(/^\//, '');
  const at = text.indexOf('/');
  const node = text.slice(0, at);
  if (at <= 0 || !nodes.some(({ name }) => name === node)) return { name: ref };
  return { node, name: text.slice(at + 1) };
}
