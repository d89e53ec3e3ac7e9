/** Errors as JSON, so that the agent can treat those of the data process as its own. */

import { SysError } from '../dataplane/io/index.ts';
import { PreflightError } from '../model/preflight-error.ts';
import { SwarmError } from '../model/swarm-error.ts';

const CLASSES = { SwarmError, SysError, PreflightError };

export type ErrorFields =
  | { readonly class: keyof typeof CLASSES; readonly detail: unknown }
  /** The fields of Node's errors of system calls. */
  | { readonly [Name in 'code' | 'path' | 'syscall']?: string | undefined };

export function encodeError(error: unknown): ErrorFields {
  for (const [name, known] of Object.entries(CLASSES))
    if (error instanceof known)
      return { class: name as keyof typeof CLASSES, detail: error.detail };
  const { code, path, syscall } = error as NodeJS.ErrnoException;
  return { code, path, syscall };
}

export function decodeError(message: string, fields: ErrorFields = {}): Error {
  return 'class' in fields
    ? new CLASSES[fields.class](fields.detail as never, message)
    : Object.assign(new Error(message), fields);
}

/** Whether the error has a cause that another process would meet too. */
export const isRefusal = (error: unknown): boolean =>
  Object.values(CLASSES).some((known) => error instanceof known);
