import { setOrDelete } from '../../base/collections.js';
import type { GossipMemberChange } from '../../gossip/index.js';

const CRASHES_KEPT = 8;

/** Remembers when things went wrong, so that a problem has its true start when somebody asks. Times are monotonic. */
export class Timeline {
  /** The node became active at this time, and knows nothing earlier. */
  readonly startMs = performance.now();
  /** `quorumLostMs` is absent while the node reaches a quorum, and if it never has. */
  quorumLostMs: number | undefined;
  /** The data process was replaced after a crash at these times. */
  crashesMs: readonly number[] = [];
  /** The node used the kernel path when it became active. */
  readonly hadKernelPath: boolean;
  readonly #away = new Map<string, number>();

  constructor(hadKernelPath: boolean) {
    this.hadKernelPath = hadKernelPath;
  }

  /** Returns when gossip last saw the member alive, if it was alive in this agent's time and is not now. */
  awaySinceMs(id: string): number | undefined {
    return this.#away.get(id);
  }

  onMember({ member: { id, state }, from, forgotten }: GossipMemberChange): void {
    if (forgotten || state === 'alive' || from === 'alive')
      setOrDelete(this.#away, id, forgotten || state === 'alive' ? undefined : performance.now());
  }

  onQuorum(hasQuorum: boolean): void {
    this.quorumLostMs = hasQuorum ? undefined : performance.now();
  }

  onCrash(): void {
    this.crashesMs = [...this.crashesMs.slice(1 - CRASHES_KEPT), performance.now()];
  }
}
