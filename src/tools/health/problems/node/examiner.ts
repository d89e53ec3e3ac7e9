import { setTimeout as delay } from 'node:timers/promises';
import { requestJson } from '../../../../api/index.js';
import {
  buildOverview,
  type Facts,
  type FirstSeen,
  findProblems,
  listHttpRoutes,
  type NodeFacts,
  type Overview,
  type RouteStatus,
  waitsForData,
} from '../index.js';
import { NodeReporter } from './node-report.js';
import { NodeSample } from './node-sample.js';
import type { ReportSources } from './sources.js';
import { SURVEY_MS_MAX, Survey, type SurveyRequest } from './survey.js';
import { gatherFacts } from './swarm-facts.js';

const SHARED_MS = 1000;

const VOLUMES_MS_MAX = 500;
/** An older list may lack volumes that were created since. */
const VOLUMES_AGE_MS_MAX = 30_000;

export interface Question {
  /** The paths and ports of the answer may be incomplete. Its problems are the same. */
  readonly isBrief?: boolean;
  /** `Gathering` describes these two. */
  readonly isThorough?: boolean;
  readonly chosen?: ReadonlySet<string> | undefined;
  /** `Overviews.get` describes it. */
  readonly disclose?: ((error: string) => string) | undefined;
}

interface Source {
  readonly survey: Survey;
  shared?: Promise<Facts> | undefined;
}

/** Gathers facts and applies the rules to them. */
export class Examiner {
  readonly reporter: NodeReporter;
  readonly #sources: ReportSources;
  readonly #brief: Source;
  readonly #full: Source;
  readonly #sample = new NodeSample();
  #firstSeen: FirstSeen = new Map();
  #surveying: Promise<void> | undefined;
  #volumes: { readonly found: Facts['volumes']; readonly atMs: number } | undefined;

  constructor(sources: ReportSources) {
    const request: SurveyRequest = (nodeId, path) =>
      requestJson(sources.nodes.upstream(nodeId), { path, timeoutMs: SURVEY_MS_MAX });
    this.#sources = sources;
    this.reporter = new NodeReporter(sources);
    this.#brief = { survey: new Survey(request, true) };
    this.#full = { survey: new Survey(request, false) };
  }

  async answer(question: Question): Promise<Overview> {
    const { chosen, disclose } = question;
    const facts = await this.#gather(question);
    if (chosen !== undefined) return this.#answerFor(chosen, facts);
    const { problems, firstSeen } = findProblems(facts, this.#firstSeen, disclose);
    this.#firstSeen = firstSeen;
    return buildOverview(facts, problems);
  }

  /** The answer is never older than the request, because a client may have changed a route just before. */
  async routes(): Promise<RouteStatus[]> {
    const own = this.reporter.report(true);
    const gathering = { sources: this.#sources, sample: this.#sample, isThorough: false };
    return listHttpRoutes(await gatherFacts({ ...gathering, own, survey: this.#brief.survey }));
  }

  #gather({ isBrief = false, isThorough = false, chosen }: Question): Promise<Facts> {
    const source = isBrief ? this.#brief : this.#full;
    const gather = async () => {
      const own = this.reporter.report(isBrief);
      const facts = await gatherFacts({
        sources: this.#sources,
        own,
        survey: source.survey,
        sample: this.#sample,
        isThorough,
        chosen,
      });
      const isNeeded = facts.services.some(
        ({ stored, tasks }) => stored && tasks.some(waitsForData),
      );
      return isNeeded ? { ...facts, volumes: await this.#surveyVolumes() } : facts;
    };
    if (isThorough || chosen !== undefined) return gather();
    const forget = () => {
      source.shared = undefined;
    };
    source.shared ??= gather().finally(() => setTimeout(forget, SHARED_MS).unref());
    return source.shared;
  }

  /** The copies are only evidence, so an answer does not wait long for them: a later one gets what has arrived. */
  async #surveyVolumes(): Promise<Facts['volumes']> {
    this.#surveying ??= this.#sources
      .surveyVolumes?.()
      .then(
        (found) => {
          this.#volumes = { found, atMs: performance.now() };
        },
        () => {},
      )
      .finally(() => {
        this.#surveying = undefined;
      });
    await Promise.race([this.#surveying, delay(VOLUMES_MS_MAX, undefined, { ref: false })]);
    const { found, atMs = 0 } = this.#volumes ?? {};
    return performance.now() - atMs < VOLUMES_AGE_MS_MAX ? found : undefined;
  }

  /** Leaves out the paths to other nodes, and the problems that concern none of the chosen ones. */
  #answerFor(chosen: ReadonlySet<string>, all: Facts): Overview {
    const nodes = all.nodes.map(
      ({ report, ...node }): NodeFacts => ({
        ...node,
        report: report && {
          ...report,
          paths: report.paths.filter((path) => chosen.has(node.id) && chosen.has(path.node)),
        },
      }),
    );
    const facts = { ...all, nodes, self: nodes.find(({ id }) => id === all.self.id) ?? all.self };
    const names = new Set(nodes.flatMap(({ id, name }) => (chosen.has(id) ? name : [])));
    const { problems } = findProblems(facts, this.#firstSeen);
    return buildOverview(
      facts,
      problems.filter((problem) => problem.nodes.some((name) => names.has(name))),
    );
  }
}
