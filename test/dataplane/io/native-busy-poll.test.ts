import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { loadNative, nativeUnavailableReason } from '../../../src/dataplane/io/native-binding.ts';

const skip = loadNative() === undefined && nativeUnavailableReason();
const [QUICK, SLOW, NEVER] = [20, 200, 10_000];
const repeat = (count: number, ...pauses: number[]) => Array(count).fill(pauses).flat() as number[];
const sharePolled = (polls: number[]) => polls.filter((micros) => micros > 0).length / polls.length;

t.test('the packet thread polls only where that pays', { skip }, async (t) => {
  const program = join(t.testdir(), 'busy-poll');
  execFileSync('g++', ['-std=c++17', 'test/support/busy-poll.cc', '-o', program], {
    cwd: packageRoot(),
  });
  /** Returns the time of the poll in each pause. */
  const run = (pauses: number[], micros = 50) =>
    execFileSync(program, [String(micros)], { input: pauses.join(' '), encoding: 'utf8' })
      .trim()
      .split('\n')
      .map(Number);

  t.equal(sharePolled(run(repeat(1000, QUICK))), 1, 'quick answers');
  t.equal(sharePolled(run(repeat(1000, QUICK), 0)), 0, 'turned off');
  t.same(run(repeat(5, SLOW)), [50, 0, 250, 250, 250], 'slow answers extend the poll');
  const unanswered = run(repeat(10_000, NEVER));
  t.ok(sharePolled(unanswered) < 0.0025, 'failed polls become rare');
  t.equal(Math.max(...unanswered), 50, 'long pauses do not extend the poll');
  t.ok(sharePolled(run(repeat(100, ...repeat(99, QUICK), NEVER))) > 0.98, 'a rare failure');
  t.ok(sharePolled(run(repeat(3000, QUICK, QUICK, NEVER))) < 0.05, 'frequent failures');
  const recovered = run([...repeat(10_000, NEVER), ...repeat(2000, QUICK)]);
  t.equal(sharePolled(recovered.slice(10_000 + 1024)), 1, 'polling resumes');
});
