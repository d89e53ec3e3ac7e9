import { once } from 'node:events';
import { createInterface } from 'node:readline';

/** Reads one line of standard input, which is empty at the end of the input. @param isSecret Hides what the user types. */
export async function askUser(question: string, isSecret = false): Promise<string> {
  const hides = isSecret && process.stdin.isTTY === true;
  // Without an output, readline switches the terminal's echo off and has none of its own.
  const lines = createInterface({ input: process.stdin, terminal: hides });
  if (process.stdin.isTTY) process.stderr.write(question);
  const [answer = ''] = await Promise.race([once(lines, 'line'), once(lines, 'close')]);
  lines.close();
  if (hides) process.stderr.write('\n');
  return String(answer).trim();
}
