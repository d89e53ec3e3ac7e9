import type {
  AnswerProof,
  OutcomeRun,
  RoundOutcome,
  RoundRequest,
  TreeMember,
} from '../wire/round.ts';

export const ANSWERED: RoundOutcome = { verdict: 'answered', lacking: [] };
const UNREACHED: RoundOutcome = { verdict: 'unreached', lacking: [] };

/** Holds what one member knows about the outcomes of a round in its subtree. Indexes are those of the request's tree. */
export class RoundHop {
  readonly request: RoundRequest;
  /** Holds the index of each child. */
  readonly children = new Map<string, number>();
  readonly unheard = new Set<string>();
  /** The proofs that have arrived and are not passed on yet, by index. */
  readonly proofs = new Map<number, Uint8Array>();
  readonly #isKnown: Uint8Array;
  #unknownCount: number;
  #news: OutcomeRun[] = [];

  constructor(request: RoundRequest) {
    const { tree } = request;
    this.request = request;
    this.#isKnown = new Uint8Array(tree.length);
    this.#unknownCount = tree.length;
    for (let index = 1; index < tree.length;) {
      const { id, size } = tree[index] as TreeMember;
      this.children.set(id, index);
      this.unheard.add(id);
      index += size;
    }
  }

  get isComplete(): boolean {
    return this.#unknownCount === 0;
  }

  get hasNews(): boolean {
    return this.#news.length > 0;
  }

  subtreeAt(index: number): readonly TreeMember[] {
    return this.request.tree.slice(index, index + this.#sizeAt(index));
  }

  parentAt(index: number): string {
    return this.request.tree.findLast(({ size }, at) => at < index && at + size > index)?.id ?? '';
  }

  setOwn(outcome: RoundOutcome): void {
    this.#set(0, 1, outcome);
  }

  /** Adds a child's report. It can name only members of that child's subtree. */
  addReport(child: string, runs: readonly OutcomeRun[], proofs: readonly AnswerProof[] = []): void {
    const index = this.children.get(child);
    if (index === undefined) return;
    this.unheard.delete(child);
    const end = index + this.#sizeAt(index);
    for (const proof of proofs)
      if (index + proof.index < end) this.proofs.set(index + proof.index, proof.tag);
    for (const run of runs)
      this.#set(index + run.first, Math.min(index + run.first + run.count, end), run);
  }

  /** Expects no further report from a child. */
  giveUp(child: string, verdict: 'failed' | 'silent' | 'unreached'): void {
    const index = this.children.get(child);
    if (index === undefined) return;
    this.unheard.delete(child);
    this.#set(index, index + 1, { verdict, lacking: [] });
    this.#set(index + 1, index + this.#sizeAt(index), UNREACHED);
  }

  /** Returns the outcomes that have become known since the last call. A subtree in which all agree is one run. */
  takeNews(): readonly OutcomeRun[] {
    const runs: OutcomeRun[] = [];
    for (const run of this.#news.sort((a, b) => a.first - b.first)) {
      const last = runs.at(-1);
      if (last === undefined || !continues(last, run)) runs.push(run);
      else runs[runs.length - 1] = { ...last, count: last.count + run.count };
    }
    this.#news = [];
    return runs;
  }

  #sizeAt(index: number): number {
    return this.request.tree[index]?.size ?? 0;
  }

  /** The first outcome of a member stands. */
  #set(start: number, end: number, { verdict, lacking }: RoundOutcome): void {
    for (let index = start; index < end; index++) {
      const first = index;
      while (index < end && this.#isKnown[index] === 0) this.#isKnown[index++] = 1;
      this.#unknownCount -= index - first;
      if (index > first) this.#news.push({ first, count: index - first, verdict, lacking });
    }
  }
}

function continues(last: OutcomeRun, next: OutcomeRun): boolean {
  if (last.first + last.count !== next.first || last.verdict !== next.verdict) return false;
  return last.lacking.join() === next.lacking.join();
}
