import { AgentError } from '../../base/error.ts';

/** Errors of the replicated state, read from the log or a snapshot. */
export type ControlErrorDetail =
  /** A retry does not help: restore `file` from a backup. */
  | { readonly code: 'CONTROL_STORE_CORRUPT'; readonly file: string; readonly offsetBytes: number }
  /** A retry does not help: a newer version wrote the file. */
  | { readonly code: 'CONTROL_STORE_SCHEMA'; readonly file: string; readonly schema: number };

/** An expected failure in the control plane, identified by its `code`. */
export class ControlError extends AgentError<ControlErrorDetail> {}
