import { specError } from '../error.ts';

const TOKENS_MAX = 1_000_000;
const VALUES_MAX = 250_000;
const CHARS_MAX = 16 << 20;
/** Opening a file or starting a YAML document takes about as long as this many values. */
const VALUES_PER_FILE = 50;

/**
 * Limits the work on one input with all files that it names. Aliases, variables, `extends`, `include` and port ranges
 * multiply a small input, so each step spends what it reads or copies.
 *
 * All methods throw CliError CLI_SPEC about `where` when a limit is exceeded.
 */
export class Budget {
  #tokens = 0;
  #values = 0;
  #chars = 0;

  spend(where: string, values: number, chars: number): void {
    this.#values += values;
    this.#chars += chars;
    if (this.#values > VALUES_MAX) throw tooLarge(where, `${VALUES_MAX} values`);
    if (this.#chars > CHARS_MAX) throw tooLarge(where, `${CHARS_MAX >> 20} MiB of text`);
  }

  spendToken(where: string): void {
    if (++this.#tokens > TOKENS_MAX)
      throw specError(where, `the input has more than ${TOKENS_MAX} YAML tokens: split the stack`);
  }

  spendFile(where: string, chars: number): void {
    this.spend(where, VALUES_PER_FILE, chars);
  }

  /** Spends the size of a JSON value, and returns the value. */
  spendOn<Value>(where: string, value: Value): Value {
    this.spend(where, 1, typeof value === 'string' ? value.length : 0);
    if (typeof value === 'object' && value !== null)
      for (const [key, one] of Object.entries(value)) {
        this.spend(where, 0, key.length);
        this.spendOn(where, one);
      }
    return value;
  }
}

const tooLarge = (where: string, limit: string) =>
  specError(
    where,
    `the input expands to more than ${limit}: check its aliases, variables, port ranges, extends and include`,
  );
