/** The last line of a `longOperation` response. Both fields are absent if that line was lost or cut short. */
export interface OperationOutcome<Result> {
  readonly result?: Result;
  readonly error?: string;
}

/** Also reads the `message` of a request that was refused before it began. The result is not validated. */
export function readOutcome<Result>(json: unknown): OperationOutcome<Result> {
  const { result, message, error = message } = (json ?? {}) as Record<string, unknown>;
  if (error !== undefined) return typeof error === 'string' ? { error } : {};
  return result === undefined || result === null ? {} : { result: result as Result };
}
