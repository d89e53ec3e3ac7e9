import { FUNCTIONS, type Functions } from './functions.ts';
import { checkLength, TemplateError, type Value } from './value.ts';

/** Counts the work of templates, and throws when it is too much. No clock is involved, so all nodes stop at the same point. */
export interface TemplateBudget {
  spendSteps(count: number): void;
  /** Characters that are written, passed to a function or returned by one. */
  spendChars(count: number): void;
  /** Characters that actions and loops add to the output. */
  spendInserted?(count: number): void;
}

/** What differs between the templates of `--format` and those of services. */
export interface Dialect {
  readonly functions: Functions;
  readonly budget: TemplateBudget;
  readonly sourceCharsMax: number;
  /** Also accepts Unicode whitespace, spaces before a comment, and JSON's escape `\/`, all of which Go rejects. */
  readonly isLenient?: boolean;
  /** Replaces Go's rules for reading a chain of fields. */
  readonly readPath?: (value: Value, fields: readonly string[]) => Value;
}

/** This allows a table of all 65,536 tasks with 30 columns, and ends nested loops within seconds. */
const STEPS_MAX = 10_000_000;

export function createFormatDialect(): Dialect {
  let steps = 0;
  let chars = 0;
  const budget: TemplateBudget = {
    spendSteps(count) {
      steps += count;
      if (steps > STEPS_MAX) throw new TemplateError(`it takes more than ${STEPS_MAX} steps`);
    },
    spendChars(count) {
      chars += count;
      checkLength(chars);
    },
  };
  return { functions: FUNCTIONS, budget, sourceCharsMax: 1 << 16 };
}
