import { AgentError } from '../base/error.ts';
import type { DetectedProblem } from './problem-codes.ts';
import { formatProblem } from './problem-texts.ts';

export type PreflightCode =
  | 'PREFLIGHT_NOT_ROOT'
  | 'PREFLIGHT_CAPABILITY'
  | 'PREFLIGHT_KERNEL'
  | 'PREFLIGHT_DEVICE'
  | 'PREFLIGHT_COMMAND'
  | 'PREFLIGHT_SUBNET'
  /** A configured address is not on this host, or its port is in use. */
  | 'PREFLIGHT_LISTEN'
  /** The data directory cannot be written, or a file in it is corrupt. */
  | 'PREFLIGHT_DATA_DIR'
  /** An agent on another host uses the same identity. */
  | 'PREFLIGHT_CLONED'
  /** Another agent uses the same data directory. */
  | 'PREFLIGHT_LOCKED';

/** The host does not meet a requirement for running the agent. */
export class PreflightError extends AgentError<{ readonly code: PreflightCode }> {
  /** The requirements that `shoal doctor` checks without an agent have one. */
  readonly problem: DetectedProblem | undefined;

  constructor(detail: { readonly code: PreflightCode }, cause: string | DetectedProblem) {
    super(detail, typeof cause === 'string' ? cause : formatProblem(cause));
    this.problem = typeof cause === 'string' ? undefined : cause;
  }
}
