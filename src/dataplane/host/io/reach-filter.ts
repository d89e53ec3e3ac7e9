import { OperationQueue } from '../../../base/io/operation-queue.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import { type BridgePort, type ReachPolicy, reachItems } from '../core/reach-items.ts';
import type { EgressBridge } from './egress-bridge.ts';
import type { HostState } from './host-state.ts';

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
  #declared: readonly (BridgePort & ReachPolicy)[] = [];
  /** The declared ports, as JSON, from when the tables were last in place. */
  #loaded = new Set<string>();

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

  /** Updates the tables, and returns whether they are in the kernel. */
  async enforce(): Promise<boolean> {
    return (await this.update()) === undefined && this.#isInPlace();
  }

  policyOf(netnsId: string): ReachPolicy | undefined {
    return this.#namespaces().find((one) => one.netnsId === netnsId);
  }

  /** Names the services with a task that has egress, and whose current rules could not be loaded. */
  problems(): DetectedProblem[] {
    const failed = this.#host.entries(OWNER).filter(({ error }) => error !== undefined);
    const { error, missingTool } = failed[0] ?? {};
    if (error === undefined) return [];
    const hasOldRules = failed.every(({ isOutdated }) => isOutdated);
    const services = this.#declared
      .filter((port) => !(hasOldRules && this.#loaded.has(JSON.stringify(port))))
      .flatMap(({ service, mode }) => (mode === 'enforce' ? service : []));
    return Array.from(new Set(services), (service) =>
      createProblem('policy_unenforced/reach', { service, error, missingTool }),
    );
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
    if (this.#isInPlace()) this.#loaded = new Set(this.#declared.map((one) => JSON.stringify(one)));
    this.#declared = restricted;
    return this.#host.want(OWNER, reachItems(restricted));
  }

  #isInPlace(): boolean {
    return this.#host.entries(OWNER).every(({ state }) => state === 'present');
  }
}
