import t from 'tap';
import { lostScheduleWarnings } from '../../../src/api/core/schedule-spec.ts';
import { checkServiceSpec, serviceWarnings } from '../../../src/api/core/service-spec.ts';
import type { ServiceSpec, TaskSpec } from '../../../src/model/service-model.ts';
import type { Labels } from '../../../src/model/swarm-model.ts';

const NIGHT = '0 3 * * *';
const jobOf = (labels: Labels, ofContainer: Labels = {}, task = {}): ServiceSpec => ({
  name: 'night',
  labels,
  mode: { kind: 'global-job' },
  task: { container: { image: 'job:1', labels: ofContainer }, ...task },
});
const warnsOf = (spec: ServiceSpec, text: RegExp) =>
  serviceWarnings(spec, []).some((warning) => text.test(warning));

t.test('a job with a misspelt or misplaced schedule is refused, unless it is stored', async (t) => {
  const scheduled = jobOf({ 'shoal.schedule': NIGHT });
  for (const spec of [
    jobOf({ 'shoal.shedule': NIGHT }),
    jobOf({ 'shoal.Schedule': 'never' }),
    jobOf({ 'shoal.cron': '@daily' }),
    jobOf({}, { 'shoal.schedule': NIGHT }),
  ]) {
    t.throws(() => checkServiceSpec(spec), /so the job would run immediately: set shoal.schedule/);
    t.throws(() => checkServiceSpec(spec, scheduled), /would run immediately/);
    t.doesNotThrow(() => checkServiceSpec(spec, spec));
    t.ok(warnsOf(spec, /the job runs immediately/));
  }
});

t.test('a doubtful label gives a warning, and that of another program nothing', async (t) => {
  const cases: [Labels, boolean][] = [
    [{ 'shaol.schedule': NIGHT }, true],
    [{ 'shoal.shedule': 'nightly' }, true],
    [{ 'shoal.schedule.timezone': 'UTC' }, true],
    [{ 'swarm.cronjob.schedule': NIGHT }, false],
    [{ 'shoal.pull': 'never' }, false],
    [{ 'shoal.schedule': NIGHT, 'shoal.shedule': NIGHT }, false],
  ];
  for (const [labels, expected] of cases) {
    t.doesNotThrow(() => checkServiceSpec(jobOf(labels)));
    t.equal(warnsOf(jobOf(labels), /runs immediately/), expected, Object.keys(labels).join());
  }
});

t.test('a restart policy that repeats a failing run without end gives a warning', async (t) => {
  const cases: [TaskSpec['restart'], boolean][] = [
    [{ condition: 'any' }, true],
    [{ delayMs: 1_000 }, true],
    [{ condition: 'on-failure', maxAttempts: 3, delayMs: 10_000, windowMs: 15_000 }, true],
    [{ condition: 'on-failure', maxAttempts: 3 }, false],
    [{ condition: 'none' }, false],
  ];
  for (const [restart, expected] of cases) {
    t.equal(warnsOf(jobOf({ 'shoal.schedule': NIGHT }, {}, { restart }), /forever/), expected);
    t.notOk(warnsOf(jobOf({}, {}, { restart }), /forever/));
  }
});

t.test('removing a schedule gives a warning, and pausing it does not', async (t) => {
  const scheduled = jobOf({ 'shoal.schedule': NIGHT });
  t.match(lostScheduleWarnings(scheduled, jobOf({})), [/is paused: .*'shoal service run night'/]);
  t.strictSame(lostScheduleWarnings(scheduled, jobOf({ 'shoal.schedule': 'never' })), []);
  t.strictSame(lostScheduleWarnings(jobOf({}), jobOf({})), []);
});
