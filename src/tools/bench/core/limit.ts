import type { PairConditions } from '../wire/conditions.js';
import type { CpuUse, TcpCounters } from '../wire/protocol.js';

type Values = Readonly<Record<string, number | undefined>>;

export interface LimitEvidence {
  readonly values: Values;
  readonly baseline?: { readonly values: Values } | undefined;
  readonly tcp?: TcpCounters | undefined;
  readonly cpu?: Partial<Record<'sender' | 'receiver', CpuUse | undefined>> | undefined;
  readonly conditions?: PairConditions | undefined;
}

/** Headers take up to a tenth of a nominal rate, and a short trial can exceed it by a token bucket's burst. */
const isNear = (rate: number, limit: number | undefined) =>
  limit !== undefined && rate >= 0.8 * limit && rate <= 1.2 * limit;

const SATURATED_PERCENT = 90;

/**
 * Names what most likely limited `tcp1` on the overlay, or nothing if the evidence is inconclusive.
 *
 * A known limit that matches the rate is the strongest evidence. Busy CPUs are weak evidence, since other programs
 * may be using them, so they count only if the underlay does not explain the rate.
 *
 * @param bandwidth From `--bandwidth`; 0 if unlimited.
 */
export function likelyLimit(
  { values, baseline, tcp, cpu, conditions }: LimitEvidence,
  bandwidth: number,
) {
  const { tcp1, tcp4, loss = 0, retrans = 0, p50 = 0 } = values;
  if (!tcp1 || !tcp4) return undefined;
  const { sender, receiver, faults = [], relayBitsPerSecond } = conditions ?? {};
  const isCapped = (rate = 0): boolean => bandwidth > 0 && rate >= 0.95 * bandwidth;
  if (isCapped(tcp1)) return 'bandwidth';

  const isPerStream = tcp4 > 1.3 * tcp1;
  const isRelayed = ['relay', 'tcp'].includes(sender?.path?.transport ?? '');
  const underlay = baseline?.values['tcp1'];
  if (isPerStream) {
    if (loss >= 1 && retrans >= 0.5) return 'loss';
    // On a short path, a full receive window indicates a slow reader and not a small buffer.
    if (tcp && p50 >= 2 && tcp.bufferLimitedUs > tcp.busyUs / 2) return 'tcp-buffers';
  } else {
    // A fault limits the underlay too.
    const rates = underlay !== undefined && isNear(tcp1, underlay) ? [tcp1, underlay] : [tcp1];
    if (faults.some(({ bitsPerSecond }) => rates.some((rate) => isNear(rate, bitsPerSecond))))
      return 'fault';
    if (isNear(tcp1, relayBitsPerSecond)) return 'relay-limit';
    if (isNear(tcp1, sender?.host?.link?.bitsPerSecond)) return 'sender-link';
    if (isNear(tcp1, receiver?.host?.link?.bitsPerSecond)) return 'receiver-link';
    // An underlay that reached the cap has not shown its own limit.
    if (isNear(tcp1, underlay)) return isCapped(underlay) ? 'bandwidth' : 'underlay';
  }
  if (isRelayed && underlay !== undefined && tcp1 < underlay / 2) return 'detour';
  const [isSenderBusy, isReceiverBusy] = [cpu?.sender, cpu?.receiver].map(
    (use) => use !== undefined && use.busiestCorePercent >= SATURATED_PERCENT,
  );
  if (isSenderBusy) return isReceiverBusy ? 'cpu' : 'sender-cpu';
  return isReceiverBusy ? 'receiver-cpu' : undefined;
}

export type LikelyLimit = NonNullable<ReturnType<typeof likelyLimit>>;
