import { PATH_LABELS, type PathStatus } from '../../model/path-status.ts';
import type { FaultNode } from './selectors.ts';

/** Best first. */
const TRANSPORTS: readonly PathStatus['transport'][] = ['vxlan', 'udp', 'relay', 'tcp'];

/** One node's paths, by peer id. */
type Paths = ReadonlyMap<string, PathStatus>;

/** Reports changes of the data paths between nodes, and compares the paths with a baseline. */
export class PathWatch {
  readonly #names: ReadonlyMap<string, string>;
  readonly #onChange: (text: string) => void;
  /** The key of these maps is the node id. */
  readonly #labels = new Map<string, string>();
  readonly #latest = new Map<string, Paths>();
  #baseline: ReadonlyMap<string, Paths> = new Map();

  /** @param names The names of the watched nodes, by id. */
  constructor(names: ReadonlyMap<string, string>, onChange: (text: string) => void) {
    this.#names = names;
    this.#onChange = onChange;
  }

  /** Returns the nodes whose path labels have changed since the last call, which saves polling all nodes. */
  findChanged<Node extends Pick<FaultNode, 'id' | 'labels'>>(nodes: readonly Node[]): Node[] {
    return nodes.filter(({ id, labels }) => {
      const text = JSON.stringify(Object.values(PATH_LABELS).map((label) => labels[label]));
      const before = this.#labels.get(id) ?? text;
      this.#labels.set(id, text);
      return text !== before && this.#names.has(id);
    });
  }

  /** A path in the state `unknown` keeps its last known state. */
  update(id: string, paths: readonly PathStatus[]): void {
    const known = new Map(this.#latest.get(id));
    for (const path of paths) {
      if (path.state === 'unknown' || !this.#names.has(path.node)) continue;
      const text = this.#describe(path);
      if (text !== this.#describe(known.get(path.node) ?? path))
        this.#onChange(`the path from ${this.#names.get(id)} to ${path.hostname} is ${text}`);
      known.set(path.node, path);
    }
    this.#latest.set(id, known);
  }

  setBaseline(): void {
    this.#baseline = new Map(this.#latest);
  }

  /** Describes a path of this node that has a worse transport or MTU than in the baseline. Any relay is as good as another. */
  findDegraded(id: string): string | undefined {
    for (const [peer, before] of this.#baseline.get(id) ?? []) {
      const path = this.#latest.get(id)?.get(peer) ?? before;
      const { transport, via, hostname, mtuBytes = Infinity } = path;
      if (TRANSPORTS.indexOf(transport) > TRANSPORTS.indexOf(before.transport))
        return `has a path to ${hostname} that is still ${this.#describe(path)}`;
      if (transport === before.transport && via === before.via && mtuBytes < (before.mtuBytes ?? 0))
        return `has a path MTU of ${mtuBytes} to ${hostname}, down from ${before.mtuBytes}`;
    }
    return undefined;
  }

  #describe({ state, transport, via = '' }: PathStatus): string {
    if (state === 'unreachable') return 'down';
    if (transport === 'relay') return `relayed through ${this.#names.get(via) ?? via}`;
    return { vxlan: 'direct', udp: 'hole-punched', tcp: 'tunnelled over TCP' }[transport];
  }
}
