/**
 * Has the members of a declared cluster copied as they were at one instant.
 *
 * Copies from different times do not make a cluster: a later one may have committed entries that the others overwrite
 * after they elect one of themselves. So no member resumes until all are paused, and no message is received in one copy
 * that has not been sent in another. The leader takes all members through the barriers of `copy/core/messages.ts`.
 */
import { BARRIERS } from '../copy/core/messages.ts';

/** How long a cluster's members wait for each other at one step of their joint copy, before they continue without the late ones. */
const BARRIER_MS_MAX = 30 * 60_000;

export interface JointMember {
  /** Settles when the member's backup has ended. */
  readonly saving: Promise<unknown>;
  /** Lets the member pass the barriers before this one. Resolves when it is there, to whether it has always waited. */
  advance(barrier: number, signal: AbortSignal): Promise<boolean>;
}

/** Returns for each member whether it was paused together with the others. One that fails holds nobody up. */
export async function conductCopies(members: readonly JointMember[]): Promise<boolean[]> {
  const states = members.map((member) => {
    const ended = new AbortController();
    const end = () => ended.abort();
    member.saving.then(end, end);
    return { member, ended: ended.signal, isJoint: true };
  });
  for (let barrier = 0; barrier <= BARRIERS; barrier++)
    await Promise.all(
      states.map(async (state) => {
        const advance = (to: number) =>
          state.member
            .advance(to, AbortSignal.any([state.ended, AbortSignal.timeout(BARRIER_MS_MAX)]))
            .catch(() => false);
        if (!state.isJoint || (await advance(barrier))) return;
        state.isJoint = false;
        void advance(BARRIERS);
      }),
    );
  return states.map(({ isJoint }) => isJoint);
}
