import t from 'tap';
import { builtProgram } from '../../src/base/io/package-root.ts';
import { COUNTS_MIN, OVERTIME_MS_MAX } from '../chaos/managers.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { run } from './support/process.ts';

const SECONDS = 25;

interface Report {
  readonly operations: number;
  readonly outcomes: Readonly<Record<string, number>>;
  readonly gaps: Readonly<Record<string, { readonly count: number; readonly worstMs: number }>>;
  readonly copies: { readonly taken: number };
  readonly events: readonly { readonly kind: string; readonly gapMs?: number }[];
  readonly violations: readonly string[];
}

t.test(
  'no write is lost or done twice while leaders are killed',
  { skip: skipUnless('lab') },
  async (t) => {
    const flags = ['--minutes', String(SECONDS / 60), '--power-cut', '--no-targets', '--json'];
    const argv = [process.execPath, builtProgram('test/chaos/chaos.js'), ...flags];
    // Long enough for the program to remove its lab itself.
    const { code, stdout, stderr } = await run(argv, { timeoutMs: OVERTIME_MS_MAX + 300_000 });
    t.equal(code, 0, stderr);
    const report = JSON.parse(stdout) as Report;
    t.strictSame(report.violations, []);
    const successes = report.outcomes['done'] ?? 0;
    t.ok(report.operations >= COUNTS_MIN.operations, `${report.operations} operations`);
    t.ok(successes >= COUNTS_MIN.successes, `${successes} operations succeeded`);
    t.ok(report.events.length >= COUNTS_MIN.faults, `${report.events.length} faults were injected`);
    t.ok(
      report.copies.taken >= COUNTS_MIN.copies,
      `${report.copies.taken} data copies were opened`,
    );
    t.comment(JSON.stringify({ ...report, events: report.events.length }));
  },
);
