/** The recorded outcomes, and the rules by which a run is compared with them. */
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import type { Case } from './script.ts';

/** The result of each step, by `NUMBER. TITLE`. */
export type Outcome = Readonly<Record<string, string>>;

export interface Recording {
  readonly release: string;
  readonly cases: Readonly<Record<string, { readonly digest: string; readonly outcome: Outcome }>>;
}

/** A wrong result of the recorded release, which the current build corrects. */
export interface Correction {
  readonly reason: string;
  /** By case, the new result of each step that differs. */
  readonly cases: Readonly<Record<string, Outcome>>;
}

export const RECORDING_PATH = 'test/compatibility/differential/recorded.json';

export const readRecording = (path = RECORDING_PATH): Recording =>
  JSON.parse(readFileSync(path, 'utf8'));

/** Sorts the cases, which finish in any order. */
export function writeRecording(path: string, { release, cases }: Recording): void {
  const sorted = Object.keys(cases)
    .sort()
    .map((name) => [name, cases[name]]);
  writeFileSync(
    path,
    `${JSON.stringify({ release, cases: Object.fromEntries(sorted) }, null, 2)}\n`,
  );
}

export const digestCase = (one: Case): string =>
  createHash('sha256').update(JSON.stringify(one)).digest('hex').slice(0, 12);

/** What a build must do: the same as the release, except for the corrections. */
export class Baseline {
  readonly #recording: Recording;
  readonly #corrections: readonly Correction[];

  constructor(recording: Recording, corrections: readonly Correction[]) {
    this.#recording = recording;
    this.#corrections = corrections;
  }

  expect(name: string): Outcome {
    return Object.assign(
      {},
      this.#recorded(name),
      ...this.#corrections.map(({ cases }) => cases[name]),
    );
  }

  /** Returns a message for each step whose result is not the expected one. */
  compare(name: string, actual: Outcome): string[] {
    const recorded = this.#recorded(name);
    const expected = this.expect(name);
    return Object.keys({ ...expected, ...actual })
      .filter((step) => actual[step] !== expected[step])
      .map((step) => {
        const got = `${step}: got '${actual[step]}'`;
        const { release } = this.#recording;
        if (expected[step] === recorded[step])
          return `${got}, but ${release} gave '${recorded[step]}'`;
        const stale = actual[step] === recorded[step] ? ` as in ${release}` : '';
        return `${got}${stale}, but a correction expects '${expected[step]}'`;
      });
  }

  /** Returns the inconsistencies between the cases, the recording and the corrections. It needs no run. */
  *validate(cases: readonly Case[]): Iterable<string> {
    for (const one of cases)
      if (this.#recording.cases[one.name]?.digest !== digestCase(one))
        yield `${one.name} is new or has changed: record it`;
    for (const name of Object.keys(this.#recording.cases))
      if (!cases.some((one) => one.name === name)) yield `${name} is recorded, but has no case`;
    for (const { reason, cases: corrected } of this.#corrections)
      for (const [name, steps] of Object.entries(corrected)) {
        if (reason.trim() === '') yield `the correction of ${name} has no reason`;
        for (const [step, result] of Object.entries(steps)) {
          const recorded = this.#recorded(name)[step];
          const subject = `the correction of ${name}, step '${step}',`;
          if (recorded === undefined) yield `${subject} has no recording`;
          else if (recorded === result) yield `${subject} equals the recording: remove it`;
          else if (this.expect(name)[step] !== result) yield `${subject} contradicts another`;
        }
      }
  }

  #recorded(name: string): Outcome {
    return this.#recording.cases[name]?.outcome ?? {};
  }
}
