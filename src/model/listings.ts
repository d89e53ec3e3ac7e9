/** The data plane lists these rows, and the API passes them on. */

/** An open flow of a published port. */
export interface FlowItem {
  readonly client: string;
  readonly clientPort: number;
  /** `tcp/80`. */
  readonly port: string;
  readonly serviceId: string;
  readonly serviceName: string;
  /** `taskId` is absent while the flow has no backend, and after the task was removed. */
  readonly taskId?: string;
  /** The task's address and port. */
  readonly backend?: string;
  readonly ageMs: number;
  /** The byte counts are absent if the driver counts bytes only at the end. */
  readonly bytesUp?: number;
  readonly bytesDown?: number;
}

/** A line of `shoal host show`. */
export interface ItemStatus {
  readonly owner: string;
  /** There are such items for each task or attachment. */
  readonly isOfTask: boolean;
  readonly kind: string;
  readonly name: string;
  readonly state: 'present' | 'missing';
  readonly repairs: number;
  /** Another program keeps undoing it. */
  readonly isContested: boolean;
  readonly error?: string;
}
