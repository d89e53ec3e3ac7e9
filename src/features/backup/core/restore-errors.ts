/**
 * Separates the errors of `restic restore` that concern only metadata from those that can mean missing content.
 * restic continues after both kinds, and exits with the same code and the number of errors.
 */
import * as z from 'zod';
import { parseJson } from '../../../base/json.ts';

const WARNINGS_MAX = 20;
const PATH_CHARS_MAX = 200;
const CAUSE_CHARS_MAX = 250;

/** restic 0.17.1 and later. */
const jsonLine = z.union([
  z.object({ item: z.string(), error: z.object({ message: z.string() }) }),
  z.object({ message: z.string() }),
]);
const TEXT_ERROR = /^ignoring error for (.*?): (.*)$/;
const TOTAL = /^Fatal: There were (\d+) errors/;
const RETRY_NOTICE = /retrying after|successful after/;

/** restic 0.14 reports a failed mknod(2) without naming the call. */
const METADATA_CAUSE =
  /^(?:xattr\.\w+ |Lchown: |lchown |chmod |mknod |failed to restore timestamp |operation not permitted$)/;
/** The label belongs to the host, and SELinux lets nobody remove one. */
const LABEL_REMOVAL = /^xattr\.LRemove .* security\.selinux: [^:]+$/s;

export class RestoreErrors {
  readonly #target: string;
  readonly #warnings: string[] = [];
  #warningCount = 0;
  #metadataCount = 0;
  #reportedCount: number | undefined;
  #hasTextErrors = false;
  #hasOtherLines = false;
  #failure: string | undefined;

  /** @param target The absolute path of the directory that restic restores into. */
  constructor(target: string) {
    this.#target = target;
  }

  addLine(line: string): void {
    const { data: json } = jsonLine.safeParse(parseJson(line));
    const [, path, cause] = TEXT_ERROR.exec(line) ?? [];
    const [, total] = TOTAL.exec(json && 'message' in json ? json.message : line) ?? [];
    if (json && 'item' in json) this.#addError(json.item, json.error.message);
    else if (path !== undefined && cause !== undefined) {
      this.#hasTextErrors = true;
      this.#addError(path, cause);
    } else if (total !== undefined) this.#reportedCount = Number(total);
    else if (line !== '' && !RETRY_NOTICE.test(line)) this.#hasOtherLines = true;
  }

  /** The first error that is not about metadata. */
  get failure(): string | undefined {
    return this.#failure;
  }

  /** Whether restic ran to its end, and every error that it counted is about metadata. */
  get isOnlyMetadata(): boolean {
    // In text, a file name with a line break can make any error look harmless. Its remainder is then a stray line.
    const isAmbiguous = this.#hasTextErrors && this.#hasOtherLines;
    return (
      this.#failure === undefined && this.#reportedCount === this.#metadataCount && !isAmbiguous
    );
  }

  listWarnings(): string[] {
    const omitted = this.#warningCount - this.#warnings.length;
    return [...this.#warnings, ...(omitted > 0 ? [`the metadata of ${omitted} more files`] : [])];
  }

  #addError(path: string, cause: string): void {
    const brief = cause.replace(` ${this.#target}${path}`, '').slice(0, CAUSE_CHARS_MAX);
    const name = path.slice(0, PATH_CHARS_MAX);
    if (!METADATA_CAUSE.test(cause)) {
      this.#failure ??= `${name}: ${brief}`;
      return;
    }
    this.#metadataCount++;
    if (LABEL_REMOVAL.test(cause) || ++this.#warningCount > WARNINGS_MAX) return;
    // restic gives up on a file's attributes at the first that fails.
    const [, attribute, reason] = /^xattr\.LSet (.*): ([^:]+)$/s.exec(brief) ?? [];
    this.#warnings.push(
      attribute === undefined
        ? `the metadata of ${name} (${brief})`
        : `the attribute ${attribute} of ${name}, and any after it (${reason})`,
    );
  }
}
