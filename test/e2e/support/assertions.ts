import type { Test } from 'tap';
import type { Finished } from './process.ts';

type Asserts = Pick<Test, 'equal' | 'match' | 'not'>;

/** Asserts exit code 0. @returns The trimmed output. */
export function succeeded(t: Asserts, ran: Finished, name = 'exit code'): string {
  t.equal(ran.code, 0, `${name}: ${ran.stderr}`);
  return ran.stdout.trim();
}

/** Asserts a failure without output and with this error message: all of it if it is a string. */
export function refused(t: Asserts, ran: Finished, text: string | RegExp, name = 'refusal'): void {
  t.not(ran.code, 0, `${name}: exit code`);
  t.equal(ran.stdout, '', `${name}: no output`);
  if (typeof text === 'string') t.equal(ran.stderr.trim(), text, name);
  else t.match(ran.stderr.trim(), text, name);
}
