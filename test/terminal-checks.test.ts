/**
 * A terminal may change colour, width and paging, but never which data a command shows. So only these files may ask
 * whether a stream is a terminal. test/cli/terminal-or-pipe.test.ts compares the output of commands.
 */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../src/base/io/package-root.ts';

type Purpose =
  /** Colour, width and paging. */
  | 'layout'
  /** Control characters and binary data must not reach a terminal, or be awaited from one. */
  | 'safety'
  /** Asks a person, or hides what they type. */
  | 'prompt'
  /** Redraws a line of progress on standard error. */
  | 'progress'
  /** Standard error is the agent's log, which must be only JSON lines unless a person is watching it. */
  | 'greeting';

const ALLOWED: Readonly<Record<string, Purpose>> = {
  'agent/agent.ts': 'greeting',
  'bench/cli/run.ts': 'prompt',
  'bench/cli/session.ts': 'progress',
  'cli/blobs.ts': 'safety',
  'cli/client/ssh.ts': 'prompt',
  'cli/format/inspect.ts': 'safety',
  'cli/path-arguments.ts': 'safety',
  'cli/prompt.ts': 'prompt',
  'cli/remote/default-swarm.ts': 'prompt',
  'cli/remote/dial-stdio.ts': 'safety',
  'cli/service/exec.ts': 'safety',
  'cli/terminal/streams.ts': 'layout',
  'features/images/cli/session.ts': 'progress',
  'features/volumes/cli/pins.ts': 'prompt',
  'features/volumes/cli/transfer.ts': 'progress',
  'setup/add.ts': 'prompt',
  'setup/progress.ts': 'progress',
};

const ASKS = /\b(?:isTTY|isatty|hasColors|getColorDepth|getWindowSize)\b|'node:tty'/;
const ASKS_OF_STDOUT = /\bstdout\.isTTY\b|\bisatty\(1\)|\bisTTY\b[^\n]*= process\.stdout\b/;

const source = join(packageRoot(), 'src');
const listMatching = (pattern: RegExp): string[] =>
  globSync('**/*.{ts,tsx}', { cwd: source })
    .filter((path) => pattern.test(readFileSync(join(source, path), 'utf8')))
    .sort();

t.test('only the listed files ask whether a stream is a terminal', async (t) => {
  t.strictSame(listMatching(ASKS), Object.keys(ALLOWED).sort(), 'use cli/terminal/streams.ts');
});

t.test('standard output is examined only for its layout and for safety', async (t) => {
  const purposes = new Set(listMatching(ASKS_OF_STDOUT).map((path) => ALLOWED[path]));
  t.strictSame([...purposes].sort(), ['layout', 'safety']);
});
