import { countOf, namesOf, type readOptions, refuse } from '../support/command-line.ts';

/** Options that the parts with a service have in common. */
export const COMMON_OPTIONS = {
  only: { type: 'string' },
  driver: { type: 'string', default: 'auto' },
  json: { type: 'boolean', default: false },
  keep: { type: 'boolean', default: false },
} as const;

export const COMMON_HELP = `  --driver NAME  packet driver of the agents: native, portable or auto (default)
  --json         print the results as JSON
  --keep         keep the lab afterwards
`;

const DRIVERS = ['auto', 'native', 'portable'] as const;

/** Parses the values of `COMMON_OPTIONS`. */
export function commonFlags<Name extends string>(
  values: ReturnType<typeof readOptions<typeof COMMON_OPTIONS>>,
  cases: readonly Name[],
) {
  const [driver = 'auto'] = namesOf('driver', values.driver, DRIVERS);
  const only = values.only === undefined ? cases : namesOf('only', values.only, cases);
  return { cases: only, driver, json: values.json, keep: values.keep };
}

/** Parses `--seed N` or `--seed FIRST-LAST`. */
export function seedsOf(text: string): { firstSeed: number; lastSeed: number } {
  const [, first = '', last = first] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? [];
  if (first === '' || Number(last) < Number(first))
    refuse(`--seed takes a whole number, or a rising range such as 1-20, not '${text}'`);
  return { firstSeed: countOf('seed', first), lastSeed: Number(last) };
}

export interface CaseResult {
  readonly name: string;
  readonly isGood: boolean;
  readonly text: string;
  /** Measurements, for `--json`. */
  readonly [detail: string]: unknown;
}

/** Prints each result, or all as JSON at the end, and sets the exit code. */
export class Results {
  readonly #isJson: boolean;
  readonly #all: CaseResult[] = [];

  constructor(isJson: boolean) {
    this.#isJson = isJson;
  }

  add(result: CaseResult): void {
    this.#all.push(result);
    if (this.#isJson) return;
    process.stdout.write(`${result.isGood ? 'ok  ' : 'FAIL'} ${result.name}: ${result.text}\n`);
  }

  finish(): void {
    if (this.#isJson) process.stdout.write(`${JSON.stringify(this.#all, null, 2)}\n`);
    process.exitCode = this.#all.every(({ isGood }) => isGood) ? 0 : 1;
  }
}
