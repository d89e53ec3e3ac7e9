import type { WriteOutcome } from './api.ts';
import { checkLinearizable, type Model, type Operation } from './linearizability.ts';

/** State of an object that does not exist. */
const ABSENT = '-';

type ObjectInput =
  | { readonly kind: 'create'; readonly data: string }
  | { readonly kind: 'read' }
  | { readonly kind: 'remove' };
type RegisterInput =
  { readonly kind: 'read' } | { readonly kind: 'swap'; readonly from: string; readonly to: string };

/** An object that is created at most once; its state is its data. */
const OBJECT: Model<ObjectInput, string> = {
  initial: ABSENT,
  step(state, input, output) {
    switch (input.kind) {
      case 'create':
        if (output === 'exists') return state === ABSENT ? undefined : state;
        return state === ABSENT ? input.data : undefined;
      case 'remove':
        if (output === 'missing') return state === ABSENT ? state : undefined;
        return state === ABSENT ? undefined : ABSENT;
      case 'read':
        return output === state ? state : undefined;
    }
  },
};

/** A value that is replaced only if it is still the one that was read. */
const REGISTER: Model<RegisterInput, string> = {
  initial: ABSENT,
  step(state, input, output) {
    if (input.kind === 'read') return output === state ? state : undefined;
    return state === input.from ? input.to : undefined;
  },
};

/** Data of the objects that exist, by name; several of one name are a violation. */
export type FoundObjects = ReadonlyMap<string, readonly string[]>;

interface Expected {
  created: number;
  maybeCreated: boolean;
  maybeRemoved: boolean;
  data: string | undefined;
}

/** The operations of all clients, and the checks of their results. */
export class History {
  readonly #objects: Operation<ObjectInput, string>[] = [];
  readonly #registers: Operation<RegisterInput, string>[] = [];
  /** Objects whose creation was refused, with the response. */
  readonly #refused = new Map<string, string>();
  readonly counts: Record<string, number> = {
    done: 0,
    refused: 0,
    unknown: 0,
    stale: 0,
    conflict: 0,
  };

  /**
   * Records an operation that ends now. Operations without effect and without information are not recorded.
   *
   * @param output undefined if the outcome is unknown: the operation may take effect at any later time, or never.
   */
  addObject(key: string, input: ObjectInput, callMs: number, output: string | undefined): void {
    this.#objects.push(operation(key, input, callMs, output));
  }

  /** Records an operation on a register, by the rules of `addObject`. */
  addRegister(key: string, input: RegisterInput, callMs: number, output: string | undefined): void {
    this.#registers.push(operation(key, input, callMs, output));
  }

  count(outcome: WriteOutcome | 'stale'): void {
    this.counts[outcome] = (this.counts[outcome] ?? 0) + 1;
  }

  refuse(name: string, response: string): void {
    this.#refused.set(name, response);
  }

  get size(): number {
    return this.#objects.length + this.#registers.length;
  }

  #expected(): ReadonlyMap<string, Expected> {
    const all = new Map<string, Expected>();
    for (const { key, input, output, returnMs } of this.#objects) {
      const expected = all.get(key) ?? {
        created: 0,
        maybeCreated: false,
        maybeRemoved: false,
        data: undefined,
      };
      all.set(key, expected);
      if (input.kind === 'create' && output === 'done') {
        expected.created += 1;
        expected.data = input.data;
      }
      if (input.kind === 'create' && returnMs === undefined) expected.maybeCreated = true;
      if (input.kind === 'remove' && output !== 'missing') expected.maybeRemoved = true;
    }
    return all;
  }

  /** Finds lost, duplicate and changed objects, and objects that exist although their creation was refused. */
  checkFinal(found: FoundObjects): string[] {
    const violations: string[] = [];
    const all = this.#expected();
    for (const [name, { created, maybeRemoved, data }] of all) {
      const copies = found.get(name) ?? [];
      if (created > 1) violations.push(`${name} was acknowledged ${created} times`);
      if (copies.length > 1) violations.push(`${name} exists ${copies.length} times`);
      if (created === 1 && !maybeRemoved && copies.length === 0)
        violations.push(`lost: ${name} was acknowledged and does not exist`);
      if (copies.length === 1 && data !== undefined && copies[0] !== data)
        violations.push(`${name} contains ${copies[0]}, acknowledged was ${data}`);
    }
    for (const [name, response] of this.#refused) {
      const expected = all.get(name);
      const isExpected = expected !== undefined && (expected.created > 0 || expected.maybeCreated);
      if (!isExpected && found.has(name))
        violations.push(`${name} exists although it was refused: ${response}`);
    }
    return violations;
  }

  /** Checks that the history is linearizable. */
  checkOrder(): string[] {
    return [
      ...orderViolations('object', OBJECT, this.#objects),
      ...orderViolations('register', REGISTER, this.#registers),
    ];
  }

  /** Records a read of every object, from one list of all. */
  addFinal(callMs: number, found: FoundObjects): void {
    for (const key of new Set(this.#objects.map((one) => one.key)))
      this.addObject(key, { kind: 'read' }, callMs, found.get(key)?.[0] ?? ABSENT);
  }
}

function operation<Input>(
  key: string,
  input: Input,
  callMs: number,
  output: string | undefined,
): Operation<Input, string> {
  const returnMs = output === undefined ? undefined : performance.now();
  return { key, input, output, callMs, returnMs };
}

function orderViolations<Input>(
  name: string,
  model: Model<Input, string>,
  operations: readonly Operation<Input, string>[],
): string[] {
  const verdict = checkLinearizable(model, operations);
  if (verdict.kind === 'linearizable') return [];
  const stuck = verdict.kind === 'violation' ? `: ${JSON.stringify(verdict.stuck)}` : '';
  return [`${name} ${verdict.key}: ${verdict.kind}${stuck}`];
}
