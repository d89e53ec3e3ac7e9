import type { PathStatus } from '../../base/path-status.js';
import type { Assignments } from '../../control/index.js';

/** The data paths from this node to all others. */
export class NodePaths {
  readonly #self: string;
  readonly #assignments: () => Assignments;
  readonly #startedAt = new Date().toISOString();

  constructor(self: string, assignments: () => Assignments) {
    this.#self = self;
    this.#assignments = assignments;
  }

  list(): readonly PathStatus[] {
    return this.#assignments()
      .nodes.filter(({ id }) => id !== this.#self)
      .map(({ id, hostname }) => ({
        node: id,
        hostname,
        state: 'unknown',
        transport: 'vxlan',
        changedAt: this.#startedAt,
        cause: 'not_probed',
        reason: 'not probed yet',
      }));
  }
}
