import { apiNotFound, badRequest } from '../../../api/wire/errors.ts';
import { findContainer, type LocatedContainer } from '../core/node.ts';
import { type ClassicCluster, type ClassicNodeState, clusterRefusal } from './cluster.ts';

const LOCATIONS_MAX = 8_192;
const FULL_ID = /^[0-9a-f]{64}$/;

/** Finds and caches the node on which a container or exec instance lives. */
export class ContainerLocations {
  readonly #cluster: ClassicCluster;
  /** Node id by container or exec id, oldest first. Entries never change: neither moves between nodes. */
  readonly #nodes = new Map<string, string>();

  constructor(cluster: ClassicCluster) {
    this.#cluster = cluster;
  }

  /** Returns the container's node and its full id. @throws ApiError API_NOT_FOUND, API_BAD_REQUEST, API_REFUSED */
  async ofContainer(ref: string): Promise<{ readonly nodeId: string; readonly id: string }> {
    const known = FULL_ID.test(ref) ? this.#nodes.get(ref) : undefined;
    if (known !== undefined) return { nodeId: known, id: ref };
    const { node, container } = requireContainer(await this.#cluster.refresh(), ref);
    if (node.problem !== undefined)
      throw clusterRefusal(`Container ${ref} running on unhealthy node ${node.name}`);
    this.remember(container.id, node.id);
    return { nodeId: node.id, id: container.id };
  }

  ofExec(id: string): string | undefined {
    return this.#nodes.get(id);
  }

  remember(id: string, nodeId: string): void {
    this.#nodes.delete(id);
    this.#nodes.set(id, nodeId);
    const [oldest] = this.#nodes.keys();
    if (this.#nodes.size > LOCATIONS_MAX && oldest !== undefined) this.#nodes.delete(oldest);
  }
}

/** @throws ApiError API_NOT_FOUND, API_BAD_REQUEST */
export function requireContainer(
  nodes: readonly ClassicNodeState[],
  ref: string,
): LocatedContainer<ClassicNodeState> {
  const found = findContainer(nodes, ref);
  if (typeof found === 'object') return found;
  if (found === undefined) throw apiNotFound(`No such container: ${ref}`);
  throw badRequest(`${ref} matches ${found} containers: use node/name or the id`);
}
