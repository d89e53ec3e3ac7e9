/** These times are shared by the parts of the election. */

/** The kernel deletes an address this long after its last renewal. */
export const LIFETIME_MS = 10_000;
export const BEAT_MS = 200;
/** A standby asks the link after three missed heartbeats. */
export const SILENCE_MS = 3 * BEAT_MS;
