/**
 * Older releases send only a sentence where this one sends a code or a field. These functions recover the facts. The
 * phrases are those of the released programs, so they stay as they are when this release changes its wording.
 */

/** A service's problem in the status of an agent without an overview, such as `a task is starting`, may pass by itself. */
export const isOlderPassingProblem = (problem: string): boolean => problem.startsWith('a task ');
