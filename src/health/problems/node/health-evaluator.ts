import { requestJson } from '../../../api/index.ts';
import type { ProblemRules } from '../core/problem-rules.ts';
import type { Facts, FirstSeen, NodeFacts, Overview } from '../index.ts';
import { NodeReporter } from './node-report.ts';
import { NodeSample } from './node-sample.ts';
import type { ReportSources } from './sources.ts';
import { SURVEY_MS_MAX, Survey, type SurveyRequest } from './survey.ts';
import { type Gathering, gatherFacts } from './swarm-facts.ts';

const SHARED_MS = 1000;

export interface Question extends Pick<Gathering, 'isThorough' | 'chosen'> {
  /** The paths and ports of the answer may be incomplete. Its problems are the same. */
  readonly isBrief?: boolean;
  /** `Overviews.get` describes it. */
  readonly disclose?: ((error: string) => string) | undefined;
}

interface Source {
  readonly survey: Survey;
  shared?: Promise<Facts> | undefined;
}

/** Gathers facts and applies the rules to them. */
export class HealthEvaluator {
  readonly reporter: NodeReporter;
  readonly #sources: ReportSources;
  readonly #rules: ProblemRules;
  readonly #brief: Source;
  readonly #full: Source;
  readonly #sample = new NodeSample();
  #firstSeen: FirstSeen = new Map();

  constructor(sources: ReportSources, rules: ProblemRules) {
    const request: SurveyRequest = (nodeId, path) =>
      requestJson(sources.nodes.upstream(nodeId), { path, timeoutMs: SURVEY_MS_MAX });
    this.#sources = sources;
    this.#rules = rules;
    this.reporter = new NodeReporter(sources);
    this.#brief = { survey: new Survey(request, true) };
    this.#full = { survey: new Survey(request, false) };
  }

  async answer(question: Question): Promise<Overview> {
    const { chosen, disclose } = question;
    const facts = await this.#gather(question);
    if (chosen !== undefined) return this.#answerFor(chosen, facts);
    const { problems, firstSeen, pending } = this.#rules.findProblems(
      facts,
      this.#firstSeen,
      disclose,
    );
    this.#firstSeen = firstSeen;
    return this.#rules.buildOverview(facts, problems, pending, disclose !== undefined);
  }

  /** The facts are never older than the call. */
  freshFacts(): Promise<Facts> {
    return this.#gatherAnew({ isBrief: true });
  }

  #gatherAnew(question: Question): Promise<Facts> {
    const { survey } = question.isBrief ? this.#brief : this.#full;
    const own = this.reporter.report(question.isBrief === true);
    return gatherFacts({ ...question, sources: this.#sources, own, survey, sample: this.#sample });
  }

  #gather(question: Question): Promise<Facts> {
    if (question.isThorough || question.chosen !== undefined) return this.#gatherAnew(question);
    const source = question.isBrief ? this.#brief : this.#full;
    const forget = () => {
      source.shared = undefined;
    };
    source.shared ??= this.#gatherAnew(question).finally(() =>
      setTimeout(forget, SHARED_MS).unref(),
    );
    return source.shared;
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
    const { problems } = this.#rules.findProblems(facts, this.#firstSeen);
    const own = problems.filter((problem) => problem.nodes.some((name) => names.has(name)));
    return this.#rules.buildOverview(facts, own);
  }
}
