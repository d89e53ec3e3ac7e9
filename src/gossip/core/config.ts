import { assert } from '../../base/assert.ts';

/** Intervals, timeouts and limits of SWIM in one data center: round trips below 10 ms, little loss. Other profiles derive from it. */
const LAN = {
  /** Interval of probes. A shorter one detects failures sooner and sends more packets. */
  probeIntervalMs: 1_000,
  /** Time without an ack before indirect probes start. Above the 99th percentile of round trips. */
  probeTimeoutMs: 500,
  /** Relays of an indirect probe. More cause fewer false suspicions on lossy networks. */
  indirectProbesCount: 3,
  /** A relay sends `nack` after this share of `probeTimeoutMs` (Lifeguard: 80 %). */
  nackAtShare: 0.8,
  /** A member rests after this many probe intervals without a change of members or a missing ack. */
  restAfterIntervals: 20,
  /** Probe intervals between probes at rest, when the watch on the ring notices failures. */
  restProbeIntervals: 15,

  /**
   * Each member also checks its successor on a ring of hashed ids at this interval. An exited process
   * is therefore detected within one interval, independent of the random probe order.
   */
  watchIntervalMs: 1_000,
  /** Time without an ack before an exit check tries the member's TCP port. */
  exitCheckMs: 200,
  /** Time to refute a confirmed exit before the member is declared dead. */
  exitGraceMs: 300,
  /** Reporters that confirm an exit. More than one, as one member may have received a forged reset. */
  exitReportersCount: 2,
  /** Approximate number of members that check an exit report received through gossip. */
  exitCheckersCount: 4,
  /** Interval of the rounds of a silence test, and of the last pings to a host that such a test has found silent. */
  silenceIntervalMs: 100,

  /** A confirmed suspicion lasts `suspicionMult` * max(1, log10 members) * `probeIntervalMs`. */
  suspicionMult: 4,
  /** Factor for a suspicion without confirmations. */
  suspicionMaxMult: 6,
  /**
   * A `dead` update based on missing acks only counts as a suspicion for this long. The reporter may
   * have been partitioned, and then considers all other members dead.
   */
  disputeMs: 1_000,

  /** Highest local health score; timeouts are multiplied by 1 + score. */
  awarenessMax: 8,
  /** A timer that fires later than this means that this process was paused. */
  lateMs: 100,

  gossipIntervalMs: 200,
  /** Members gossiped to per interval. */
  gossipFanout: 3,
  /** Each update is sent `retransmitMult` * ceil(log10(members + 1)) times. */
  retransmitMult: 4,
  /** Dead members still receive gossip for this long, so that they can refute. */
  gossipToTheDeadMs: 30_000,

  /** Interval of pings to members that died less than `reconnectFastForMs` ago. It is longer where many share the work. */
  reconnectFastIntervalMs: 1_000,
  /** Interval of pings to other dead members. */
  reconnectSlowIntervalMs: 10_000,
  reconnectFastForMs: 300_000,
  /** Dead members pinged per interval. */
  reconnectFanout: 3,
  /** Dead and left members are forgotten after this time. */
  forgetAfterMs: 86_400_000,

  /** Interval of state syncs with a random member. */
  syncIntervalMs: 30_000,
  /** First interval of repetitions until both member tables are equal. */
  syncRetryMs: 250,
  syncRoundsMax: 7,
  /** Concurrent state syncs started by this member. */
  syncsMax: 16,
  /** Packets of updates in reply to one digest. */
  syncPacketsMax: 16,
  /** Packets of updates in reply to all digests. */
  syncPacketsPerSecondMax: 500,
  /** Interval of join attempts until a member answers. */
  joinRetryMs: 1_000,

  /** Largest encrypted datagram: with UDP and IPv6 headers, it fits the minimum MTU of IPv6. */
  packetBytesMax: 1_232,
  membersMax: 10_000,
  /** Concurrent indirect probes relayed for other members. */
  relaysMax: 256,
  /** Concurrent exit checks. */
  checksMax: 64,
  /** Seeds beyond this number are ignored. */
  seedsMax: 64,
};

/** Intervals, timeouts and limits of SWIM. The profiles `wan` and `local` are derived from `lan`. */
export type SwimConfig = Readonly<typeof LAN>;

export const PROFILES = {
  lan: validated({}),
  /** Distant sites: round trips of hundreds of milliseconds, bursts of loss. */
  wan: validated({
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
  }),
  /** All members on one machine: no loss, round trips below 1 ms. */
  local: validated({
    probeTimeoutMs: 200,
    exitCheckMs: 100,
    suspicionMult: 3,
    disputeMs: 500,
    gossipIntervalMs: 100,
    retransmitMult: 2,
    syncIntervalMs: 15_000,
  }),
};

export type SwimProfile = keyof typeof PROFILES;

function validated(differences: Partial<SwimConfig>): SwimConfig {
  const config = { ...LAN, ...differences };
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
