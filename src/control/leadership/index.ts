/** Keeps the leadership with a manager that the other nodes can dial (ADR 114). */

export { LeaderWatch, type WorkerSession } from './io/leader-watch.ts';
