import { OperationQueue } from '../../../base/io/operation-queue.js';
import { type ReachPolicy, reachItems } from '../core/reach-items.js';
import type { EgressBridge } from './egress-bridge.js';
import type { HostState } from './host-state.js';

const OWNER = 'shoal.reach';

/** Restricts one namespace. */
export interface NamespaceReach extends ReachPolicy {
  readonly netns: string;
  readonly netnsId: string;
}

/** Keeps the tables of `reachItems` in step with the restricted namespaces and their ports on the egress bridge. */
export class ReachFilter {
  readonly #host: HostState;
  readonly #bridge: Pick<EgressBridge, 'findPorts'>;
  readonly #namespaces: () => readonly NamespaceReach[];
  readonly #updates = new OperationQueue();
  /** Callers share this update until it begins. */
  #queued: Promise<string | undefined> | undefined;

  constructor(
    host: HostState,
    bridge: Pick<EgressBridge, 'findPorts'>,
    namespaces: () => readonly NamespaceReach[],
  ) {
    this.#host = host;
    this.#bridge = bridge;
    this.#namespaces = namespaces;
  }

  /** Follows changed rules or ports. @returns Why the tables are not in place, if they are not. It never rejects. */
  update(): Promise<string | undefined> {
    this.#queued ??= this.#updates.run(() => {
      this.#queued = undefined;
      return this.#declare().catch(({ message }: Error) => message);
    });
    return this.#queued;
  }

  /** Resolves when no update is under way. */
  idle(): Promise<void> {
    return this.#updates.idle();
  }

  async #declare(): Promise<string | undefined> {
    const namespaces = this.#namespaces();
    if (namespaces.length === 0 && this.#host.recorded(OWNER).length === 0) return undefined;
    const ports = await this.#bridge.findPorts(namespaces);
    const restricted = namespaces.flatMap(({ service, mode, rules }, index) => {
      const port = ports[index];
      return port === undefined ? [] : { ...port, service, mode, rules };
    });
    return this.#host.want(OWNER, reachItems(restricted));
  }
}
