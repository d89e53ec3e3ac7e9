import { AgentError } from '../../base/error.ts';

export type RuntimeErrorDetail =
  /** The task can never work as specified: a malformed mount, an option this runtime lacks. */
  | { readonly code: 'RUNTIME_REJECTED' }
  /** The task may work later or on another node: missing image or program, full disk. */
  | { readonly code: 'RUNTIME_FAILED'; readonly exitCode?: number }
  | { readonly code: 'RUNTIME_NOT_FOUND' }
  /** The container engine does not run at present, or has let the call time out (`isLate`): try again later. */
  | { readonly code: 'RUNTIME_UNAVAILABLE'; readonly isLate?: true };

/** An expected failure of a task runtime, identified by its `code`. */
export class RuntimeError extends AgentError<RuntimeErrorDetail> {}

export function rejected(message: string): RuntimeError {
  return new RuntimeError({ code: 'RUNTIME_REJECTED' }, message);
}

export function failed(message: string, exitCode?: number): RuntimeError {
  return new RuntimeError(
    { code: 'RUNTIME_FAILED', ...(exitCode !== undefined && { exitCode }) },
    message,
  );
}

export function taskNotFound(message: string): RuntimeError {
  return new RuntimeError({ code: 'RUNTIME_NOT_FOUND' }, message);
}
