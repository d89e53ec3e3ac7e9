import { writeSync } from 'node:fs';
import { basename } from 'node:path';
import { type ParseArgsConfig, parseArgs } from 'node:util';

type OptionsConfig = NonNullable<ParseArgsConfig['options']>;

/** `overlay`, `chaos`: the file name of the program. */
const program = basename(process.argv[1] ?? 'bench').replace(/\.\w+$/, '');

/** Reports progress on standard error; standard output is for results. */
export function progress(text: string): void {
  process.stderr.write(`${program}: ${text}\n`);
}

/** Exits with code 2: wrong arguments, or a missing tool. */
export function refuse(message: string): never {
  progress(message);
  process.exit(2);
}

/** Parses `args`; prints `help` and exits if it is requested. */
export function readOptions<const Options extends OptionsConfig>(
  help: string,
  options: Options,
  args: string[] = process.argv.slice(2),
) {
  if (args.includes('--help') || args.includes('-h')) {
    writeWhole(help);
    process.exit(0);
  }
  try {
    return parseArgs({ args, options }).values;
  } catch (error) {
    return refuse(`${(error as Error).message}; see --help`);
  }
}

/** A comma-separated list of names. */
export function namesOf<Name extends string>(
  flag: string,
  text: string,
  allowed: readonly Name[],
): Name[] {
  const names = text.split(',').filter((name) => name !== '');
  const unknown = names.find((name) => !(allowed as readonly string[]).includes(name));
  if (unknown !== undefined || names.length === 0)
    refuse(`--${flag} takes ${allowed.join(', ')}, not '${unknown ?? text}'`);
  return names as Name[];
}

export function numberOf(
  flag: string,
  text: string,
  { min = 0, max = Number.POSITIVE_INFINITY } = {},
): number {
  const value = Number(text);
  if (value > 0 && value >= min && value <= max) return value;
  const range =
    max === Number.POSITIVE_INFINITY ? (min > 0 ? ` from ${min}` : '') : ` from ${min} to ${max}`;
  return refuse(`--${flag} takes a positive number${range}, not '${text}'`);
}

/** Reads a number as `numberOf` does, and rounds it up. */
export const countOf = (...args: Parameters<typeof numberOf>): number =>
  Math.ceil(numberOf(...args));

/** Aborted by SIGINT or SIGTERM: a bench then stops after its current measurement and cleans up. */
export function interruption(): AbortSignal {
  const controller = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM'] as const) process.once(name, () => controller.abort());
  return controller.signal;
}

/** Writes to standard output before an exit, which would drop what waits for a full pipe. */
function writeWhole(text: string): void {
  for (let rest = Buffer.from(text); rest.length > 0;)
    try {
      rest = rest.subarray(writeSync(1, rest));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') return;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
    }
}
