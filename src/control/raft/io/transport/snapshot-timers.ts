/** The timers of both ends of a snapshot transfer. The receiver's are derived, so that the sender gives up first. */

/** Added to a limit for round trips and late timers. */
const MARGIN_MS = 1_000;

/** Time for the sender to connect. */
export const DIAL_MS_MAX = 5_000;
/** Time for the follower to store a chunk, or to finish. */
export const SNAPSHOT_ANSWER_MS_MAX = 30_000;

/** Time for hello and offer, each. The sender may still be in its handshake. */
export const FIRST_MS_MAX = DIAL_MS_MAX + MARGIN_MS;
/** Time for the next chunk, before which the sender may wait for an acknowledgement. */
export const CHUNK_MS_MAX = SNAPSHOT_ANSWER_MS_MAX + MARGIN_MS;
