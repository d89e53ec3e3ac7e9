/** Decides what limited one TCP stream on the overlay. */
import type { FlowEvidence, PairConditions, ThreadUse } from '../wire/conditions.ts';
import type { TcpCounters } from '../wire/protocol.ts';

interface PathFigures {
  readonly values: Readonly<Record<string, number | undefined>>;
  readonly evidence?: FlowEvidence | undefined;
}

export interface PairFigures extends PathFigures {
  readonly baseline?: PathFigures | undefined;
  readonly tcp?: TcpCounters | undefined;
  readonly conditions?: PairConditions | undefined;
}

/** Headers take up to a tenth of a nominal rate, and a short trial can exceed it by a token bucket's burst. */
const isNear = (rate: number, limit: number | undefined) =>
  limit !== undefined && rate >= 0.8 * limit && rate <= 1.2 * limit;

/** A smaller difference between two short trials may be noise. */
const isFaster = (rate: number | undefined, than: number) => (rate ?? 0) > 1.3 * than;

/** A thread that runs this much has no time to spare. */
const SATURATED_PERCENT = 85;
/** A share of the time that can explain a rate. */
const MAJOR_PERCENT = 50;
/** Socket buffers and the path's queue absorb pauses of this share. */
const MINOR_PERCENT = 30;
const EMPTY_PERCENT_MAX = 10;
/** Retransmitted segments: more than chance, and enough to explain a rate. */
const LOSSY_PERCENT = 0.5;
const DROPPED_PERCENT_MIN = 5;

/** The share of the time in which a thread had work, whether or not it got a CPU. */
export const demandOf = ({ runPercent, waitPercent, throttledPercent }: ThreadUse) =>
  // Older kernels count throttled time as run-queue delay too.
  runPercent + Math.max(waitPercent, throttledPercent);

/** Softirq time belongs to no flow, so it proves nothing. But a core that is full of it may be the limit. */
const hasBusyKernel = ({ sender, receiver }: FlowEvidence) =>
  Math.max(sender.softirqPercent, receiver.softirqPercent) >= MAJOR_PERCENT;

/** The sender had data, the receiver had room for it, and neither lacked CPU time. */
function waitsForNetwork({ values, evidence: flow }: PathFigures): boolean {
  if (flow === undefined || hasBusyKernel(flow)) return false;
  if (flow.emptyPercent > EMPTY_PERCENT_MAX) return false;
  // Late threads also delay acknowledgements, which slows TCP without a trace in the socket. Their run-queue delay is
  // therefore excused only if losses show that the stream has filled the path.
  const isPathFull = (values['retrans'] ?? 0) >= LOSSY_PERCENT;
  // The gaps that losses leave also fill the window of a prompt reader.
  const hasGaps = isPathFull && demandOf(flow.receiver.load) < MAJOR_PERCENT;
  if (flow.windowPercent > MINOR_PERCENT && !hasGaps) return false;
  return [flow.sender.load, flow.receiver.load].every(
    (load) =>
      load.throttledPercent < MINOR_PERCENT &&
      (isPathFull ? load.runPercent : demandOf(load)) < MAJOR_PERCENT,
  );
}

/** A limit that the user or the hardware has set, and that the rate matches. */
function findConfiguredLimit({ baseline, conditions }: PairFigures, tcp1: number) {
  const { sender, receiver, faults = [], relayBitsPerSecond } = conditions ?? {};
  const underlay = baseline?.values['tcp1'];
  // A fault limits the underlay too.
  const rates = underlay !== undefined && isNear(tcp1, underlay) ? [tcp1, underlay] : [tcp1];
  if (faults.some(({ bitsPerSecond }) => rates.some((rate) => isNear(rate, bitsPerSecond))))
    return 'fault';
  if (isNear(tcp1, relayBitsPerSecond)) return 'relay-limit';
  if (isNear(tcp1, sender?.host?.link?.bitsPerSecond)) return 'sender-link';
  if (isNear(tcp1, receiver?.host?.link?.bitsPerSecond)) return 'receiver-link';
  return undefined;
}

/**
 * On a busy host every thread waits for a CPU, also that of a slow flow, which loses nothing by it. Waiting therefore
 * counts only if the socket shows its effect: a late sender leaves it empty, and a late receiver closes the window.
 */
function findCpuLimit({ values, baseline }: PairFigures, flow: FlowEvidence, tcp1: number) {
  const isUnderlayFaster = isFaster(baseline?.values['tcp1'], tcp1);
  const hasHeadroom =
    isUnderlayFaster || [values, baseline?.values].some((one) => isFaster(one?.['tcp4'], tcp1));
  const isLimiting = ({ load, dataProcess }: FlowEvidence['sender'], stalledPercent: number) => {
    if (load.runPercent >= SATURATED_PERCENT) return true;
    // A packet thread also polls while it waits for a fast link.
    if (isUnderlayFaster && (dataProcess?.runPercent ?? 0) >= SATURATED_PERCENT) return true;
    // A stopped receiver also withholds acknowledgements, so the sender may never reach the end of the window.
    const spendsQuota = load.runPercent >= (load.quotaPercent ?? Infinity) / 2;
    if (load.throttledPercent >= MAJOR_PERCENT && (spendsQuota || stalledPercent > MINOR_PERCENT))
      return true;
    return hasHeadroom && demandOf(load) >= SATURATED_PERCENT && stalledPercent >= MAJOR_PERCENT;
  };
  const isReceiver = isLimiting(flow.receiver, flow.windowPercent);
  if (isLimiting(flow.sender, flow.emptyPercent)) return isReceiver ? 'cpu' : 'sender-cpu';
  return isReceiver ? 'receiver-cpu' : undefined;
}

/**
 * The overlay loses packets at a rate that the underlay exceeds, and the nodes did not drop them.
 *
 * The underlay's retransmissions are no reference by themselves: BBR overruns a small queue by 40 % in its first second.
 * They matter on a path that is lossy even when idle, where either rate can be lower by chance.
 */
function dropsOverlayPackets({ values, baseline, tcp }: PairFigures, flow: FlowEvidence): boolean {
  const underlay = baseline?.values ?? {};
  const isSlower = ['tcp1', 'tcp4'].every((name) => isFaster(underlay[name], values[name] ?? 0));
  const chancePercent = (underlay['loss'] ?? 0) >= 1 ? 3 * (underlay['retrans'] ?? 0) : 0;
  if (!isSlower || (values['retrans'] ?? 0) < Math.max(DROPPED_PERCENT_MIN, chancePercent))
    return false;
  // One drop can be a GSO batch of 45 segments.
  const hasOwnDrops =
    45 * (flow.sender.drops + flow.receiver.drops) > (tcp?.retransmitted ?? 0) / 2;
  // The overflow of a TAP's queue is not among those drops, but it needs a packet thread that falls behind.
  const isBehind = [flow.sender, flow.receiver].some(
    ({ dataProcess }) => dataProcess !== undefined && demandOf(dataProcess) >= SATURATED_PERCENT,
  );
  return !hasOwnDrops && !isBehind && !hasBusyKernel(flow);
}

/**
 * Names what limited `tcp1` on the overlay, or nothing if the evidence is inconclusive. Apart from a configured limit,
 * each diagnosis needs both nodes' evidence about the flow itself. How busy the hosts were otherwise is no evidence.
 *
 * @param bandwidth From `--bandwidth`; 0 if unlimited.
 */
export function likelyLimit(pair: PairFigures, bandwidth: number) {
  const { values, baseline, tcp, evidence: flow, conditions } = pair;
  const { tcp1, tcp4, loss = 0, retrans = 0, p50 = 0 } = values;
  if (!tcp1 || !tcp4) return undefined;
  const underlay = baseline?.values['tcp1'];
  const isCapped = (rate = 0): boolean => bandwidth > 0 && rate >= 0.95 * bandwidth;
  if (isCapped(tcp1)) return 'bandwidth';
  const isPerStream = isFaster(tcp4, tcp1);
  if (!isPerStream) {
    const configured = findConfiguredLimit(pair, tcp1);
    if (configured !== undefined) return configured;
    // An underlay that reached the cap has not shown its own limit.
    if (isNear(tcp1, underlay) && isCapped(underlay)) return 'bandwidth';
  }
  if (flow === undefined) return undefined;

  const cpu = findCpuLimit(pair, flow, tcp1);
  if (cpu !== undefined) return cpu;
  const isRelayed = ['relay', 'tcp'].includes(conditions?.sender.path?.transport ?? '');
  if (!isRelayed && dropsOverlayPackets(pair, flow)) return 'overlay-drops';
  if (isPerStream) {
    if (loss >= 1 && retrans >= LOSSY_PERCENT) return 'loss';
    // A short path or a late reader fills the receive window whatever its size.
    const isReaderPrompt = p50 >= 2 && demandOf(flow.receiver.load) < MAJOR_PERCENT;
    if (tcp && isReaderPrompt && tcp.bufferLimitedUs > tcp.busyUs / 2) return 'tcp-buffers';
  }
  if (!waitsForNetwork(pair)) return undefined;
  if (isRelayed && underlay !== undefined && tcp1 < underlay / 2) return 'detour';
  if (isPerStream) return undefined;
  if (underlay === undefined) {
    const threads = [flow.sender.dataProcess, flow.receiver.dataProcess];
    return threads.every((one) => one && demandOf(one) < MAJOR_PERCENT) ? 'network' : undefined;
  }
  // Loss slows a single stream by chance, so four streams show the underlay's capacity better.
  const isMatched = isNear(tcp1, underlay) || isNear(tcp1, baseline?.values['tcp4']);
  return isMatched && baseline && waitsForNetwork(baseline) ? 'underlay' : undefined;
}

export type LikelyLimit = NonNullable<ReturnType<typeof likelyLimit>>;
