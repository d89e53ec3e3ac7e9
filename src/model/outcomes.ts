/** Counts what clients have got in the last minute (ADR 63). Only flows move the counts, so an idle node runs no timer. */
import { dropOldest } from '../base/collections.ts';

export const SLICE_MS = 2000;
export const OUTCOME_WINDOW_MS = 60_000;
/** Failures must last this long to count as an outage. */
export const OUTAGE_MS_MIN = 20_000;
/** Once clients are served again, an outage is still reported for up to this long after its last failure. */
export const OUTAGE_HOLD_MS = 6000;
/** The first answer of a slow port comes when many flows wait, so a port is known to answer only a while later. */
const FIRST_ANSWER_MS = 10_000;
/** What has worked is expected to work for this long. After that its end counts as intended. */
export const EXPECTED_MS = 3_600_000;
const SUBJECTS_MAX = 1024;
const PORTS_MAX = 16;

/**
 * A flow has one outcome of its opening, and may have one of its first exchange.
 *
 * - Opening: `connected`; `unreachable` if no task accepts it; `no_task`; `denied` or `limited` by a label; `blocked`
 *   by the host's firewall.
 * - Exchange: `answered`; `silent` while the answer is overdue; `closed` or `reset` without a byte; `error` for a 5xx;
 *   `rejected` for a 4xx on a page that used to work; `looping` for a redirect that never ends.
 *
 * `admitted` comes in addition, for a client that has passed the present `shoal.allow-from`.
 */
export type FlowOutcome = 'connected' | 'answered' | 'admitted' | FailedOutcome;
export const FAILED_OPENINGS = ['unreachable', 'no_task', 'denied', 'limited', 'blocked'] as const;
export const FAILED_EXCHANGES = [
  'silent',
  'closed',
  'reset',
  'error',
  'rejected',
  'looping',
] as const;
export type FailedOutcome = (typeof FAILED_OPENINGS | typeof FAILED_EXCHANGES)[number];
/** The name of a service has addresses, has none, or is not on the client's networks. */
export type LookupResult = 'connected' | 'no_task' | 'unknown';

export interface OutcomeSlice {
  /** The slice's last outcome is this old. */
  readonly ageMs: number;
  /** The time since the slice began; by default `ageMs`. */
  readonly startAgeMs?: number | undefined;
  readonly counts: Readonly<Partial<Record<FlowOutcome, number>>>;
}

/** Clients reach a service by `vip`, published `port` or host `name`. Tasks need the `lookup` of services, a `resolver` and the `outside`. */
export type FlowKind = 'vip' | 'port' | 'name' | 'lookup' | 'resolver' | 'outside';

export interface PortOutcomes {
  readonly way: FlowKind;
  /** The id of the service, or the addresses of the upstream name servers. A lookup has `CLIENT_SERVICE_ID NAME`. */
  readonly subject: string;
  /** The IP protocol and the port as `packPort` joins them, or 0 if the way has no ports. */
  readonly port: number;
  /** These outcomes have occurred, also before the window. */
  readonly seen: string[];
  readonly slices: OutcomeSlice[];
}

const [TCP, UDP] = [6 << 16, 17 << 16];

export const packPort = (protocol: string, port: number) => (protocol === 'tcp' ? TCP : UDP) | port;
export const unpackPort = (packed: number) => ({
  protocol: packed < UDP ? 'tcp' : 'udp',
  port: packed & 0xffff,
});

const OUTCOMES = ['connected', 'answered', 'admitted', ...FAILED_OPENINGS, ...FAILED_EXCHANGES];
const noCounts = () =>
  Object.fromEntries(OUTCOMES.map((outcome) => [outcome, 0])) as Record<FlowOutcome, number>;

/** Counts flow outcomes, both in total and in a sliding window of time slices. */
export class OutcomeTally {
  readonly totals = noCounts();
  /** The newest slice comes first. */
  readonly #slices: { startMs: number; lastMs: number; counts: Record<FlowOutcome, number> }[] = [];

  #firstAnswerMs: number | undefined;
  #connectedMs = Number.NEGATIVE_INFINITY;
  /** The times of the first and last `silent` outcome since one was last retracted. */
  #firstSilentMs = Number.POSITIVE_INFINITY;
  #lastSilentMs = 0;
  /** The `silent` counts at the end of the last long stall, by the start time of their slice. */
  #stall: { readonly untilMs: number; readonly silent: Map<number, number> } | undefined;

  get lastMs(): number {
    return this.#slices[0]?.lastMs ?? Number.NEGATIVE_INFINITY;
  }

  add(outcome: FlowOutcome, nowMs: number): void {
    let slice = this.#slices[0];
    if (slice === undefined || nowMs - slice.startMs >= SLICE_MS) {
      slice = { startMs: nowMs - (nowMs % SLICE_MS), lastMs: nowMs, counts: noCounts() };
      if (this.#slices.unshift(slice) > OUTCOME_WINDOW_MS / SLICE_MS) this.#slices.pop();
    }
    if (nowMs > slice.lastMs) slice.lastMs = nowMs;
    if (outcome === 'answered') this.#firstAnswerMs ??= nowMs;
    else if (outcome === 'silent') {
      this.#firstSilentMs = Math.min(this.#firstSilentMs, nowMs);
      this.#lastSilentMs = nowMs;
    }
    slice.counts[outcome] += 1;
    this.totals[outcome] += 1;
  }

  /** An unknown name is `unreachable` if it has resolved within `EXPECTED_MS`, and else `denied`, as to a stranger. */
  addLookup(result: LookupResult, nowMs: number): void {
    if (result === 'connected') this.#connectedMs = nowMs;
    const missing = nowMs - this.#connectedMs < EXPECTED_MS ? 'unreachable' : 'denied';
    this.add(result === 'unknown' ? missing : result, nowMs);
  }

  /** Takes back the latest such outcome. So a flow can count as failed until its answer comes, and needs no timer. */
  retract(outcome: FlowOutcome): void {
    if (outcome === 'silent') this.#endStall();
    for (const { counts } of this.#slices) {
      if (counts[outcome] === 0) continue;
      counts[outcome] -= 1;
      this.totals[outcome] -= 1;
      return;
    }
  }

  replace(provisional: FlowOutcome, outcome: FlowOutcome, nowMs: number): void {
    this.retract(provisional);
    this.add(outcome, nowMs);
  }

  /** UDP has no handshake, so a new flow is connected, and waits for its answer at once. */
  addDatagramFlow(nowMs: number): void {
    this.add('connected', nowMs);
    this.add('silent', nowMs);
  }

  read(nowMs: number): Pick<PortOutcomes, 'seen' | 'slices'> {
    const occurred = (counts: Record<FlowOutcome, number>) =>
      Object.entries(counts).filter(([, count]) => count > 0);
    const isNew = nowMs - (this.#firstAnswerMs ?? nowMs) < FIRST_ANSWER_MS;
    const held = this.#stall && nowMs <= this.#stall.untilMs ? this.#stall.silent : undefined;
    return {
      seen: occurred({ ...this.totals, ...(isNew && { answered: 0 }) }).map(([outcome]) => outcome),
      slices: this.#slices
        .filter(({ lastMs }) => nowMs - lastMs < OUTCOME_WINDOW_MS)
        .map(({ startMs, lastMs, counts }) => ({
          ageMs: Math.max(0, Math.round(nowMs - lastMs)),
          startAgeMs: Math.max(0, Math.round(nowMs - startMs)),
          counts: Object.fromEntries(
            occurred({ ...counts, silent: Math.max(counts.silent, held?.get(startMs) ?? 0) }),
          ),
        })),
    };
  }

  /**
   * A server that resumes after a stall responds to its whole backlog at once, which retracts every failure of the outage.
   * Keep a copy of those counts for `OUTAGE_HOLD_MS`, so that the outage clears no sooner than any other.
   */
  #endStall(): void {
    if (this.#lastSilentMs - this.#firstSilentMs >= OUTAGE_MS_MIN)
      this.#stall = {
        untilMs: this.#lastSilentMs + OUTAGE_HOLD_MS,
        silent: new Map(this.#slices.map(({ startMs, counts }) => [startMs, counts.silent])),
      };
    this.#firstSilentMs = Number.POSITIVE_INFINITY;
  }
}

/** The subject of the way `outside` for the tasks that stay on the host's route while others use a backup uplink. */
export const WITHOUT_FAILOVER = 'without failover';

/** Keeps a tally for each port of each subject. Tallies outlive tasks and listeners, because they remember which ports answer. */
export class OutcomeTable {
  readonly #way: FlowKind;
  readonly #subjects = new Map<string, Map<number, OutcomeTally>>();

  constructor(way: FlowKind) {
    this.#way = way;
  }

  tally(subject: string, port = 0): OutcomeTally {
    return this.#subjects.get(subject)?.get(port) ?? this.#create(subject, port);
  }

  read(nowMs: number): PortOutcomes[] {
    return [...this.#subjects].flatMap(([subject, ports]) =>
      Array.from(ports, ([port, tally]) => ({
        way: this.#way,
        subject,
        port,
        ...tally.read(nowMs),
      })),
    );
  }

  #create(subject: string, port: number): OutcomeTally {
    const ports = this.#subjects.getOrInsertComputed(
      subject,
      () => new Map<number, OutcomeTally>(),
    );
    // A port scan displaces only ports that have never answered.
    if (ports.size >= PORTS_MAX)
      deleteLeast(ports, ({ totals, lastMs }) => (totals.answered > 0 ? lastMs : -1));
    const tally = new OutcomeTally();
    ports.set(port, tally);
    if (this.#subjects.size > SUBJECTS_MAX)
      deleteLeast(this.#subjects, (all) =>
        all === ports ? Infinity : Math.max(...Array.from(all.values(), ({ lastMs }) => lastMs)),
      );
    return tally;
  }
}

function deleteLeast<Key, Value>(map: Map<Key, Value>, rank: (value: Value) => number): void {
  const [key] = map.entries().reduce((a, b) => (rank(b[1]) < rank(a[1]) ? b : a));
  map.delete(key);
}

/** This many distinct destinations or outside names must fail, if none of them has worked before. */
export const DESTINATIONS_MIN = 3;
const PEERS_MAX = 256;

/** Tells an outage from the failures of a stray peer, such as a scanner or a broken domain. */
export class StrayFilter {
  readonly #peersMin: number;
  readonly #servedMs = new Map<string, number>();
  readonly #failedMs = new Map<string, number>();

  constructor(peersMin: number) {
    this.#peersMin = peersMin;
  }

  addServed(peer: string, nowMs: number): void {
    keepLatest(this.#servedMs, peer, nowMs, PEERS_MAX);
  }

  /** Returns whether the failure counts: the peer has worked before, or enough peers fail. */
  addFailure(peer: string, nowMs: number): boolean {
    keepLatest(this.#failedMs, peer, nowMs, this.#peersMin);
    const failing = this.#failedMs
      .values()
      .filter((ms) => nowMs - ms < OUTCOME_WINDOW_MS)
      .toArray();
    const hasWorked = nowMs - (this.#servedMs.get(peer) ?? -Infinity) < EXPECTED_MS;
    return hasWorked || failing.length >= this.#peersMin;
  }
}

function keepLatest(times: Map<string, number>, key: string, nowMs: number, sizeMax: number) {
  times.delete(key);
  dropOldest(times.set(key, nowMs), sizeMax);
}
