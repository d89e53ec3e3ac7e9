/**
 * An expected error that callers can handle.
 *
 * `detail` is a union discriminated by `code`; callers check `error.detail.code`, never the message. The message is one
 * sentence for users with cause and remedy, in lower case and without a full stop.
 */
export abstract class AgentError<Detail extends { readonly code: string }> extends Error {
  readonly detail: Detail;

  constructor(detail: Detail, message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = new.target.name;
    this.detail = detail;
  }

  get code(): Detail['code'] {
    return this.detail.code;
  }
}

/** If a block fails and then the disposal of its resources does too, `using` wraps both errors. Returns the block's. */
export function firstError(error: unknown): unknown {
  return error instanceof SuppressedError ? firstError(error.suppressed) : error;
}

export function errorMessage(caught: unknown): string {
  const error = firstError(caught);
  return error instanceof Error ? error.message : String(error);
}

/** Returns the code of a caught value, such as `ENOENT`; empty if it has none. */
export function errorCode(error: unknown): string {
  const code = (firstError(error) as { code?: unknown } | null | undefined)?.code;
  return typeof code === 'string' ? code : '';
}

export function toError(caught: unknown): Error {
  const error = firstError(caught);
  return error instanceof Error ? error : new Error(String(error));
}
