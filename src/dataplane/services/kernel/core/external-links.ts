/** Decides which links of the host get the program `from_outside`. */

interface HostLink {
  readonly index: number;
  readonly name: string;
  readonly kind: string;
  readonly framing: string;
  readonly master: number | undefined;
}

/** A veth leads to a guest, unless the host is itself a container. */
const isUplink = ({ kind, name }: HostLink) =>
  kind !== 'tun' && (kind !== 'veth' || /^(eth|host)\d/.test(name));

/**
 * A bridge's uplinks get the program too, because br_netfilter runs the prerouting hook before the bridge's tc hook. The
 * links of guests are left to the programs that manage them.
 *
 * @param addressed The links that have addresses.
 * @param all The links among which the ports of bridges are.
 * @returns By index, the link whose MAC and MTU apply.
 */
export function chooseExternalLinks<Link extends HostLink>(
  addressed: readonly Link[],
  all: readonly Link[],
): Map<number, Link> {
  const chosen = new Map(
    addressed.filter(({ framing }) => framing === 'ethernet').map((link) => [link.index, link]),
  );
  for (const port of all) {
    const bridge = chosen.get(port.master ?? 0);
    if (bridge?.kind === 'bridge' && isUplink(port)) chosen.set(port.index, bridge);
  }
  return chosen;
}
