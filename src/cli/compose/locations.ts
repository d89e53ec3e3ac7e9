import { CliError, specError } from '../error.js';

/** Where a key is written. */
export interface Location {
  /** Such as `services.web.ports[0]`. */
  readonly path: string;
  /** Such as `compose.yml:7`. */
  readonly line: string;
}

export function formatPath(path: readonly PropertyKey[]): string {
  return path
    .map((part, at) =>
      typeof part === 'number' ? `[${part}]` : at === 0 ? String(part) : `.${String(part)}`,
    )
    .join('');
}

/** Adds file and line to an error about a key; other errors are returned as they are. */
export function withLocation(error: unknown, locations: readonly Location[]): unknown {
  if (!(error instanceof CliError) || error.detail.code !== 'CLI_SPEC') return error;
  const line = lineOf(error.detail.where ?? '', locations);
  return line === undefined ? error : specError(line, error.message);
}

/** Runs `work`, adding file and line to its error. */
export function located<Result>(locations: readonly Location[], work: () => Result): Result {
  try {
    return work();
  } catch (error) {
    throw withLocation(error, locations);
  }
}

/** The last definition of the key, or else of its nearest parent. */
function lineOf(path: string, locations: readonly Location[]): string | undefined {
  const linesOf = (key: string) =>
    locations.filter((one) => one.path === key).map(({ line }) => line);
  // An index into a list merged from several definitions identifies none of them.
  const lists = path.includes('[') ? linesOf(path.slice(0, path.indexOf('['))) : [];
  if (lists.length > 1) return lists.join(' or ');
  for (let key = path; key !== ''; key = key.replace(/[.[]?[^.[]*$/, '')) {
    const line = linesOf(key).at(-1);
    if (line !== undefined) return line;
  }
  return undefined;
}
