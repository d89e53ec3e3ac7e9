/** The last line of a `longOperation` response. Both fields are absent if that line was lost or cut short. */
export interface OperationOutcome<Result> {
  readonly result?: Result;
  readonly error?: string;
  /** That of an `OperationError`. */
  readonly code?: string;
}

/** A failure whose code reaches the caller of the operation. */
export class OperationError extends Error {
  readonly code: string | undefined;

  constructor(message: string, code: string | undefined) {
    super(message);
    this.code = code;
  }
}

/** Also reads the `message` of a request that was refused before it began. The result is not validated. */
export function readOutcome<Result>(json: unknown): OperationOutcome<Result> {
  const { result, message, code, error = message } = (json ?? {}) as Record<string, unknown>;
  if (typeof error === 'string' && typeof code === 'string') return { error, code };
  if (error !== undefined) return typeof error === 'string' ? { error } : {};
  return result === undefined || result === null ? {} : { result: result as Result };
}
