import { storeView, viewChanges } from '../../../src/control/manager/orchestrate-store.js';
import type { View, ViewChange } from '../../../src/control/orchestrate/core/view.js';
import type { CommandBody } from '../../../src/control/store/core/command.js';
import { apply } from '../../../src/control/store/core/decide.js';
import { clusterOf } from '../../../src/control/store/core/decision.js';
import { State } from '../../../src/control/store/core/state.js';
import { SwarmError } from '../../../src/model/swarm-error.js';
import { clusterCreate } from '../../control/support.js';

const StoreView = class {
  constructor(state: State) {
    Object.defineProperties(this, Object.getOwnPropertyDescriptors(storeView(state)));
  }
} as new (
  state: State,
) => View;

/** One store that stands for the replicas of all managers. */
export class ClusterStore extends StoreView {
  readonly #state: State;
  readonly #log: [commands: readonly CommandBody[], atMs: number][] = [];

  constructor() {
    const state = new State();
    super(state);
    this.#state = state;
    this.apply([clusterCreate()], 0);
  }

  get version(): number {
    return this.#state.version;
  }

  get cluster() {
    return clusterOf(this.#state);
  }

  stackVersion(name: string): number {
    return this.#state.row('stack', name)?.version ?? 0;
  }

  /** Returns a store with the present state. */
  copy(): ClusterStore {
    const copy = new ClusterStore();
    for (const entry of this.#log.slice(1)) copy.apply(...entry);
    return copy;
  }

  withLabels(labels: Record<string, string>): CommandBody {
    const { version, spec } = clusterOf(this.#state);
    return { kind: 'cluster_update', version, spec: { ...spec, labels }, joinTokens: {} };
  }

  /** Applies all commands, or returns why they were refused. */
  apply(commands: readonly CommandBody[], atMs: number): readonly ViewChange[] | string {
    try {
      const applied = apply(this.#state, { kind: 'transaction', commands, atMs });
      this.#log.push([commands, atMs]);
      return viewChanges(applied.flatMap(({ changes }) => changes));
    } catch (error) {
      if (error instanceof SwarmError) return error.message;
      throw error;
    }
  }
}
