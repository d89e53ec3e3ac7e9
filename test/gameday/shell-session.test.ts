import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { readOrEmpty } from '../../src/base/io/read-or-empty.ts';
import { MarkedOutput, ShellSession } from '../../src/gameday/commands/shell-session.ts';
import { openLocalShell } from '../../src/gameday/commands/shells.ts';
import { scratch } from '../e2e/support/lab.ts';
import { fuzzRuns } from '../support/fuzz.ts';
import { fc } from '../support/properties.ts';
import { until } from '../support/until.ts';

const WAIT_MS = 60_000;
const { signal } = new AbortController();

async function open(t: Test) {
  const session = new ShellSession();
  await session.connect((listener) =>
    openLocalShell({ ...process.env, LC_ALL: 'C' }, undefined, listener),
  );
  t.teardown(() => session.close());
  return session;
}

t.test('one shell runs many commands, which do not affect each other', async (t) => {
  const session = await open(t);
  for (const [script, want] of [
    ['printf é; echo "it\'s" >&2', { status: 'succeeded', stdout: 'é', stderr: "it's\n" }],
    ['x=1; exit 3', { status: 'failed', exitCode: 3 }],
    ['echo "[$x]" # comment', { stdout: '[]\n' }],
    ['false\necho on', { status: 'failed', stdout: '' }],
    ['cat', { status: 'succeeded', stdout: '' }],
    ['exec echo a', { status: 'succeeded', stdout: 'a\n' }],
    ['echo key not found >&2; exit 1', { status: 'failed' }],
    ['no-such-program', { status: 'not-started' }],
    ['no-such-program | grep x', { status: 'not-started' }],
    ['/dev/null', { status: 'not-started' }],
    ['echo "open', { status: 'not-started' }],
    ['no-such-program || true', { status: 'succeeded' }],
  ] as const)
    t.hasStrict(await session.run(script, WAIT_MS, signal), want, script);
  t.hasStrict(await session.run('sleep 999', 50, signal), { status: 'timeout' });
});

for (const [name, prefix, end] of [
  ['a cancelled command', '', 'abort'],
  ['a command that ignores SIGTERM', 'trap "" TERM;', 'abort'],
  ['the command of a closed session', '', 'close'],
] as const)
  t.test(`${name} does not stay behind`, async (t) => {
    const [session, stop, file] = [await open(t), new AbortController(), join(scratch(t), 'pid')];
    const running = session.run(
      `sh -c '${prefix} echo $$ >${file}; exec sleep 999' | cat`,
      WAIT_MS,
      stop.signal,
    );
    const pid = await until(
      'it runs',
      WAIT_MS,
      () => (existsSync(file) && Number(readFileSync(file, 'utf8'))) || undefined,
    );
    // The start marker is in the pipe by now, and a full turn of the event loop reads it.
    await setImmediate();
    await setImmediate();
    if (end === 'abort') stop.abort();
    else session.close();
    t.equal((await running).status, end === 'abort' ? 'timeout' : 'unknown');
    await until('it has ended', WAIT_MS, () => readOrEmpty(`/proc/${pid}/cmdline`) === '');
  });

t.test('a shell that cannot start says why', async (t) => {
  const session = new ShellSession();
  await session.connect(({ onOutput, onEnd }) => {
    onOutput('stdout', Buffer.from('sh is missing'));
    onEnd();
    return { write() {}, close() {} };
  });
  t.hasStrict(await session.run('true', WAIT_MS, signal), {
    status: 'not-started',
    stdout: 'sh is missing',
  });
});

t.test('markers are found however the output is split', async () => {
  const marker = '0123456789abcdef01234567';
  const text = fc.string({ unit: 'grapheme', maxLength: 200, size: 'max' });
  await fc.assert(
    fc.property(
      text,
      text,
      fc.nat(255),
      fc.integer({ min: 1, max: 99 }),
      (noise, body, code, size) => {
        const bytes = Buffer.from(`${noise}${marker}+${body}${marker}=${code}.${noise}`);
        const output = new MarkedOutput(marker);
        for (let at = 0; at < bytes.length; at += size)
          output.append(bytes.subarray(at, at + size));
        return output.hasStarted && output.exitCode === code && output.text() === body;
      },
    ),
    { numRuns: fuzzRuns(200), seed: 1 },
  );
});
