/** Decides why the underlay of a pair could not be measured, from the trials that did succeed. */
import type { PairConditions } from '../wire/conditions.ts';

export type UnderlayFailure =
  | { readonly kind: 'no-udp' | 'no-tcp' | 'loss' | 'unknown' }
  | { readonly kind: 'mtu-black-hole'; readonly pathBytes: number; readonly linkBytes: number };

interface UnderlayFigures {
  readonly values: Readonly<Record<string, number | undefined>>;
  readonly acceptsTcp?: boolean | undefined;
}

/** The trials run in this order: pings over UDP, the path MTU over UDP and a small TCP request, then streams. */
export function classifyUnderlayFailure(
  { values, acceptsTcp }: UnderlayFigures,
  conditions: PairConditions | undefined,
): UnderlayFailure {
  const { loss, mtu: pathBytes, tcp1 } = values;
  if (loss === undefined) return { kind: 'no-udp' };
  if (tcp1 === undefined) {
    if (acceptsTcp === false) return { kind: 'no-tcp' };
    // TCP's segments fit the smaller of the two interfaces.
    const [own, peer = Infinity] = [conditions?.sender, conditions?.receiver].map(
      (end) => end?.host?.link?.mtuBytes,
    );
    const linkBytes = Math.min(own ?? 0, peer);
    if (pathBytes !== undefined && pathBytes < linkBytes)
      return { kind: 'mtu-black-hole', pathBytes, linkBytes };
  }
  return { kind: loss >= 1 ? 'loss' : 'unknown' };
}
