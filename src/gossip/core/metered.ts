import type { DialTarget } from './record-dialer.ts';

export interface MeteredLinks {
  /** Members behind a metered link; may include this one. */
  readonly metered: ReadonlySet<string>;
  /** Members whose address is in a subnet of this host. Sites behind NAT often have the same subnet. */
  readonly nearby: ReadonlySet<string>;
}

/**
 * The members that `self` reaches across a metered link, and `self` if it is behind one.
 *
 * @param isUnmetered The data path avoids the metered uplink of either end.
 */
export function meteredMembers(
  self: string,
  members: readonly Pick<DialTarget, 'id' | 'isIndirect'>[],
  { metered, nearby }: MeteredLinks,
  isUnmetered: (id: string) => boolean = () => false,
): ReadonlySet<string> {
  if (!metered.has(self))
    return new Set(
      metered
        .values()
        .filter((id) => !isUnmetered(id))
        .toArray(),
    );
  const elsewhere = members.filter(
    ({ id, isIndirect }) =>
      !isUnmetered(id) && (isIndirect === true || !metered.has(id) || !nearby.has(id)),
  );
  return new Set([self, ...elsewhere.map(({ id }) => id)]);
}
