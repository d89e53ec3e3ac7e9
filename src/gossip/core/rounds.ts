import { groupBy } from '../../base/collections.js';
import type { Delta } from '../wire/record-delta.js';
import type {
  OutcomeRun,
  RoundMessage,
  RoundReport,
  RoundRequest,
  TreeMember,
} from '../wire/round.js';
import type { AcknowledgementInput, AcknowledgementRequest } from './acknowledgements.js';
import type { RecordMember } from './record-dialer.js';
import { ANSWERED, RoundHop } from './round-hop.js';
import { RoundTrees } from './round-tree.js';
import { SilentMembers } from './silent-members.js';

/** A member whose subtree has not answered by then reports what it has, which shows that it runs. */
const RECEIPT_MS = 150;
/** A child without a report is silent after this time, or after twice the time that its last first report took. */
export const SILENT_MS = 600;
/** A hop ends after this time. It is also the timeout for a member that is dialed, or across a metered link or a detour. */
const HOP_MS_MAX = 4000;
/** A timer later than this means that this process was paused: reports may wait in the sockets. */
const LATE_MS = 100;
/** A member that has failed a round of this node relays none for this time. */
const AVOIDED_MS = 10_000;
const NOTICE_INTERVAL_MS = 250;
/** Further requests are not passed on, so their origins use gossip and ask again. */
const HOPS_MAX = 4096;

export interface RoundPayload {
  readonly delta: Delta;
  /** Lists the other members that the round must bring it to. It is empty if gossip does that. */
  readonly receivers: readonly string[];
}

export interface RoundQuestion {
  readonly question: number;
  readonly origin: string;
  readonly facts: readonly string[];
}

export type RoundResult = Extract<AcknowledgementInput, { kind: 'answers' | 'silent' }>;

export interface RoundsReady {
  readonly sends: { readonly member: string; readonly message: RoundMessage }[];
  readonly received: Delta[];
  readonly questions: RoundQuestion[];
  readonly results: RoundResult[];
  /** These deltas of this node have not reached all their receivers. */
  readonly undelivered: Delta[];
  /** The connections to these children may be broken. */
  readonly stalled: string[];
}

export interface RoundPeers {
  takesRounds(member: string): boolean;
  isConnected(member: string): boolean;
}

interface Running {
  readonly hop: RoundHop;
  /** `parent` is `undefined` at the origin. */
  readonly parent: string | undefined;
  readonly startedMs: number;
  /** At the origin, this holds the number of the request to each asked member. */
  readonly requests: ReadonlyMap<string, number>;
  /** These children had no connection at the start. */
  readonly dialed: readonly string[];
  /** At the origin, these are left to gossip if the round fails. */
  deltas: readonly Delta[];
  reportMs: number;
  hasReported: boolean;
  /** The silence of children is measured from here. */
  listeningMs: number;
}

/**
 * Sends this node's deltas and requests for acknowledgement down a tree, and sums up the answers on the way back. It
 * does the same for the rounds of other nodes. On average a member handles one request and one report in each
 * direction, whatever the size of the swarm (docs/adr/0051).
 *
 * A request contains its subtree, so the members need not agree on the membership, and the origin learns exactly whom
 * it has not reached. A round is never repeated: gossip takes over its deltas, and `Acknowledgements` asks again.
 */
export class Rounds {
  readonly #self: string;
  readonly #peers: RoundPeers;
  readonly #trees: RoundTrees;
  readonly #silent: SilentMembers;
  readonly #running = new Map<number, Running>();
  /** The fault may also be in the link to an avoided member, so trees prefer other parents for it. */
  readonly #avoided = new Map<
    string,
    { readonly untilMs: number; readonly parents: Set<string> }
  >();
  /** Holds the time that the last first report of each child took, if that was long. */
  readonly #slowMs = new Map<string, number>();
  /** Holds the time of the request that each silent child has left unanswered. */
  readonly #overdueMs = new Map<string, number>();
  #members: ReadonlyMap<string, RecordMember> = new Map();
  #lastRound: number;
  /** The next notice goes to these members, or to all. */
  #notified: Set<string> | 'all' = new Set();
  /** At this time a round says who is silent, and that this member is not. */
  #noticeMs = Number.POSITIVE_INFINITY;
  #noticedMs = Number.NEGATIVE_INFINITY;
  #ready = emptyReady();

  /** @param firstRound It differs between the starts of an agent, so that no late report fits a new round. */
  constructor(self: string, firstRound: number, peers: RoundPeers) {
    this.#self = self;
    this.#lastRound = firstRound;
    this.#peers = peers;
    this.#trees = new RoundTrees(self);
    this.#silent = new SilentMembers(self);
  }

  /** @param members These are the admitted members that have neither died nor left. */
  setMembers(members: ReadonlyMap<string, RecordMember>, nowMs: number): void {
    const before = this.#members;
    this.#members = members;
    this.#trees.setMembers(members);
    this.#silent.retain((id) => members.has(id));
    for (const id of before.keys()) {
      if (members.has(id)) continue;
      this.linkFailed(id, nowMs);
      for (const map of [this.#avoided, this.#slowMs]) map.delete(id);
    }
  }

  /** Starts one round for each different list of facts. The first carries the deltas. */
  start(
    payloads: readonly RoundPayload[],
    requests: readonly AcknowledgementRequest[],
    nowMs: number,
  ): void {
    const [first = [], ...others] = groupBy(requests, ({ facts }) => facts.join('\n')).values();
    this.#start(payloads, first, [], nowMs);
    for (const group of others) this.#start([], group, [], nowMs);
  }

  receive(member: string, message: RoundRequest | RoundReport, nowMs: number): void {
    if (message.kind === 'request') {
      this.#onRequest(member, message, nowMs);
      return;
    }
    const running = this.#running.get(message.round);
    const isFirst = running?.hop.unheard.has(member) === true;
    const askedMs = this.#overdueMs.get(member) ?? (isFirst ? running.listeningMs : undefined);
    this.#overdueMs.delete(member);
    if (askedMs !== undefined && 2 * (nowMs - askedMs) > SILENT_MS)
      this.#slowMs.set(member, nowMs - askedMs);
    else if (isFirst) this.#slowMs.delete(member);
    if (running === undefined) return;
    running.hop.addReport(member, message.runs);
    this.#advance(message.round, running, nowMs);
  }

  /** @param holding These facts of the question hold. */
  answer(question: number, holding: readonly string[], nowMs: number): void {
    const running = this.#running.get(question);
    if (running === undefined) return;
    const held = new Set(holding);
    const lacking = running.hop.request.facts.flatMap((fact, i) => (held.has(fact) ? [] : i));
    running.hop.setOwn({ verdict: 'answered', lacking });
    this.#advance(question, running, nowMs);
  }

  /** Messages to or from a member may have been lost. */
  linkFailed(member: string, nowMs: number): void {
    this.#overdueMs.delete(member);
    for (const [round, running] of this.#running) {
      if (running.parent === member) this.#running.delete(round);
      else if (running.hop.children.has(member)) {
        running.hop.giveUp(member, 'failed');
        this.#advance(round, running, nowMs);
      }
    }
  }

  timeout(nowMs: number): void {
    for (const [round, running] of this.#running) {
      const deadlineMs = this.#deadlineOf(running);
      if (deadlineMs > nowMs) continue;
      if (nowMs - deadlineMs > LATE_MS) running.listeningMs = nowMs;
      this.#expire(running, nowMs);
      this.#advance(round, running, nowMs);
    }
    if (this.#noticeMs > nowMs) return;
    this.#noticeMs = Number.POSITIVE_INFINITY;
    this.#noticedMs = nowMs;
    const ids = this.#notified === 'all' ? this.#members.keys() : this.#notified;
    const notified = [...ids].filter((id) => this.#isReachable(id));
    this.#notified = new Set();
    this.#start([], [], notified, nowMs);
  }

  #isReachable(id: string): boolean {
    return id !== this.#self && this.#isRunning(id) && this.#peers.takesRounds(id);
  }

  nextDeadlineMs(): number {
    let nextMs = this.#noticeMs;
    for (const running of this.#running.values())
      nextMs = Math.min(nextMs, this.#deadlineOf(running));
    return nextMs;
  }

  takeReady(): RoundsReady {
    const ready = this.#ready;
    this.#ready = emptyReady();
    if (this.#silent.takeHasChanged())
      ready.results.push({ kind: 'silent', ids: [...this.#silent.ids] });
    return ready;
  }

  #start(
    payloads: readonly RoundPayload[],
    asks: readonly AcknowledgementRequest[],
    notified: readonly string[],
    nowMs: number,
  ): void {
    const requests = new Map(asks.map(({ member, request }) => [member, request]));
    const topics = payloads.map(({ receivers }) => receivers);
    const targets = new Set([...requests.keys(), ...topics.flat(), ...notified]);
    if (targets.size === 0) return;
    // A silent member is not asked, and gossip may carry the deltas. After a restart it would never learn what to refute.
    for (const id of this.#silent.ids) if (this.#isReachable(id)) targets.add(id);
    for (const [id, { untilMs }] of this.#avoided) if (untilMs <= nowMs) this.#avoided.delete(id);
    const tree = this.#trees.plan({
      targets,
      asked: requests,
      topics,
      mayRelay: (id) => this.#mayRelay(id),
      isPreferred: (parent, child) =>
        !this.#avoided.has(parent) && !this.#avoided.get(child)?.parents.has(parent),
    });
    const request: RoundRequest = {
      kind: 'request',
      round: 0,
      origin: this.#self,
      incarnation: this.#silent.incarnationOf(this.#self),
      silent: this.#silent.list(),
      deltas: payloads.map(({ delta }) => delta),
      facts: asks[0]?.facts ?? [],
      tree,
    };
    const deltas = payloads.flatMap(({ delta, receivers }) => (receivers.length > 0 ? delta : []));
    this.#run(request, { parent: undefined, requests, deltas }, nowMs);
  }

  #mayRelay(id: string): boolean {
    const { state, isIndirect } = this.#members.get(id) ?? {};
    if (this.#silent.ids.has(id)) return false;
    return state === 'alive' && !isIndirect && this.#peers.takesRounds(id);
  }

  #isRunning(id: string): boolean {
    const state = this.#members.get(id)?.state;
    return state === 'alive' || state === 'suspect';
  }

  #onRequest(parent: string, request: RoundRequest, nowMs: number): void {
    const { origin, incarnation, silent, deltas, tree, round } = request;
    this.#ready.received.push(...deltas);
    if (this.#members.has(origin)) this.#silent.hear(origin, incarnation);
    for (const member of silent) {
      if (member.id === this.#self) {
        // An origin that repeats what is refuted has missed the notice, or has not read it yet.
        this.#noticeSoon(this.#silent.refute(member.incarnation) ? undefined : origin, nowMs);
      } else if (this.#isRunning(member.id)) this.#silent.add(member, nowMs);
    }
    if (this.#running.size < HOPS_MAX && tree[0]?.id === this.#self) {
      this.#run(request, { parent, requests: new Map(), deltas: [] }, nowMs);
      return;
    }
    const run: OutcomeRun = { first: 0, count: tree.length, verdict: 'unreached', lacking: [] };
    this.#ready.sends.push({ member: parent, message: { kind: 'report', round, runs: [run] } });
  }

  #run(
    request: RoundRequest,
    role: Pick<Running, 'parent' | 'requests' | 'deltas'>,
    nowMs: number,
  ): void {
    const { origin, facts, tree, silent } = request;
    const hop = new RoundHop(request);
    const round = ++this.#lastRound;
    const running: Running = {
      ...role,
      hop,
      dialed: [...hop.children.keys()].filter((id) => !this.#peers.isConnected(id)),
      startedMs: nowMs,
      listeningMs: nowMs,
      reportMs: role.parent === undefined ? Number.POSITIVE_INFINITY : nowMs + RECEIPT_MS,
      hasReported: false,
    };
    this.#running.set(round, running);
    for (const [member, index] of hop.children)
      this.#ready.sends.push({
        member,
        message: { ...request, round, tree: hop.subtreeAt(index) },
      });
    for (const { id } of silent) hop.giveUp(id, 'unreached');
    if (tree[0]?.isAsked) this.#ready.questions.push({ question: round, origin, facts });
    else hop.setOwn(ANSWERED);
    this.#advance(round, running, nowMs);
  }

  #deadlineOf(running: Running): number {
    let nextMs = Math.min(running.reportMs, running.startedMs + HOP_MS_MAX);
    for (const child of running.hop.unheard)
      nextMs = Math.min(nextMs, this.#silentAtMs(running, child));
    return nextMs;
  }

  #silentAtMs({ listeningMs, dialed }: Running, child: string): number {
    const { isMetered, isIndirect } = this.#members.get(child) ?? {};
    if (isMetered || isIndirect || dialed.includes(child)) return listeningMs + HOP_MS_MAX;
    const timeoutMs = Math.max(SILENT_MS, 2 * (this.#slowMs.get(child) ?? 0));
    return Math.max(listeningMs + timeoutMs, this.#silent.nextFindingMs);
  }

  #expire(running: Running, nowMs: number): void {
    const { hop, startedMs, listeningMs } = running;
    if (nowMs >= startedMs + HOP_MS_MAX) {
      hop.setOwn({ verdict: 'failed', lacking: [] });
      for (const child of hop.children.keys()) hop.giveUp(child, 'failed');
    }
    for (const child of hop.unheard) {
      if (nowMs < this.#silentAtMs(running, child)) continue;
      hop.giveUp(child, 'silent');
      if (!this.#members.has(child) || this.#overdueMs.has(child)) continue;
      this.#overdueMs.set(child, listeningMs);
      this.#ready.stalled.push(child);
    }
  }

  #advance(round: number, running: Running, nowMs: number): void {
    const { hop, parent } = running;
    if (hop.isComplete) this.#running.delete(round);
    if (parent === undefined) {
      if (hop.hasNews) this.#conclude(running, nowMs);
    } else if (hop.isComplete || running.reportMs <= nowMs) {
      const message = { kind: 'report', round: hop.request.round, runs: hop.takeNews() } as const;
      this.#ready.sends.push({ member: parent, message });
      running.hasReported = true;
      running.reportMs = Number.POSITIVE_INFINITY;
    } else if (running.hasReported && hop.hasNews) {
      // The intervals double, so that a slow round has few more reports than a fast one.
      running.reportMs = Math.min(running.reportMs, 2 * nowMs - running.startedMs);
    }
  }

  /** Turns the new outcomes of this node's round into answers, and repairs what has failed. */
  #conclude(running: Running, nowMs: number): void {
    const { tree, facts } = running.hop.request;
    const answers: { readonly request: number; readonly facts: readonly string[] }[] = [];
    for (const { first, count, verdict, lacking } of running.hop.takeNews()) {
      const holding = verdict === 'answered' ? facts.filter((_, i) => !lacking.includes(i)) : [];
      for (const [offset, { id }] of tree.slice(first, first + count).entries()) {
        const request = running.requests.get(id);
        if (request !== undefined) answers.push({ request, facts: holding });
        if (verdict !== 'answered') this.#onMissed(running, first + offset, verdict, nowMs);
      }
    }
    if (answers.length > 0) this.#ready.results.push({ kind: 'answers', answers });
  }

  #onMissed(running: Running, index: number, verdict: OutcomeRun['verdict'], nowMs: number): void {
    const { silent, facts, tree } = running.hop.request;
    const { id } = tree[index] as TreeMember;
    // The request waits in the link to a member that was known to be silent.
    if (id === this.#self || silent.some((member) => member.id === id)) return;
    this.#ready.undelivered.push(...running.deltas);
    running.deltas = [];
    if (verdict === 'unreached' || !this.#isRunning(id)) return;
    const parents = new Set(this.#avoided.get(id)?.parents).add(running.hop.parentAt(index));
    this.#avoided.set(id, { untilMs: nowMs + AVOIDED_MS, parents });
    // Only a confirmation is waited for. If notices found members silent, an overloaded swarm would never stop sending them.
    if (verdict !== 'silent' || facts.length === 0 || nowMs < this.#silent.nextFindingMs) return;
    const member = { id, incarnation: this.#silent.incarnationOf(id) };
    if (this.#silent.add(member, nowMs)) this.#noticeSoon(undefined, nowMs);
  }

  /** @param only Without it, all members are notified. */
  #noticeSoon(only: string | undefined, nowMs: number): void {
    if (only === undefined) this.#notified = 'all';
    else if (this.#notified !== 'all' && this.#members.has(only)) this.#notified.add(only);
    this.#noticeMs = Math.max(nowMs, this.#noticedMs + NOTICE_INTERVAL_MS);
  }
}

function emptyReady(): RoundsReady {
  return { sends: [], received: [], questions: [], results: [], undelivered: [], stalled: [] };
}
