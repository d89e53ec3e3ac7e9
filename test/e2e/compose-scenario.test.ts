import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipWithoutBpf } from '../support/bpf.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { LOSSY_STORE, startScenario } from './support/compose-scenario.ts';

const skip = skipUnless('lab', 'python3', 'curl') || skipWithoutBpf();

t.test('a compose scenario finds the writes that its application lost', { skip }, async (t) => {
  const run = startScenario(t, [join(LOSSY_STORE, 'scenario.yml')]);
  const { code, stderr, report } = await run.result();
  t.strictSame([code, report.stoppedBy], [1, undefined], 'it fails, but runs to its end', {
    stderr,
  });
  t.strictSame(
    report.checks
      .filter(({ kind }) => kind !== 'run')
      .map(({ name, place, verdict }) => [name, place, verdict]),
    [
      ['cut', 'in web.1', 'passed'],
      ['typo', 'in web.1', 'not-run'],
      ['alive', 'in db.1', 'passed'],
      ['loses', 'on this host', 'passed'],
      ['removed', 'on this host', 'outlived'],
      ['slow', 'on this host', 'outlived'],
      ['final read', 'on the network of web.1', 'passed'],
    ],
  );
  t.hasStrict(
    report.checks.find(({ kind }) => kind === 'run'),
    { verdict: 'outlived', output: 'late' },
  );
  t.match(report.warnings.join(), /echo late' ended .* after its fault/);
  t.strictSame(
    report.faults.map(({ fault }) => Math.sign(Number(fault.affected?.count))),
    [1, 0],
  );
  t.strictSame(
    report.verdicts.filter(({ passed }) => !passed).map(({ kind, assertion }) => kind ?? assertion),
    ['check', 'check', 'fault', 'check', 'writes.lost == 0'],
  );
  t.ok(report.measurements['requests.failed']! > 0, 'the HTTP load goes to the named service');

  const { lost, acknowledged } = report.audit!;
  t.ok(lost.length > 0 && lost.length < acknowledged, 'some writes are lost', { ...report.audit });
  const logged = report.logs.find(({ task }) => task === 'web.1')?.lines.map(({ text }) => text);
  t.ok(logged?.includes(`cannot store ${lost[0]?.value}`), 'the log confirms it', { logged });
  t.match(readFileSync(run.junit, 'utf8'), `${lost[0]?.value}`);
  t.strictSame(run.labs(), []);
});
