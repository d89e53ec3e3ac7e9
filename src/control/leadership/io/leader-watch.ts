import * as z from 'zod';
import type { Logger } from '../../../base/logger.ts';
import { chooseSuccessor, type DialGraph } from '../core/better-leader.ts';
import { HoldDown } from '../core/hold-down.ts';
import { DialSurvey, type DialSurveyConfig } from './dial-survey.ts';
import type { MemberStatus, RaftMember } from './raft-member.ts';
import { WorkerCheck, type WorkerSession } from './worker-check.ts';

export type { WorkerSession };

/** The events of a busy group do not make the checks more frequent than this. */
const CHECK_GAP_MS_MIN = 200;

/** A lost connection is replaced within this time. */
const REDIAL_MS = 3_000;

/** Two managers are connected, but `from` cannot dial `to`. Both are Raft IDs. */
export interface OneWayLink {
  readonly from: number;
  readonly to: number;
  /** By `performance.now()`. */
  readonly sinceMs: number;
}

const witnessSchema = z.object({ nodeId: z.string().max(64), target: z.int().min(1) });

export interface LeaderWatchConfig extends Pick<DialSurveyConfig, 'probe' | 'call'> {
  readonly raft: RaftMember;
  readonly log: Logger;
  /** The member's node has the role of manager: it is not being demoted. */
  mayLead(id: number): boolean;
  /** The member runs an older release. Its probes succeed, but no leader accepts its Raft connection. */
  isShutOut(id: number): boolean;
  workerSessions(): readonly WorkerSession[];
  /** Asks a worker that has a session with this manager to dial the member `target`. `undefined` without a response. */
  askWorker(nodeId: string, target: number): Promise<boolean | undefined>;
}

/**
 * Moves the leadership away from a manager that others cannot dial.
 *
 * Raft uses a connection in either direction, so a manager that can only dial out wins elections. But followers forward
 * changes by dialling the leader, and so refuse them all. Such a leader transfers its leadership, which first brings the
 * successor's log up to date. Elections are unchanged, and a healthy group sends nothing for this.
 */
export class LeaderWatch {
  /** For the other managers to call. */
  readonly methods: Readonly<Record<string, (params: unknown) => Promise<unknown>>>;
  readonly #config: LeaderWatchConfig;
  readonly #survey: DialSurvey;
  readonly #workers: WorkerCheck;
  readonly #holdDown = new HoldDown();
  #checkedMs = Number.NEGATIVE_INFINITY;
  #oneWay: readonly OneWayLink[] = [];
  #term = 0;
  /** The end of the log at the previous check. A follower that has it can catch up within a transfer's time limit. */
  #lastIndex = 0;

  constructor(config: LeaderWatchConfig) {
    this.#config = config;
    const { raft, probe, call } = config;
    const self = raft.current.id;
    const peers = () => this.#voters().filter((id) => id !== self);
    this.#survey = new DialSurvey({ self, peers, leader: () => raft.current.leader, probe, call });
    this.#workers = new WorkerCheck(async ({ nodeId, manager }) => {
      const result = await call(manager, 'raft.witness', { nodeId, target: self });
      return typeof result === 'boolean' ? result : undefined;
    });
    this.methods = {
      ...this.#survey.methods,
      'raft.witness': async (params) => {
        const request = witnessSchema.safeParse(params).data;
        return request && (await config.askWorker(request.nodeId, request.target));
      },
    };
  }

  /** A leader knows these for all its followers, and a follower only for the leader. */
  get oneWayLinks(): readonly OneWayLink[] {
    return this.#oneWay.filter(({ sinceMs }) => performance.now() - sinceMs > REDIAL_MS);
  }

  /** This manager follows a leader, but cannot forward changes to it. */
  get cannotDialLeader(): boolean {
    const { id, leader } = this.#config.raft.current;
    return this.oneWayLinks.some(({ from, to }) => from === id && to === leader);
  }

  /** Returns the result of the last checks, and requests another: a follower makes none while nothing changes. */
  checkWorkers(): boolean {
    this.#workers.request();
    return this.#workers.isUnreached;
  }

  /** Call this about twice a second. */
  check(): void {
    const nowMs = performance.now();
    if (nowMs - this.#checkedMs < CHECK_GAP_MS_MIN) return;
    if (this.#config.raft.current.members.length < 2) {
      this.#oneWay = [];
      this.#workers.reset();
      return;
    }
    this.#checkedMs = nowMs;
    const status = this.#config.raft.status();
    if (status.term !== this.#term) {
      this.#term = status.term;
      this.#workers.reset();
      this.#holdDown.step(false, nowMs);
    }
    this.#noteOneWay(status, nowMs);
    if (status.role === 'leader') this.#workers.request();
    this.#workers.step(status.id, this.#config.workerSessions(), nowMs);
    if (status.role === 'leader') this.#checkAsLeader(status, nowMs);
    else this.#checkAsFollower(status, nowMs);
    this.#lastIndex = status.lastIndex;
  }

  #noteOneWay({ id: self, leader, peers }: MemberStatus, nowMs: number): void {
    this.#oneWay = peers.flatMap(({ id, inbound, outbound }) => {
      if (inbound === outbound || (leader !== self && leader !== id)) return [];
      const [from, to] = inbound ? [self, id] : [id, self];
      const known = this.#oneWay.find((one) => one.from === from && one.to === to);
      return known ?? { from, to, sinceMs: nowMs };
    });
  }

  #checkAsLeader({ id: self, peers, followers }: MemberStatus, nowMs: number): void {
    const { raft, log, mayLead, isShutOut } = this.#config;
    const voters = this.#voters();
    const sessions = this.#config.workerSessions();
    const { isUnreached } = this.#workers;
    const dialsSelf = (from: number) => peers.some(({ id, inbound }) => id === from && inbound);
    const notDialledBy = voters.filter((id) => id !== self && !dialsSelf(id) && !isShutOut(id));
    const hasDoubt = notDialledBy.length > 0 || isUnreached;
    this.#survey.step(hasDoubt, nowMs);
    const graph: DialGraph = {
      voters,
      dials: (from, to) => {
        if (to === self) return dialsSelf(from);
        return isShutOut(from) || isShutOut(to) ? false : this.#survey.dials(from, to);
      },
    };
    const candidates = (hasDoubt ? followers : [])
      .filter(({ id, active }) => active && voters.includes(id) && mayLead(id))
      .map(({ id }) => ({ id, workers: sessions.filter(({ manager }) => manager === id).length }));
    const successor = chooseSuccessor(graph, self, candidates, isUnreached);
    const isBehind = followers.some(
      ({ id, matchIndex }) => id === successor && matchIndex < this.#lastIndex,
    );
    if (isBehind || !this.#holdDown.step(successor !== undefined, nowMs)) return;
    log.warn(
      { successor, notDialledBy, isUnreachedByWorkers: isUnreached },
      'leader cannot be dialled: transferring leadership',
    );
    raft
      .transferLeadership(successor)
      .catch((error) => log.warn({ err: error }, 'leadership transfer failed'));
  }

  /** The leader may be unable to ask a follower that cannot dial it, so that follower starts a survey itself. */
  #checkAsFollower({ leader, peers }: MemberStatus, nowMs: number): void {
    this.#survey.step(!peers.some(({ id, outbound }) => id === leader && outbound), nowMs);
    this.#holdDown.step(false, nowMs);
  }

  #voters(): number[] {
    return this.#config.raft.current.members.flatMap(({ id, voter }) => (voter ? id : []));
  }
}
