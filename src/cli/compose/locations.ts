import { CliError, specError } from '../error.ts';

/** Says where a key, or else its nearest parent, is written. */
export interface Location {
  /** Such as `compose.yml:7`. */
  readonly line: string;
  /** Length of the end of the path that was not found; 0 for the key itself. */
  readonly missingChars: number;
}

/** Searches one file for a path such as `services.web.ports[0]`. It runs only after an error. */
export type Locator = (path: string) => Location | undefined;

export function formatPath(path: readonly PropertyKey[]): string {
  return path
    .map((part, at) =>
      typeof part === 'number' ? `[${part}]` : at === 0 ? String(part) : `.${String(part)}`,
    )
    .join('');
}

/** Adds file and line to an error about a key; other errors are returned as they are. */
export function withLocation(error: unknown, locations: readonly Locator[]): unknown {
  if (!(error instanceof CliError) || error.detail.code !== 'CLI_SPEC') return error;
  const line = lineOf(error.detail.where ?? '', locations);
  return line === undefined ? error : specError(line, error.message);
}

/** Runs `work`, adding file and line to its error. */
export function located<Result>(locations: readonly Locator[], work: () => Result): Result {
  try {
    return work();
  } catch (error) {
    throw withLocation(error, locations);
  }
}

/** Attributes an error in a file that `work` reads to the key that names the file. */
export function aboutKey<Result>(where: string, work: () => Result): Result {
  try {
    return work();
  } catch (error) {
    throw error instanceof CliError ? specError(where, error.message) : error;
  }
}

/** The last definition of the key, or else of its nearest parent. */
function lineOf(path: string, locations: readonly Locator[]): string | undefined {
  const find = (key: string) => locations.flatMap((locate) => locate(key) ?? []);
  // An index into a list merged from several definitions identifies none of them.
  const lists = path.includes('[') ? find(path.slice(0, path.indexOf('['))) : [];
  const lines = new Set(lists.filter((one) => one.missingChars === 0).map(({ line }) => line));
  if (lines.size > 1) return [...lines].join(' or ');
  return find(path)
    .toSorted((a, b) => b.missingChars - a.missingChars)
    .at(-1)?.line;
}
