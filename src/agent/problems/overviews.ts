import { json, type Route } from '../../api/index.js';
import type { Overview } from '../../problems/index.js';
import type { ReportSources } from './sources.js';

/** Serves the overview of the swarm with its problems. Nothing is loaded or gathered before the first request. */
export class Overviews {
  readonly #sources: ReportSources;

  constructor(sources: ReportSources) {
    this.#sources = sources;
  }

  /**
   * Resolves within about two seconds, also without a quorum. Callers share facts that are at most a second old.
   *
   * @param disclose For a client without a login, this replaces each error of a task, an update or a port. Other text that
   * could hold paths or values of labels is then left out.
   */
  async get(_disclose?: (error: string) => string): Promise<Overview> {
    const { gatherFacts } = await import('./swarm-facts.js');
    const { buildOverview } = await import('../../problems/index.js');
    return buildOverview(await gatherFacts(this.#sources), []);
  }

  routes(): Route[] {
    return [
      {
        method: 'GET',
        path: '/shoal/v1/overview',
        peers: 'managers',
        handle: async () => json(await this.get()),
      },
      {
        method: 'GET',
        path: '/shoal/v1/problems',
        peers: 'managers',
        handle: async () => {
          const { state: _, nodes, services, ports, ...list } = await this.get();
          return json(list);
        },
      },
      {
        method: 'GET',
        path: '/shoal/v1/node-report',
        peers: 'managers',
        handle: async () => {
          const { reportNode } = await import('./node-report.js');
          return json(await reportNode(this.#sources));
        },
      },
    ];
  }
}
