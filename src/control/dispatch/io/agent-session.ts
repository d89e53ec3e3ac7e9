import type { Duplex } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { formatHostPort } from '../../../base/host-port.ts';
import type { NodeId } from '../../../model/swarm-model.ts';
import type { Channel } from '../../transport/channel.ts';
import { encodeControlFrame } from '../../wire/frame.ts';
import type { ControlAddress, NodeRegistration } from '../../wire/model.ts';
import {
  type AssignmentsSince,
  type AssignmentsSource,
  changeSince,
  diffOwn,
  fullChange,
  fullOwnChange,
  PART_CHARS_MAX,
  type SharedAssignments,
  splitChange,
} from '../core/assignments.ts';
import { NO_OWN_ASSIGNMENTS, type OwnAssignments } from '../core/own-assignments.ts';
import { DIAL_RESULT_MS_MAX, QUERY_PROBE_MS } from '../core/session-timers.ts';
import {
  diffSiteViews,
  type HeldSiteRows,
  NO_SITE_VIEW,
  type SiteView,
} from '../core/site-assignments.ts';
import { withholdLabels } from '../core/withheld-labels.ts';
import type { AssignmentsChange, ManagerMessage } from '../wire/messages.ts';

/** Issuer of the certificate that authenticated the connection. */
export interface PeerFacts {
  readonly issuer: { readonly subject: string; readonly publicKey: string };
}

const GOODBYE_MS_MAX = 2_000;
const TIME_INTERVAL_MS = 300_000;
const PROBE_POLL_MS = 50;

/** Encoded shared assignments, for all agents that need them in full. */
const sharedFrames = new WeakMap<SharedAssignments, readonly Uint8Array[]>();
const untrustedFrames = new WeakMap<SharedAssignments, readonly Uint8Array[]>();

const limit = (change: AssignmentsChange, isUntrusted: boolean) =>
  isUntrusted ? withholdLabels(change) : change;

/** What one node gets in addition to the shared assignments. */
export interface NodeAssignments {
  readonly own: OwnAssignments;
  readonly sites: SiteView;
  /** It gets the shared assignments without the labels that it does not need. */
  readonly isUntrusted: boolean;
}

/** A change of the shared assignments, encoded once for all agents. */
export class SharedChange {
  readonly after: SharedAssignments;
  readonly #change: AssignmentsChange | undefined;
  readonly #frames = new Map<string, readonly Uint8Array[]>();

  constructor(after: SharedAssignments, change: AssignmentsChange | undefined) {
    this.after = after;
    this.#change = change;
  }

  get isEmpty(): boolean {
    return this.#change === undefined;
  }

  get hasServices(): boolean {
    return this.#change?.services !== undefined;
  }

  /** @param isComplete False if a change of the node's own assignments of the same version follows. */
  frames(isComplete: boolean, isUntrusted: boolean): readonly Uint8Array[] {
    const change = this.#change;
    if (change === undefined) return [];
    return this.#frames.getOrInsertComputed(`${isComplete} ${isUntrusted}`, () =>
      framesOf(limit(change, isUntrusted), false, isComplete),
    );
  }
}

/** Closes a connection with an expired certificate. The time makes a node with a slow clock renew it. */
export function refuseExpired(stream: Duplex, nowMs: number): void {
  const goodbye: ManagerMessage = { kind: 'goodbye', reason: 'closing', nowMs };
  stream.on('error', () => {});
  stream.resume().end(encodeControlFrame(goodbye));
  setTimeout(() => stream.destroy(), GOODBYE_MS_MAX).unref();
}

/** The manager's side of one agent's dispatch session, including the assignments that it last sent. */
export class AgentSession {
  readonly nodeId: NodeId;
  readonly channel: Channel;
  readonly remoteAddress: string;
  readonly peer: PeerFacts | undefined;
  readonly closing = new AbortController();
  /** 0 before the agent's `hello`. */
  number = 0;
  /** Shared assignments sent last; `undefined` before the `welcome`. */
  sentShared: SharedAssignments | undefined;
  /** The node's own assignments sent last. */
  sentOwn: OwnAssignments = NO_OWN_ASSIGNMENTS;
  sentSites: SiteView = NO_SITE_VIEW;
  /** The assignments sent last were those of an untrusted node. */
  isUntrusted = false;
  /** Unanswered requests. */
  requests = 0;
  /** Registration that is not committed yet. */
  registration: NodeRegistration | undefined;
  isRegistering = false;
  /** The store names this manager and session in the node's row. */
  isRegistered = false;
  /** The agent has restarted and lacks the contents of its secrets. */
  lacksSecrets = false;
  /** The agent was upgraded: its saved assignments lack what the previous version ignored. */
  hasNewVersion = false;
  /** Messages received since the `welcome`. */
  received = 0;
  /** The `dial_check`s that wait for their responses, by address. Several managers may ask at the same time. */
  readonly #dials = new Map<string, (isReached: boolean | undefined) => void>();
  /** Another host with this node's identity has given way to this session, although it may be the original. */
  conflict:
    | { readonly active: string; readonly refused: string; readonly isOriginal: boolean }
    | undefined;
  #timeSentMs = Number.NEGATIVE_INFINITY;

  constructor(
    nodeId: NodeId,
    channel: Channel,
    remoteAddress: string,
    peer: PeerFacts | undefined,
  ) {
    this.nodeId = nodeId;
    this.channel = channel;
    this.remoteAddress = remoteAddress;
    this.peer = peer;
  }

  send(message: ManagerMessage): void {
    this.channel.send(message);
  }

  /** Resolves to whether the agent can dial `remote`, or to `undefined` if it does not say. */
  checkDial(remote: ControlAddress): Promise<boolean | undefined> {
    this.endDial(remote, undefined);
    return new Promise((resolve) => {
      const timer = setTimeout(() => this.endDial(remote, undefined), DIAL_RESULT_MS_MAX).unref();
      this.#dials.set(formatHostPort(remote), (isReached) => {
        clearTimeout(timer);
        resolve(isReached);
      });
      this.send({ kind: 'dial_check', remote });
    });
  }

  endDial(remote: ControlAddress, isReached: boolean | undefined): void {
    const key = formatHostPort(remote);
    this.#dials.get(key)?.(isReached);
    this.#dials.delete(key);
  }

  /** The manager's time for a heartbeat, unless the agent has received it recently. */
  timeIfDue(nowMs: number): { readonly nowMs?: number } {
    if (Math.abs(nowMs - this.#timeSentMs) < TIME_INTERVAL_MS) return {};
    this.#timeSentMs = nowMs;
    return { nowMs };
  }

  /** Probes the agent: the connection to a host that lost its power stays open. */
  async responds(): Promise<boolean> {
    const before = this.received;
    this.send({ kind: 'probe' });
    for (let waitedMs = 0; waitedMs < QUERY_PROBE_MS; waitedMs += PROBE_POLL_MS) {
      await delay(PROBE_POLL_MS);
      if (this.channel.closed) return false;
      if (this.received > before) return true;
    }
    return false;
  }

  /** @param version Version of the state for `own`; `shared` may be older. */
  sendAll(version: number, shared: SharedAssignments, node: NodeAssignments): void {
    const { own, sites, isUntrusted } = node;
    this.#setSent(shared, node);
    const encode = () =>
      framesOf(limit(fullChange({ ...shared, ...NO_OWN_ASSIGNMENTS }), isUntrusted), true, false);
    this.#sendFrames(
      (isUntrusted ? untrustedFrames : sharedFrames).getOrInsertComputed(shared, encode),
    );
    const change = { ...diffSiteViews(NO_SITE_VIEW, sites, shared), ...fullOwnChange(own) };
    this.#sendFrames(framesOf({ era: shared.era, version, ...change }, false));
  }

  /** Sends the delta that `changeSince` has computed, and all rows of sites that the node needs. */
  sendSince(
    since: AssignmentsSince & { readonly siteRows: HeldSiteRows | undefined },
    version: number,
    shared: SharedAssignments,
    node: NodeAssignments,
    source: AssignmentsSource,
  ): void {
    const { own, sites, isUntrusted } = node;
    this.#setSent(shared, node);
    const change = changeSince(since, { ...shared, ...own, version }, source);
    const rest = diffSiteViews(NO_SITE_VIEW, sites, shared, since.siteRows);
    this.#sendFrames(framesOf(limit(change, isUntrusted), false, rest === undefined));
    if (rest) this.#sendFrames(framesOf({ era: shared.era, version, ...rest }, false));
  }

  /**
   * Sends a change from `before`, or everything if the agent does not have `before`.
   *
   * @param next Absent if unchanged.
   */
  sendChange(
    version: number,
    before: SharedAssignments,
    shared: SharedChange,
    next: NodeAssignments | undefined,
  ): void {
    const { after } = shared;
    const node = next ?? {
      own: this.sentOwn,
      sites: this.sentSites,
      isUntrusted: this.isUntrusted,
    };
    const { own, sites, isUntrusted } = node;
    if (
      this.sentShared !== before ||
      before.era !== after.era ||
      isUntrusted !== this.isUntrusted
    ) {
      this.sendAll(version, after, node);
      return;
    }
    const ofSites = next && diffSiteViews(this.sentSites, sites, after);
    const ofNode = next && diffOwn(this.sentOwn, own);
    const change = (ofSites || ofNode) && { ...ofSites, ...ofNode };
    this.#setSent(after, node);
    this.#sendFrames(shared.frames(change === undefined, isUntrusted));
    if (change !== undefined)
      this.#sendFrames(framesOf({ era: after.era, version, ...change }, false));
  }

  #setSent(shared: SharedAssignments, { own, sites, isUntrusted }: NodeAssignments): void {
    this.isUntrusted = isUntrusted;
    this.sentShared = shared;
    this.sentOwn = own;
    this.sentSites = sites;
  }

  #sendFrames(frames: readonly Uint8Array[]): void {
    for (const frame of frames) this.channel.sendFrame(frame);
  }
}

/**
 * Encodes a change as messages within the size limit.
 *
 * @param reset Replaces all assignments sent before.
 * @param isComplete False if more messages of the same version follow.
 */
export function framesOf(
  change: AssignmentsChange,
  reset: boolean,
  isComplete = true,
): Uint8Array[] {
  const encode = (parts: readonly AssignmentsChange[]) =>
    parts.map((part, index) => {
      const message: ManagerMessage = {
        kind: 'assignments',
        reset: reset && index === 0,
        done: isComplete && index === parts.length - 1,
        change: part,
      };
      return encodeControlFrame(message);
    });
  const whole = encode([change]);
  return whole.every(({ length }) => length <= PART_CHARS_MAX)
    ? whole
    : encode(splitChange(change));
}
