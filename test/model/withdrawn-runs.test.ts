import t from 'tap';
import { findProblems } from '../../src/features/problems.ts';
import { isWithdrawnRun } from '../../src/model/fleets/withdrawn-runs.ts';
import type { Release } from '../../src/model/releases.ts';
import type { ServiceObject, TaskObject } from '../../src/model/service-model.ts';
import { makeFacts, makeService, makeTask } from '../health/problems/facts.ts';

const ONCE = { 'shoal.stack.spec-hash': 'x' };
const OF_FLEET = { ...ONCE, 'shoal.fleet': 'shop' };

const service = (labels: object, image = 'v1') =>
  ({ spec: { labels, task: { container: { image } } } }) as ServiceObject;
const release = (atMs: number, outcome: string, kind = 'deploy') =>
  ({ atMs, outcome, origin: { kind }, services: [service({})] }) as unknown as Release;
const run = (createdAtMs: number, state = 'failed') =>
  ({ createdAtMs, status: { state } }) as TaskObject;

const FAILED = [release(10, 'succeeded'), release(20, 'failed')];
const ROLLED_BACK = [...FAILED, release(30, 'succeeded', 'rollback')];

t.test('a run is withdrawn with its release', async (t) => {
  for (const [name, expected, labels, task, releases, image] of [
    ['after a rollback', true, ONCE, run(21), ROLLED_BACK],
    ['a server', false, {}, run(21), ROLLED_BACK],
    ['a run that the rollback has started', false, ONCE, run(31), ROLLED_BACK],
    ['a run that continues', false, ONCE, run(21, 'running'), ROLLED_BACK],
    ['a stack that nobody has rolled back', false, ONCE, run(21), FAILED],
    ['a site that has its earlier release', true, OF_FLEET, run(21), FAILED],
    ['a site that has a part of the failed one', false, OF_FLEET, run(21), FAILED, 'v2'],
    ["a site's first release", false, OF_FLEET, run(21), FAILED.slice(1)],
  ] as const) {
    const own = service(labels);
    t.equal(isWithdrawnRun(own, [task], releases, [own, service({}, image)]), expected, name);
  }
});

t.test('the failure of a withdrawn run is a note', async (t) => {
  const failed = makeService([makeTask('failed', 600, { desiredState: 'shutdown' })]);
  const list = (isWithdrawnRun: boolean) =>
    findProblems(makeFacts({}, { services: [{ ...failed, isWithdrawnRun }] })).problems.map(
      ({ code, severity }) => `${code} ${severity}`,
    );
  t.strictSame([list(false), list(true)], [['tasks_missing failure'], ['tasks_missing note']]);
});
