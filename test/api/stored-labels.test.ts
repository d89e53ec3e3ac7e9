import t from 'tap';
import { withScheduleDefaults } from '../../src/api/core/schedule-spec.ts';
import { checkServiceSpec } from '../../src/api/core/service-spec.ts';
import type { ServiceSpec } from '../../src/model/service-model.ts';
import type { Labels } from '../../src/model/swarm-model.ts';

const specOf = (labels: Labels, ofContainer: Labels = {}, isJob = true): ServiceSpec => ({
  name: 'web',
  labels,
  mode: isJob ? { kind: 'global-job' } : { kind: 'global' },
  task: { container: { image: 'host', labels: ofContainer } },
});

t.test('a label is refused if it is wrong, unless it is stored already', async (t) => {
  for (const [spec, error] of [
    [specOf({ 'shoal.schedule': 'nightly' }), /shoal.schedule=nightly is not valid/],
    [specOf({}, { 'shoal.privileged': 'yes' }), /shoal.privileged=yes is not valid/],
    [specOf({ 'shoal.schedule': '@daily' }, {}, false), /shoal.schedule needs a job/],
  ] as const) {
    t.throws(() => checkServiceSpec(spec), error);
    t.throws(() => checkServiceSpec(spec, specOf({})), error);
    t.doesNotThrow(() => checkServiceSpec(spec, spec));
  }
});

t.test('a scheduled job repeats no task unless it has a restart policy', async (t) => {
  const scheduled = specOf({ 'shoal.schedule': '@daily' });
  const restartOf = (spec: ServiceSpec) => withScheduleDefaults(spec).task.restart;
  t.strictSame(restartOf(scheduled), { condition: 'none' });
  const restart = { condition: 'on-failure' } as const;
  t.strictSame(restartOf({ ...scheduled, task: { ...scheduled.task, restart } }), restart);
  t.equal(restartOf(specOf({})), undefined);
});

t.test("an attachment's option is refused, unless it is Docker's or stored already", async (t) => {
  const attached = (key: string): ServiceSpec => ({
    ...specOf({}),
    task: {
      container: { image: 'host' },
      networks: [{ target: 'n' as never, driverOptions: { [key]: '' } }],
    },
  });
  t.throws(() => checkServiceSpec(attached('encrypted')), /set encrypted on the network itself/);
  t.throws(() => checkServiceSpec(attached('foo'), attached('bar')), /foo has no effect.*omit it/);
  t.doesNotThrow(() => checkServiceSpec(attached('foo'), attached('foo')));
  t.doesNotThrow(() => checkServiceSpec(attached('com.docker.network.endpoint.sysctls')));
});
