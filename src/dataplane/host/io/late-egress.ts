import { attempt } from '../../../base/attempt.ts';
import { errorMessage } from '../../../base/error.ts';
import { OperationQueue } from '../../../base/io/operation-queue.ts';
import type { Logger } from '../../../base/logger.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import { netnsIdentity } from '../../io/index.ts';
import type { EgressBridge } from './egress-bridge.ts';
import { hasNftables } from './nftables.ts';
import type { ReachFilter } from './reach-filter.ts';

interface Waiting {
  readonly netns: string;
  readonly overlayCount: number;
  /** Set if the namespace waits because this service's `shoal.reach` cannot be enforced. */
  service?: string;
}

const exists = (netnsId: string, { netns }: Waiting) =>
  attempt(() => netnsIdentity(netns)) === netnsId;

/** Gives egress to namespaces that started while the host had no nftables. A restricted one gets its rules first. */
export class LateEgress {
  readonly #bridge: Pick<EgressBridge, 'joinRunning'>;
  readonly #reach: ReachFilter;
  readonly #log: Logger;
  /** The key is the identity of the namespace. */
  readonly #waiting = new Map<string, Waiting>();
  readonly #retries = new OperationQueue();

  constructor(bridge: Pick<EgressBridge, 'joinRunning'>, reach: ReachFilter, log: Logger) {
    this.#bridge = bridge;
    this.#reach = reach;
    this.#log = log;
  }

  get isEmpty(): boolean {
    return this.#waiting.size === 0;
  }

  /** Adds a namespace that should have egress. The next `retry` forgets one that has it. */
  add(netns: string, overlayCount = 0): void {
    const netnsId = attempt(() => netnsIdentity(netns));
    if (netnsId !== undefined && !this.#waiting.has(netnsId))
      this.#waiting.set(netnsId, { netns, overlayCount });
  }

  /** Connects the namespaces for which the host now has the tools. Never rejects. */
  retry(): Promise<void> {
    return this.#retries.run(async () => {
      const hasTool = await hasNftables();
      for (const [netnsId, waiting] of this.#waiting)
        if (!exists(netnsId, waiting) || (hasTool && (await this.#join(netnsId, waiting))))
          this.#waiting.delete(netnsId);
    });
  }

  /** Forgets all namespaces, and resolves when no change is under way. */
  close(): Promise<void> {
    this.#waiting.clear();
    return this.#retries.idle();
  }

  problems(): DetectedProblem[] {
    const services = [...this.#waiting].flatMap(([netnsId, one]) =>
      one.service !== undefined && exists(netnsId, one) ? one.service : [],
    );
    return Array.from(new Set(services), (service) =>
      createProblem('egress_failing/unrestrictable', { service }),
    );
  }

  /** @returns False if the namespace has to wait. */
  async #join(netnsId: string, waiting: Waiting): Promise<boolean> {
    const { netns, overlayCount } = waiting;
    let isAdmitted = true;
    let isRestricted = false;
    const admit = async () => {
      const policy = this.#reach.policyOf(netnsId);
      isRestricted = policy !== undefined;
      if (policy?.mode !== 'enforce') return true;
      isAdmitted = await this.#reach.enforce();
      if (!isAdmitted) waiting.service = policy.service;
      return isAdmitted;
    };
    try {
      await this.#bridge.joinRunning(netns, overlayCount, admit);
    } catch (error) {
      this.#log.warn({ netns, error: errorMessage(error) }, 'no external connectivity for task');
    }
    // This starts an audit, or drops the rules of a port that was not created.
    if (isRestricted) await this.#reach.update();
    return isAdmitted;
  }
}
