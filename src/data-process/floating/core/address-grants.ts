/** Limits what a node may claim in the election to what the managers' assignments make possible (ADR 98). */
import type { AddressEntry } from '../wire/messages.ts';
import { computePriority } from './priority.ts';

export interface AddressGrants {
  readonly drained: readonly string[];
  /**
   * The highest `servedCount` of each address. It is absent while this node reaches no manager: a peer may then know of
   * a service that this one cannot serve, and must be able to take the address.
   */
  readonly servedMax?: Readonly<Record<string, number>>;
}

export interface OwnPosition {
  readonly isHolding: boolean;
  /** This node has lost other nodes, so a standby may relieve it with a priority that is one higher. */
  readonly mayBeRelieved: boolean;
}

/**
 * Returns whether an entry asks for the address with a priority that its sender cannot have. A standby believes any
 * heartbeat, because a host that has the address cannot be made to give it up.
 */
export function exceedsGrant(
  { drained, servedMax }: AddressGrants,
  node: string,
  { kind, address, priority }: AddressEntry,
  { isHolding, mayBeRelieved }: OwnPosition,
): boolean {
  const servedCount = servedMax?.[address];
  if (servedCount === undefined) return false;
  const isDrained = drained.includes(node);
  const granted = computePriority({ link: '', isLeaving: false, isDrained, servedCount });
  if (kind === 'claim') return priority > granted + Number(mayBeRelieved || !isHolding);
  return kind === 'hold' && isHolding && priority > granted;
}
