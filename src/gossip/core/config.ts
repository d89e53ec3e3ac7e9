import { assert } from '../../base/assert.js';

/** Intervals, timeouts and limits of SWIM. The profiles `wan` and `local` are derived from `lan`. */
export interface SwimConfig {
  /** Interval of probes. A shorter one detects failures sooner and sends more packets. */
  readonly probeIntervalMs: number;
  /** Time without an ack before indirect probes start. Above the 99th percentile of round trips. */
  readonly probeTimeoutMs: number;
  /** Relays of an indirect probe. More cause fewer false suspicions on lossy networks. */
  readonly indirectProbesCount: number;
  /** A relay sends `nack` after this share of `probeTimeoutMs` (Lifeguard: 80 %). */
  readonly nackAtShare: number;
  /** A member rests after this many probe intervals without a change of members or a missing ack. */
  readonly restAfterIntervals: number;
  /** Probe intervals between probes at rest, when the watch on the ring notices failures. */
  readonly restProbeIntervals: number;

  /**
   * Each member also checks its successor on a ring of hashed ids at this interval. An exited process
   * is therefore detected within one interval, independent of the random probe order.
   */
  readonly watchIntervalMs: number;
  /** Time without an ack before an exit check tries the member's TCP port. */
  readonly exitCheckMs: number;
  /** Time to refute a confirmed exit before the member is declared dead. */
  readonly exitGraceMs: number;
  /** Reporters that confirm an exit. More than one, as one member may have received a forged reset. */
  readonly exitReportersCount: number;
  /** Approximate number of members that check an exit report received through gossip. */
  readonly exitCheckersCount: number;
  /** Interval of the rounds of a silence test, and of the last pings to a host that such a test has found silent. */
  readonly silenceIntervalMs: number;

  /** A confirmed suspicion lasts `suspicionMult` * max(1, log10 members) * `probeIntervalMs`. */
  readonly suspicionMult: number;
  /** Factor for a suspicion without confirmations. */
  readonly suspicionMaxMult: number;
  /**
   * A `dead` update based on missing acks only counts as a suspicion for this long. The reporter may
   * have been partitioned, and then considers all other members dead.
   */
  readonly disputeMs: number;

  /** Highest local health score; timeouts are multiplied by 1 + score. */
  readonly awarenessMax: number;
  /** A timer that fires later than this means that this process was paused. */
  readonly lateMs: number;

  readonly gossipIntervalMs: number;
  /** Members gossiped to per interval. */
  readonly gossipFanout: number;
  /** Each update is sent `retransmitMult` * ceil(log10(members + 1)) times. */
  readonly retransmitMult: number;
  /** Dead members still receive gossip for this long, so that they can refute. */
  readonly gossipToTheDeadMs: number;

  /** Interval of pings to members that died less than `reconnectFastForMs` ago. It is longer where many share the work. */
  readonly reconnectFastIntervalMs: number;
  /** Interval of pings to other dead members. */
  readonly reconnectSlowIntervalMs: number;
  readonly reconnectFastForMs: number;
  /** Dead members pinged per interval. */
  readonly reconnectFanout: number;
  /** Dead and left members are forgotten after this time. */
  readonly forgetAfterMs: number;

  /** Interval of state syncs with a random member. */
  readonly syncIntervalMs: number;
  /** First interval of repetitions until both member tables are equal. */
  readonly syncRetryMs: number;
  readonly syncRoundsMax: number;
  /** Concurrent state syncs started by this member. */
  readonly syncsMax: number;
  /** Packets of updates in reply to one digest. */
  readonly syncPacketsMax: number;
  /** Packets of updates in reply to all digests. */
  readonly syncPacketsPerSecondMax: number;
  /** Interval of join attempts until a member answers. */
  readonly joinRetryMs: number;

  /** Largest encrypted datagram: with UDP and IPv6 headers, it fits the minimum MTU of IPv6. */
  readonly packetBytesMax: number;
  readonly membersMax: number;
  /** Concurrent indirect probes relayed for other members. */
  readonly relaysMax: number;
  /** Concurrent exit checks. */
  readonly checksMax: number;
  /** Seeds beyond this number are ignored. */
  readonly seedsMax: number;
}

/** One data center: round trips below 10 ms, little loss. */
export function lanConfig(): SwimConfig {
  return validated({
    probeIntervalMs: 1_000,
    probeTimeoutMs: 500,
    indirectProbesCount: 3,
    nackAtShare: 0.8,
    restAfterIntervals: 20,
    restProbeIntervals: 15,
    watchIntervalMs: 1_000,
    exitCheckMs: 200,
    exitGraceMs: 300,
    exitReportersCount: 2,
    exitCheckersCount: 4,
    silenceIntervalMs: 100,
    suspicionMult: 4,
    suspicionMaxMult: 6,
    disputeMs: 1_000,
    awarenessMax: 8,
    lateMs: 100,
    gossipIntervalMs: 200,
    gossipFanout: 3,
    retransmitMult: 4,
    gossipToTheDeadMs: 30_000,
    reconnectFastIntervalMs: 1_000,
    reconnectSlowIntervalMs: 10_000,
    reconnectFastForMs: 300_000,
    reconnectFanout: 3,
    forgetAfterMs: 86_400_000,
    syncIntervalMs: 30_000,
    syncRetryMs: 250,
    syncRoundsMax: 7,
    syncsMax: 16,
    syncPacketsMax: 16,
    syncPacketsPerSecondMax: 500,
    joinRetryMs: 1_000,
    packetBytesMax: 1_232,
    membersMax: 10_000,
    relaysMax: 256,
    checksMax: 64,
    seedsMax: 64,
  });
}

/** Distant sites: round trips of hundreds of milliseconds, bursts of loss. */
export function wanConfig(): SwimConfig {
  return validated({
    ...lanConfig(),
    probeIntervalMs: 5_000,
    probeTimeoutMs: 3_000,
    watchIntervalMs: 5_000,
    exitCheckMs: 1_000,
    exitGraceMs: 1_500,
    silenceIntervalMs: 600,
    suspicionMult: 6,
    disputeMs: 3_000,
    gossipIntervalMs: 500,
    gossipFanout: 4,
    gossipToTheDeadMs: 60_000,
    syncIntervalMs: 60_000,
    syncRetryMs: 1_000,
  });
}

/** All members on one machine: no loss, round trips below 1 ms. */
export function localConfig(): SwimConfig {
  return validated({
    ...lanConfig(),
    probeTimeoutMs: 200,
    exitCheckMs: 100,
    suspicionMult: 3,
    disputeMs: 500,
    gossipIntervalMs: 100,
    retransmitMult: 2,
    syncIntervalMs: 15_000,
  });
}

export type SwimProfile = 'lan' | 'wan' | 'local';

export const PROFILES: Readonly<Record<SwimProfile, () => SwimConfig>> = {
  lan: lanConfig,
  wan: wanConfig,
  local: localConfig,
};

function validated(config: SwimConfig): SwimConfig {
  assert(config.probeTimeoutMs < config.probeIntervalMs, 'probeTimeoutMs is below probeIntervalMs');
  assert(config.exitCheckMs < config.watchIntervalMs, 'exitCheckMs is below watchIntervalMs');
  assert(config.nackAtShare > 0 && config.nackAtShare < 1, 'a nack is sent before the timeout');
  assert(
    config.suspicionMult >= 2,
    'suspicionMult is at least 2: it minus 2 confirmations are expected',
  );
  assert(config.suspicionMaxMult >= 1, 'confirmations only shorten a suspicion');
  assert(config.packetBytesMax <= 1_232, 'a datagram fits an MTU of 1280 bytes');
  return config;
}
