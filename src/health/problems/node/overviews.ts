import { setTimeout as delay } from 'node:timers/promises';
import { json, plainRoute, type Route, type RoutePath } from '../../../api/index.ts';
import type { PartState } from '../../../faults/index.ts';
import { PREVIOUS_REPORT_FIELDS } from '../../../previous/node-report.ts';
import type { ProblemRules } from '../core/problem-rules.ts';
import type { Facts, NodeReport, Overview, ProblemList } from '../index.ts';
import type { HealthEvaluator, Question } from './health-evaluator.ts';
import type { ReportSources } from './sources.ts';

/** A scrape that has waited this long for a new list takes the previous one, unless that is old. */
const SCRAPE = { waitMs: 300, ageMsMax: 120_000 };

/** Serves the overview of the swarm with its problems. Nothing is loaded or gathered before the first request. */
export class Overviews {
  readonly #sources: ReportSources;
  readonly #loadRules: () => Promise<ProblemRules>;
  #evaluator: Promise<HealthEvaluator> | undefined;
  #last: { readonly list: ProblemList; readonly atMs: number } | undefined;

  constructor(sources: ReportSources, loadRules: () => Promise<ProblemRules>) {
    this.#loadRules = loadRules;
    this.#sources = sources;
  }

  /**
   * Resolves within about two seconds, also without a quorum. Callers share facts that are at most a second old.
   *
   * @param disclose For a client without a login, this replaces each error of a task, an update or a port. Other text that
   * could hold paths or values of labels is then left out.
   */
  get(disclose?: (error: string) => string): Promise<Overview> {
    return this.#answer({ disclose });
  }

  /** Returns the list for the metrics, whose other values must not wait for silent nodes. */
  async forScrape(): Promise<ProblemList> {
    const next = this.#list();
    const last = this.#last;
    if (last === undefined || performance.now() - last.atMs > SCRAPE.ageMsMax) return next;
    return Promise.race([next, delay(SCRAPE.waitMs, last.list, { ref: false })]);
  }

  async reportNode(isBrief: boolean): Promise<NodeReport> {
    return (await this.#load()).reporter.report(isBrief);
  }

  async freshFacts(): Promise<Facts> {
    return (await this.#load()).freshFacts();
  }

  setFaults(parts: readonly PartState[]): void {
    this.#sources.faults = { parts, atMs: performance.now() };
  }

  routes(): Route[] {
    const get = (path: RoutePath<'GET'>, answer: (query: URLSearchParams) => Promise<unknown>) =>
      plainRoute('GET', path, async ({ query }) => json(await answer(query)));
    return [
      get('/shoal/v1/overview', (query) => {
        const ids = query.get('nodes')?.split(',');
        const isThorough = query.get('thorough') === 'true';
        return this.#answer({ isThorough, chosen: ids && new Set(ids) });
      }),
      get('/shoal/v1/problems', () => this.#list()),
      get('/shoal/v1/node-report', async (query) => ({
        ...(await this.reportNode(query.get('brief') === 'true')),
        ...PREVIOUS_REPORT_FIELDS,
      })),
    ];
  }

  async #list(): Promise<ProblemList> {
    const overview = await this.#answer({ isBrief: true });
    const {
      state: _,
      nodes,
      services,
      ports,
      addresses,
      networkRoutes,
      fleets,
      ...list
    } = overview;
    this.#last = { list, atMs: performance.now() };
    return list;
  }

  async #answer(question: Question): Promise<Overview> {
    return (await this.#load()).answer(question);
  }

  #load(): Promise<HealthEvaluator> {
    this.#evaluator ??= import('./health-evaluator.ts').then(
      async ({ HealthEvaluator }) => new HealthEvaluator(this.#sources, await this.#loadRules()),
    );
    return this.#evaluator;
  }
}
