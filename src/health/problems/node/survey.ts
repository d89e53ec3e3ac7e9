import { waitAtMost } from '../../../base/io/wait-at-most.ts';
import { askNodes } from '../../../model/io/ask-nodes.ts';
import { type NodeFacts, nodeReport } from '../index.ts';

/** A caller waits this long. A request goes on after that, and its answer serves the next caller. */
const WAIT_MS_MAX = 1500;
export const SURVEY_MS_MAX = 5000;
/** A node is not asked again within this time. */
const REUSE_MS = 1000;
/** An older answer is not shown, and its memory is freed. */
const KEEP_MS = 5000;

export type SurveyAnswer = Pick<NodeFacts, 'answer' | 'report'> & { readonly ageMs: number };
/** The request rejects if the node is not reached within `SURVEY_MS_MAX`. */
export type SurveyRequest = (
  nodeId: string,
  path: string,
) => Promise<{ readonly status: number; readonly json: unknown }>;

interface Entry {
  answer?: (Omit<SurveyAnswer, 'ageMs'> & { readonly atMs: number }) | undefined;
  pending?: Promise<void> | undefined;
  /** A caller has already waited for this node in vain, and the next ones need not. */
  isSilent: boolean;
}

/** Asks other nodes for their reports. Callers share requests and answers, and no node has two requests at once. */
export class Survey {
  readonly #request: SurveyRequest;
  readonly #path: string;
  readonly #entries = new Map<string, Entry>();
  #forget: NodeJS.Timeout | undefined;

  constructor(request: SurveyRequest, isBrief: boolean) {
    this.#request = request;
    this.#path = `/shoal/v1/node-report${isBrief ? '?brief=true' : ''}`;
  }

  /** @param isThorough It waits also for nodes that were silent before, and reuses no answer. */
  async ask(nodeIds: readonly string[], isThorough = false): Promise<Map<string, SurveyAnswer>> {
    clearTimeout(this.#forget);
    this.#forget = setTimeout(() => this.#entries.clear(), 4 * KEEP_MS).unref();
    const entries = nodeIds.map(
      (id) =>
        [id, this.#entries.getOrInsertComputed(id, (): Entry => ({ isSilent: false }))] as const,
    );
    const ageOf = ({ answer }: Entry) => performance.now() - (answer?.atMs ?? -Infinity);
    const due = entries
      .filter(([, entry]) => entry.pending === undefined && (isThorough || ageOf(entry) > REUSE_MS))
      // Silent nodes must not take the places of those that answer.
      .sort(([, a], [, b]) => Number(a.isSilent) - Number(b.isSilent));
    const starts = due.map(([id, entry]) => ({ id, start: this.#prepare(id, entry) }));
    void askNodes(starts, ({ start }) => start());
    const awaited = entries.flatMap(([, entry]) => (isThorough || !entry.isSilent ? entry : []));
    await waitAtMost(WAIT_MS_MAX, Promise.all(awaited.map(({ pending }) => pending)));
    for (const entry of awaited) entry.isSilent = entry.pending !== undefined;
    const recall = (entry: Entry, ageMs = ageOf(entry)): SurveyAnswer =>
      entry.answer && ageMs < KEEP_MS ? { ...entry.answer, ageMs } : { answer: 'none', ageMs: 0 };
    return new Map(entries.map(([id, entry]) => [id, recall(entry)]));
  }

  /** Marks the request as pending while it waits for its turn. @returns Sends it. */
  #prepare(id: string, entry: Entry): () => Promise<void> {
    const { promise, resolve: settle } = Promise.withResolvers<void>();
    entry.pending = promise;
    return async () => {
      const answer = await this.#fetch(id).catch(() => undefined);
      entry.answer = answer && { ...answer, atMs: performance.now() };
      entry.pending = undefined;
      if (answer !== undefined) entry.isSilent = false;
      settle();
    };
  }

  async #fetch(id: string): Promise<Omit<SurveyAnswer, 'ageMs'>> {
    const { status, json } = await this.#request(id, this.#path);
    if (status !== 200) throw new Error(`the node answered with status ${status}`);
    return { answer: 'full', report: nodeReport.parse(json) };
  }
}
