/**
 * The tasks that injected faults hold down on this node. The state belongs to the process, because a restarting agent
 * must know it before its worker receives the first assignments.
 */
import type { TaskObject } from '../../model/service-model.ts';
import type { StopOptions } from '../../model/task-process.ts';

export interface HoldOrder {
  /** Says how to stop a task that the order applies to, which may also be one that is assigned later. */
  findStop(task: TaskObject): StopOptions | undefined;
  /** The order expires by itself, so that no task stays down if its end is never reported. */
  readonly forMs: number;
}

let orders: readonly HoldOrder[] = [];
let timers: readonly NodeJS.Timeout[] = [];
const listeners = new Set<() => void>();

/** Replaces all orders. */
export function holdTasks(wanted: readonly HoldOrder[]): void {
  for (const timer of timers) clearTimeout(timer);
  timers = wanted.map((order) =>
    setTimeout(() => setOrders(orders.filter((one) => one !== order)), order.forMs).unref(),
  );
  if (orders.length + wanted.length > 0) setOrders(wanted);
}

function setOrders(wanted: readonly HoldOrder[]): void {
  orders = wanted;
  for (const listener of listeners) listener();
}

export const findHold = (task: TaskObject): StopOptions | undefined =>
  orders.map((order) => order.findStop(task)).find(Boolean);

/** @returns A function that unsubscribes. */
export function onHoldsChanged(listener: () => void): () => void {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}
