/**
 * The leader's half of the store: decides requests, and turns the changed rows into log entries.
 *
 * Waiting for each commit would limit the swarm to one write per round trip. So a proposer keeps its own state, which
 * also contains its uncommitted decisions, and decides each request on that. Nobody else sees this state. A result,
 * even a refusal, may depend on uncommitted decisions, so it may be returned only once its entry has been applied.
 *
 * A proposer lasts for one term at most. Raft commits a prefix of a leader's entries, so a lost term leaves the store at
 * a state that the proposer has had. If Raft refuses one entry but takes a later one, `StoreMachine` skips that by its
 * base version. In both cases the proposer is discarded. Its successor must start from a fully applied log.
 */
import { invalidRequest, type SwarmError } from '../../../model/swarm-error.ts';
import { errorOf, type Refusal, refusalOf } from '../../wire/refusal.ts';
import { type Effect, encodeEntries, type Outcome, type RowPatch } from '../wire/entry.ts';
import type { Command } from './command.ts';
import { type Applied, apply, revert } from './decide.ts';
import { describeApplied, isLogged } from './history.ts';
import type { StoreMachine } from './machine.ts';
import { toRowPatch } from './row-patches.ts';
import { State, type StoreChange } from './state.ts';

/** An entry takes further effects until it has this many characters. */
const BATCH_CHARS = 128 * 1_024;
/** The changes of one request. Even at three bytes a character, they fit what Raft keeps uncommitted. */
const EFFECT_CHARS_MAX = 16 * 1_024 * 1_024;

const BUG: Refusal = {
  detail: { code: 'SWARM_INTERNAL' },
  message: "the request failed because of a bug in Shoal: see the leader's log",
};

export interface StoreRequest {
  /** Chosen by the client and repeated in its retries, so that the command is applied once. If empty, each copy is. */
  readonly dedupe: string;
  /** Must be plain JSON, and must not be modified afterwards: rows share its objects. */
  readonly command: Command;
}

/** The ID of a command's main object, and for a transaction the IDs of all its commands. */
export interface CommandResult {
  readonly id: string;
  readonly ids: readonly string[];
}

export interface Proposal {
  /** To be appended in this order. The proposal has succeeded if `StoreMachine.apply` returns true for the last. */
  readonly entries: readonly Uint8Array[];
  /** For consecutive requests. */
  readonly results: readonly (CommandResult | SwarmError)[];
}

export interface ProposerConfig {
  readonly term: number;
  /** Differs from that of all earlier proposers of this term. */
  readonly id: string;
  /** Called when a rule has thrown because of a bug. The request is refused. */
  onFault(error: unknown, command: Command): void;
}

interface Decided {
  readonly outcome: Outcome;
  readonly effect: Effect;
  readonly json: string;
  readonly changes: readonly StoreChange[];
}

export class Proposer {
  readonly #config: ProposerConfig;
  readonly #machine: Pick<StoreMachine, 'outcomeOf' | 'expect'>;
  readonly #state: State;
  #proposals = 0;

  /** @param machine Has applied the whole log. */
  constructor(
    machine: Pick<StoreMachine, 'state' | 'outcomeOf' | 'expect'>,
    config: ProposerConfig,
  ) {
    this.#config = config;
    this.#machine = machine;
    this.#state = State.restore(machine.state.snapshot());
  }

  get term(): number {
    return this.#config.term;
  }

  /** Decides the requests in order, each with its own result. A retry must wait until its original has been settled. */
  *propose(requests: readonly StoreRequest[]): Generator<Proposal> {
    let base = this.#state.version;
    let batch: Decided[] = [];
    let chars = 0;
    for (const [position, request] of requests.entries()) {
      const decided = this.#decideOnce(request);
      batch.push(decided);
      chars += decided.json.length;
      if (chars < BATCH_CHARS && position < requests.length - 1) continue;
      yield this.#toProposal(base, batch);
      [base, batch, chars] = [this.#state.version, [], 0];
    }
  }

  /** Returns the changes that a command would make now, without making them. @throws SwarmError its refusal. */
  evaluate(command: Command): StoreChange[] {
    const { applied } = this.#run('', command);
    revert(this.#state, applied);
    return applied.flatMap(({ changes }) => changes);
  }

  #decideOnce({ dedupe, command }: StoreRequest): Decided {
    const known = this.#machine.outcomeOf(dedupe);
    return known === undefined ? this.#decide(dedupe, command) : this.#withoutChanges('', known);
  }

  #decide(dedupe: string, command: Command): Decided {
    try {
      const { applied, ...decided } = this.#run(dedupe, command);
      return { ...decided, changes: applied.flatMap(({ changes }) => changes) };
    } catch (error) {
      const refusal = refusalOf(error);
      if (refusal === undefined) this.#config.onFault(error, command);
      return this.#withoutChanges(dedupe, { refusal: refusal ?? BUG });
    }
  }

  /** Changes the state, unless it throws. */
  #run(
    dedupe: string,
    command: Command,
  ): Omit<Decided, 'changes'> & { readonly applied: readonly Applied[] } {
    const state = this.#state;
    const rows: RowPatch[] = [];
    const applied = apply(state, command, (change) => rows.push(toRowPatch(state, change)));
    try {
      const outcome = { ids: applied.map(({ id }) => id) };
      const history = applied.flatMap(describeApplied);
      const { proposer } = command;
      const effect: Effect = {
        ...(dedupe !== '' && { answer: [dedupe, outcome] }),
        version: state.version,
        ...(rows.length > 0 && { rows }),
        ...(history.length > 0 && { history }),
        ...(proposer !== undefined && history.some(isLogged) && { proposer }),
        ...(command.kind === 'state_check' && { isCheck: true }),
      };
      const json = JSON.stringify(effect);
      if (json.length > EFFECT_CHARS_MAX)
        throw invalidRequest(
          `the request changes more than ${EFFECT_CHARS_MAX / 2 ** 20} MiB of the swarm's state: divide it into smaller ones`,
        );
      return { outcome, effect, json, applied };
    } catch (error) {
      revert(state, applied);
      throw error;
    }
  }

  #withoutChanges(dedupe: string, outcome: Outcome): Decided {
    const effect: Effect = {
      ...(dedupe !== '' && { answer: [dedupe, outcome] }),
      version: this.#state.version,
    };
    return { outcome, effect, json: JSON.stringify(effect), changes: [] };
  }

  #toProposal(base: number, batch: readonly Decided[]): Proposal {
    const { term, id } = this.#config;
    const texts = batch.map(({ json }) => json);
    const entries = encodeEntries(term, base, texts, `${term} ${id} ${this.#proposals++}`);
    const effects = batch.map(({ effect }) => effect);
    // Whether parts take effect depends on the other parts, so the leader decodes them as the followers do.
    if (entries.length === 1)
      this.#machine.expect(entries[0] as Uint8Array, {
        term,
        base,
        effects,
        changes: batch.map(({ changes }) => changes),
      });
    return {
      entries,
      results: batch.map(({ outcome }) =>
        'refusal' in outcome
          ? errorOf(outcome.refusal)
          : { id: outcome.ids.at(-1) ?? '', ids: outcome.ids },
      ),
    };
  }
}
