/** Smaller differences may be delays of the network, and affect no certificate. */
const SKEW_MS_MIN = 60_000;

/**
 * Describes a wrong clock, with the remedy; `undefined` if the difference is harmless.
 *
 * @param aheadMs This node's time minus the manager's.
 */
export function describeSkew(aheadMs: number): string | undefined {
  if (Math.abs(aheadMs) < SKEW_MS_MIN) return undefined;
  const direction = aheadMs > 0 ? 'ahead of' : 'behind';
  return `the clock of this node is ${roughly(Math.abs(aheadMs))} ${direction} the manager's: synchronize both with NTP`;
}

function roughly(durationMs: number): string {
  const minutes = durationMs / 60_000;
  if (minutes < 100) return `${Math.round(minutes)} min`;
  const hours = minutes / 60;
  return hours < 60 ? `${Math.round(hours)} h` : `${Math.round(hours / 24)} days`;
}
