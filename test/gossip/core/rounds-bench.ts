import type { RecordMember } from '../../../src/gossip/core/record-dialer.ts';
import { Rounds } from '../../../src/gossip/core/rounds.ts';
import type { Delta } from '../../../src/gossip/wire/record-delta.ts';
import type {
  OutcomeRun,
  RoundMessage,
  RoundRequest,
  TreeMember,
} from '../../../src/gossip/wire/round.ts';
import { TimedBench } from './bench.ts';

export const DELTA: Delta = { topic: 'net', owner: 'a', epoch: 1, from: 0, to: 1, events: [] };

export const member = (id: string, more: Partial<RecordMember> = {}): RecordMember => ({
  id,
  address: id,
  port: 7946,
  state: 'alive',
  ...more,
});

/** Parses a tree such as `a?(b(c) d)`, in which `?` marks the members that are asked. */
function treeOf(text: string): TreeMember[] {
  const tree: { id: string; size: number; isAsked: boolean }[] = [];
  const ancestors: typeof tree = [];
  for (const token of text.match(/\w+\??|[()]/g) ?? []) {
    if (token === '(') ancestors.push(tree.at(-1)!);
    else if (token === ')') ancestors.pop();
    else {
      for (const ancestor of ancestors) ancestor.size += 1;
      tree.push({ id: token.replace('?', ''), size: 1, isAsked: token.endsWith('?') });
    }
  }
  return tree;
}

export function showTree(tree: readonly TreeMember[], index = 0): string {
  const { id, size, isAsked } = tree[index]!;
  const children: string[] = [];
  for (let at = index + 1; at < index + size; at += tree[at]!.size)
    children.push(showTree(tree, at));
  return `${id}${isAsked ? '?' : ''}${children.length > 0 ? `(${children.join(' ')})` : ''}`;
}

export function run(
  first: number,
  count: number,
  verdict: OutcomeRun['verdict'] = 'answered',
  lacking: number[] = [],
): OutcomeRun {
  return { first, count, verdict, lacking };
}

export function requestOf(tree: string, more: Partial<RoundRequest> = {}): RoundRequest {
  const empty = { silent: [], deltas: [], facts: [] };
  return {
    kind: 'request',
    round: 7,
    origin: 'p',
    incarnation: 0,
    ...empty,
    tree: treeOf(tree),
    ...more,
  };
}

const listed = (label: string, items: readonly unknown[]) =>
  items.length > 0 ? ` ${label} ${items.join()}` : '';

export function showRoundMessage(message: RoundMessage): string {
  if (message.kind === 'digests') return 'digests';
  if (message.kind !== 'request') {
    const runs = message.runs.map(
      ({ first, count, verdict, lacking }) =>
        `${first}+${count} ${verdict}${listed('lacking', lacking)}`,
    );
    return `report ${message.round}: ${runs.join(', ') || 'receipt'}`;
  }
  const { tree, facts, deltas, silent, incarnation } = message;
  return [
    `request ${showTree(tree)}`,
    listed('facts', facts),
    listed(
      'deltas',
      deltas.map(({ topic }) => topic || 'directory'),
    ),
    listed(
      'silent',
      silent.map(({ id }) => id),
    ),
    incarnation > 0 ? ` incarnation ${incarnation}` : '',
  ].join('');
}

/** Drives the rounds of member `a`. */
export class RoundsBench extends TimedBench {
  readonly unconnected = new Set<string>();
  /** Members whose subscriptions have not arrived. */
  readonly unknown = new Set<string>();
  readonly rounds = new Rounds('a', 100, {
    knowsSubscriptions: (id) => !this.unknown.has(id),
    isConnected: (id) => !this.unconnected.has(id),
  });
  /** The round of the last request to each member. */
  readonly #roundTo = new Map<string, number>();
  #question = 0;

  constructor(...members: readonly (string | RecordMember)[]) {
    super();
    this.setMembers(...members);
  }

  protected deadlineMs(): number {
    return this.rounds.nextDeadlineMs();
  }

  fireTimer(): void {
    this.rounds.timeout(this.nowMs);
    this.#collect();
  }

  override take(pattern?: RegExp): string[] {
    this.#collect();
    return super.take(pattern);
  }

  setMembers(...members: readonly (string | RecordMember)[]): string[] {
    const all = ['a', ...members].map((one) => (typeof one === 'string' ? member(one) : one));
    this.rounds.setMembers(new Map(all.map((one) => [one.id, one])), this.nowMs);
    return this.take();
  }

  /** Starts a round that asks these members, with request ids from 1. */
  ask(members: readonly string[], facts = ['x']): string[] {
    const requests = members.map((member, i) => ({ request: i + 1, member, facts }));
    this.rounds.start([], requests, this.nowMs);
    return this.take();
  }

  /** Starts a round that only carries a delta. */
  write(...receivers: string[]): string[] {
    this.rounds.start([{ delta: DELTA, receivers }], [], this.nowMs);
    return this.take();
  }

  /** Delivers a request from the parent `p`. */
  request(tree: string, more: Partial<RoundRequest> = {}): string[] {
    this.rounds.receive('p', requestOf(tree, more), this.nowMs);
    return this.take();
  }

  report(child: string, ...runs: OutcomeRun[]): string[] {
    const round = this.#roundTo.get(child) ?? 0;
    this.rounds.receive(child, { kind: 'report', round, runs }, this.nowMs);
    return this.take();
  }

  answer(...holding: string[]): string[] {
    this.rounds.answer(this.#question, holding, this.nowMs);
    return this.take();
  }

  fail(member: string): string[] {
    this.rounds.linkFailed(member, this.nowMs);
    return this.take();
  }

  #collect(): void {
    const { sends, received, questions, results, undelivered, stalled } = this.rounds.takeReady();
    for (const { member, message } of sends)
      if (message.kind === 'request') this.#roundTo.set(member, message.round);
    this.#question = questions.at(-1)?.question ?? this.#question;
    this.log([
      ...sends.map(({ member, message }) => `${member}: ${showRoundMessage(message)}`),
      ...received.map(({ topic }) => `received ${topic}`),
      ...questions.map(({ origin, facts }) => `question of ${origin}: ${facts}`),
      ...results.map((result) =>
        result.kind === 'silent'
          ? `silent [${result.ids}]`
          : `answers ${result.answers.map(({ request, facts }) => `${request}:[${facts}]`).join(' ')}`,
      ),
      ...undelivered.map(({ topic }) => `undelivered ${topic}`),
      ...stalled.map((id) => `stalled ${id}`),
    ]);
  }
}
