/** Masquerading keeps lower source ports below this one, and the others at or above it. */
const FIRST_UNPRIVILEGED_PORT = 1024;
const LAST_PORT = 65_535;
/** Each range is a rule, which the first packet of a flow passes. */
const RANGES_MAX = 32;
/** A narrower range would run out of ports for flows to one peer. */
const RANGE_PORTS_MIN = 16;

type Range = readonly [first: number, last: number];

/** A source port in `from` is mapped into `to`. It stays the same if it is in `to` and free. */
export interface PortRule {
  readonly from: Range;
  readonly to: Range;
}

const width = ([first, last]: Range) => last - first + 1;

/**
 * Returns rules by which masquerading never gives a task one of the reserved source ports. Connection tracking would
 * take a peer's packets to that port for replies, and pass them to the task. The first rule that matches applies.
 * `sourcePortTable` overrides these rules for the only task behind a UDP port.
 */
export function portRules(reserved: readonly number[]): PortRule[] {
  if (reserved.length === 0) return [];
  const free: Range[] = [];
  let first = 1;
  for (const port of [...reserved.toSorted((a, b) => a - b), LAST_PORT + 1]) {
    if (first < FIRST_UNPRIVILEGED_PORT && port > FIRST_UNPRIVILEGED_PORT) {
      free.push([first, FIRST_UNPRIVILEGED_PORT - 1]);
      first = FIRST_UNPRIVILEGED_PORT;
    }
    free.push([first, port - 1]);
    first = port + 1;
  }
  const [widest, ...others] = free
    .filter((range) => width(range) >= RANGE_PORTS_MIN)
    .sort((a, b) => width(b) - width(a))
    .slice(0, RANGES_MAX);
  if (widest === undefined) return [];
  return [...others.map((to) => ({ from: to, to })), { from: [0, LAST_PORT], to: widest }];
}
