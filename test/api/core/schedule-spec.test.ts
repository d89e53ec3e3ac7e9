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
    t.throws(() => checkServiceSpec(spec), /did you mean shoal.schedule |set it on the service/);
    t.throws(() => checkServiceSpec(spec, scheduled));
    t.doesNotThrow(() => checkServiceSpec(spec, spec));
  }
  t.doesNotThrow(() => checkServiceSpec(jobOf({ 'swarm.cronjob.schedule': NIGHT })));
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
