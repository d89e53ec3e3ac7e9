/** Runs the README's root commands, and compares their output with the page. */
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import type { Test } from 'tap';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { labFolder } from './lab.ts';
import { run } from './process.ts';

const README = readFileSync(join(packageRoot(), 'README.md'), 'utf8');
const OUTPUT_LINES_MAX = 60;

interface Step {
  readonly command: string;
  readonly shown: readonly string[];
}

export function readSteps(heading: string): Step[] {
  const block = /```console\n([^`]+)```/.exec(README.split(`\n## ${heading}\n`)[1] ?? '')?.[1];
  if (block === undefined) throw new Error(`the README has no commands under '${heading}'`);
  return block
    .split(/^# /m)
    .slice(1)
    .map((step) => {
      const [command = '', ...shown] = step.trimEnd().split('\n');
      // The npm script builds first, which the test runner has already done.
      return { command: command.replace('npm run lab --', 'bin/shoal lab'), shown };
    });
}

/** Measurements, their units, task placement and column widths vary between runs. */
const normalize = (line: string) =>
  line
    .replace(/\d[\d.,]*/g, '0')
    .replace(/[kMG]bit/g, 'bit')
    .replace(/[\s…]+/g, ' ')
    .trim();

/** `…` stands for omitted text. */
function matches(line: string, shown: string): boolean {
  const [start = '', end = ''] = shown.split('…').map(normalize);
  return line.startsWith(start) && line.endsWith(end);
}

/** Simulates one shell in a checkout: exported variables persist in a file between commands. */
export function openShell(t: Test, env: Record<string, string> = {}) {
  const lab = labFolder(t);
  const checkout = dirname(lab);
  for (const name of ['bin', 'examples'])
    symlinkSync(join(packageRoot(), name), join(checkout, name));
  mkdirSync(lab);
  mkdirSync(join(checkout, '.shoal'));
  symlinkSync(lab, join(checkout, '.shoal/lab'));
  writeFileSync(join(checkout, 'env'), '');
  const type = async (command: string) => {
    const script = `cd ${checkout}; . ./env; exec 2>&1\n${command}\ncode=$?; export -p >env; exit $code`;
    const { code, stdout } = await run(['sh', '-c', script], { env, timeoutMs: 600_000 });
    // Keeps what a terminal would show. A carriage return in a comment would also stall tap's parser.
    const screen = stripVTControlCharacters(stdout)
      .split(/\r?\n/)
      .map((one) => one.slice(one.lastIndexOf('\r') + 1));
    return { code, screen, text: screen.join('\n') };
  };
  /** Returns the output of each step, up to the first that fails. */
  const runSteps = async (steps: readonly Step[]) => {
    const outputs: string[] = [];
    for (const { command, shown } of steps) {
      const { code, screen, text } = await type(command);
      t.comment(`${command}\n${text}`);
      if (!t.equal(code, shown[0]?.startsWith('FAILED') ? 1 : 0, command)) break;
      outputs.push(text);
      const lines = screen.map(normalize);
      const missing = shown.filter((one) => !lines.some((line) => matches(line, one)));
      t.strictSame(missing, [], 'prints what the README shows');
      t.ok(lines.length <= OUTPUT_LINES_MAX, `prints ${lines.length} lines`);
    }
    return outputs;
  };
  return { type, runSteps };
}
