import type { DialTarget } from './record-dialer.js';

export interface MeteredLinks {
  /** Members behind a metered link; may include this one. */
  readonly metered: ReadonlySet<string>;
  /** Members whose address is in a subnet of this host. Sites behind NAT often have the same subnet. */
  readonly nearby: ReadonlySet<string>;
}

/** The members that `self` reaches across a metered link, and `self` if it is behind one. */
export function meteredMembers(
  self: string,
  members: readonly Pick<DialTarget, 'id' | 'isIndirect'>[],
  { metered, nearby }: MeteredLinks,
): ReadonlySet<string> {
  if (!metered.has(self)) return metered;
  const elsewhere = members.filter(
    ({ id, isIndirect }) => isIndirect === true || !metered.has(id) || !nearby.has(id),
  );
  return new Set([self, ...elsewhere.map(({ id }) => id)]);
}
