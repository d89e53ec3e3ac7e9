/**
 * Checks whether a history of operations is linearizable: Wing and Gong's search with Lowe's cache of visited
 * configurations (linearized operations and state), as in porcupine. Keys are checked separately. Operations with an unknown
 * outcome are supported.
 */

/** If `returnMs` is undefined, the operation took effect at any time after its call, or never. */
export interface Operation<Input, Output> {
  readonly key: string;
  readonly input: Input;
  readonly output: Output | undefined;
  readonly callMs: number;
  readonly returnMs: number | undefined;
}

/** Sequential behaviour of one key. */
export interface Model<Input, Output> {
  readonly initial: string;
  /** @param output undefined if unknown. @returns The next state; undefined if the output is impossible. */
  step(state: string, input: Input, output: Output | undefined): string | undefined;
}

export type Verdict<Input, Output> =
  | { readonly kind: 'linearizable'; readonly steps: number }
  /** `stuck`: the first operation that fits into no order; `order`: the longest order found. */
  | {
      readonly kind: 'violation';
      readonly key: string;
      readonly stuck: Operation<Input, Output>;
      readonly order: readonly Operation<Input, Output>[];
      readonly steps: number;
    }
  /** The search exceeded its limit of steps. */
  | { readonly kind: 'undecided'; readonly key: string; readonly steps: number };

const STEPS_MAX = 2_000_000;

/** @param stepsMax Limit for the whole history; beyond it the verdict is `undecided`. */
export function checkLinearizable<Input, Output>(
  model: Model<Input, Output>,
  history: readonly Operation<Input, Output>[],
  stepsMax: number = STEPS_MAX,
): Verdict<Input, Output> {
  const byKey = new Map<string, Operation<Input, Output>[]>();
  for (const operation of history) {
    const of = byKey.get(operation.key);
    if (of === undefined) byKey.set(operation.key, [operation]);
    else of.push(operation);
  }
  let steps = 0;
  for (const operations of byKey.values()) {
    const verdict = checkKey(model, operations, stepsMax - steps);
    if (verdict.kind !== 'linearizable') return verdict;
    steps += verdict.steps;
  }
  return { kind: 'linearizable', steps };
}

/** Orders with few consecutive unknown operations are found quickly, so they are tried first. */
const UNKNOWN_IN_A_ROW = [1, 2, 4] as const;
const FIRST_STEPS_MAX = 50_000;

function checkKey<Input, Output>(
  model: Model<Input, Output>,
  operations: readonly Operation<Input, Output>[],
  stepsMax: number,
): Verdict<Input, Output> {
  const unknown = operations.filter(({ returnMs }) => returnMs === undefined).length;
  let steps = 0;
  for (const inARow of UNKNOWN_IN_A_ROW) {
    if (inARow >= unknown) break;
    const most = Math.min(FIRST_STEPS_MAX, stepsMax - steps);
    const verdict = new Search(model, operations, most, inARow).run();
    steps += verdict.steps;
    if (verdict.kind === 'linearizable') return { ...verdict, steps };
  }
  const verdict = new Search(model, operations, stepsMax - steps, undefined).run();
  return { ...verdict, steps: steps + verdict.steps };
}

/** A call or return event, in a doubly linked list ordered by time. */
interface Event<Input, Output> {
  readonly operation: Operation<Input, Output>;
  /** Index in the set of linearized operations. */
  readonly bit: number;
  readonly isCall: boolean;
  /** Return event of a call, if it returned. */
  end: Event<Input, Output> | undefined;
  previous: Event<Input, Output>;
  next: Event<Input, Output> | undefined;
}

class Search<Input, Output> {
  readonly #model: Model<Input, Output>;
  readonly #stepsMax: number;
  /** Limit of consecutive unknown operations; undefined: no limit, operations are tried in order of their calls. */
  readonly #inARowMax: number | undefined;
  readonly #head: Event<Input, Output>;
  readonly #linearized: BitSet;
  readonly #tried = new Set<string>();
  readonly #stack: {
    readonly call: Event<Input, Output>;
    readonly state: string;
    /** Unknown operations since the last known one, without this one. */
    readonly inARow: number;
  }[] = [];
  #open = 0;
  #best: readonly Operation<Input, Output>[] = [];
  #stuck: Operation<Input, Output> | undefined;

  constructor(
    model: Model<Input, Output>,
    operations: readonly Operation<Input, Output>[],
    stepsMax: number,
    inARowMax: number | undefined,
  ) {
    this.#model = model;
    this.#stepsMax = stepsMax;
    this.#inARowMax = inARowMax;
    this.#linearized = new BitSet(operations.length);
    this.#head = this.#link(operations);
  }

  /** With a limit, known operations are tried before unknown ones. */
  run(): Verdict<Input, Output> {
    let { initial: state } = this.#model;
    const max = this.#inARowMax;
    let inARow = 0;
    let isTryingUnknown = false;
    let event = this.#head.next;
    let steps = 0;
    while (this.#open > 0) {
      if (event === undefined) throw new Error('reached the end of the list with open operations');
      const { key } = event.operation;
      if (++steps > this.#stepsMax) return { kind: 'undecided', key, steps };
      if (event.isCall) {
        const isUnknown = event.end === undefined;
        const isCandidate =
          max === undefined || (isUnknown === isTryingUnknown && !(isUnknown && inARow >= max));
        const next = isCandidate ? this.#try(event, state, inARow) : undefined;
        if (next === undefined) event = event.next;
        else {
          state = next;
          inARow = isUnknown && max !== undefined ? inARow + 1 : 0;
          isTryingUnknown = false;
          event = this.#head.next;
        }
        continue;
      }
      if (max !== undefined && !isTryingUnknown) {
        isTryingUnknown = true;
        event = this.#head.next;
        continue;
      }
      this.#recordStuck(event.operation);
      const last = this.#stack.pop();
      if (last === undefined) {
        const stuck = this.#stuck ?? event.operation;
        return { kind: 'violation', key, stuck, order: this.#best, steps };
      }
      ({ state, inARow } = last);
      isTryingUnknown = last.call.end === undefined;
      this.#restore(last.call);
      event = last.call.next;
    }
    return { kind: 'linearizable', steps };
  }

  /** Bits are assigned to known operations first, in order of their calls, which keeps `BitSet.key` short. */
  #link(operations: readonly Operation<Input, Output>[]): Event<Input, Output> {
    const ordered = [...operations].sort(
      (a, b) =>
        Number(a.returnMs === undefined) - Number(b.returnMs === undefined) || a.callMs - b.callMs,
    );
    const events: { atMs: number; event: Event<Input, Output> }[] = [];
    for (const [bit, operation] of ordered.entries()) {
      const call = { operation, bit, isCall: true } as Event<Input, Output>;
      events.push({ atMs: operation.callMs, event: call });
      if (operation.returnMs === undefined) continue;
      this.#open += 1;
      call.end = { operation, bit, isCall: false } as Event<Input, Output>;
      events.push({ atMs: operation.returnMs, event: call.end });
    }
    // At equal times calls precede returns: the operations overlap.
    events.sort((a, b) => a.atMs - b.atMs || Number(b.event.isCall) - Number(a.event.isCall));
    const head = { isCall: true, bit: -1 } as Event<Input, Output>;
    let last = head;
    for (const { event } of events) {
      event.previous = last;
      last.next = event;
      last = event;
    }
    return head;
  }

  /** Linearizes the operation at this position, unless it is impossible or was already tried. */
  #try(call: Event<Input, Output>, state: string, inARow: number): string | undefined {
    const { input, output } = call.operation;
    const next = this.#model.step(state, input, output);
    if (next === undefined) return undefined;
    this.#linearized.add(call.bit);
    const run = call.end === undefined && this.#inARowMax !== undefined ? inARow + 1 : 0;
    const key = `${this.#linearized.key()}|${run}|${next}`;
    if (this.#tried.has(key)) {
      this.#linearized.delete(call.bit);
      return undefined;
    }
    this.#tried.add(key);
    this.#stack.push({ call, state, inARow });
    unlink(call);
    if (call.end !== undefined) {
      unlink(call.end);
      this.#open -= 1;
    }
    return next;
  }

  #restore(call: Event<Input, Output>): void {
    this.#linearized.delete(call.bit);
    if (call.end !== undefined) {
      relink(call.end);
      this.#open += 1;
    }
    relink(call);
  }

  #recordStuck(stuck: Operation<Input, Output>): void {
    if (this.#stuck !== undefined && this.#stack.length <= this.#best.length) return;
    this.#stuck = stuck;
    this.#best = this.#stack.map(({ call }) => call.operation);
  }
}

function unlink<Input, Output>(event: Event<Input, Output>): void {
  event.previous.next = event.next;
  if (event.next !== undefined) event.next.previous = event.previous;
}

function relink<Input, Output>(event: Event<Input, Output>): void {
  event.previous.next = event;
  if (event.next !== undefined) event.next.previous = event;
}

class BitSet {
  readonly #words: Uint32Array;

  constructor(size: number) {
    this.#words = new Uint32Array(Math.ceil(size / 32));
  }

  add(bit: number): void {
    this.#words[bit >> 5] = (this.#words[bit >> 5] as number) | (1 << (bit & 31));
  }

  delete(bit: number): void {
    this.#words[bit >> 5] = (this.#words[bit >> 5] as number) & ~(1 << (bit & 31));
  }

  /** Short, because most words are all ones (past operations) or zero (future ones). */
  key(): string {
    const words = this.#words;
    let full = 0;
    while (full < words.length && words[full] === 0xffffffff) full += 1;
    let key = `${full}`;
    for (let i = full; i < words.length; i++)
      if (words[i] !== 0) key += `,${i - full}:${(words[i] as number) | 0}`;
    return key;
  }
}

/** An operation with its position in the log. */
export interface Witnessed {
  readonly name: string;
  readonly callMs: number;
  readonly returnMs: number | undefined;
  /** For a read: the last entry that it may have seen. */
  readonly index: number;
  readonly isRead: boolean;
}

/**
 * Checks that the order of the log respects real time: no operation precedes one that had returned before its call. Takes
 * O(n log n), while the search may be exponential. The caller checks the outputs against the log.
 *
 * @returns The first violation.
 */
export function checkIndexOrder(operations: readonly Witnessed[]): string | undefined {
  const calls = [...operations].sort((a, b) => a.callMs - b.callMs);
  const returns = operations
    .filter(({ returnMs }) => returnMs !== undefined)
    .sort((a, b) => (a.returnMs as number) - (b.returnMs as number));
  const writers = new Map<number, string>();
  let latest: Witnessed | undefined;
  let returned = 0;
  for (const operation of calls) {
    while (returned < returns.length) {
      const earlier = returns[returned] as Witnessed;
      if ((earlier.returnMs as number) >= operation.callMs) break;
      if (latest === undefined || earlier.index > latest.index) latest = earlier;
      returned += 1;
    }
    const { name, index, isRead } = operation;
    if (!isRead) {
      const other = writers.get(index);
      if (other !== undefined) return `${name} and ${other} are both at index ${index}`;
      writers.set(index, name);
    }
    if (latest === undefined) continue;
    if (isRead ? index < latest.index : index <= latest.index)
      return `${name} is at index ${index}, but ${latest.name} at index ${latest.index} had returned before its call`;
  }
  return undefined;
}
