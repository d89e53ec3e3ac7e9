import t from 'tap';
import { changeAt, makeOverview, makeProblem } from '../../cli/overviews.ts';
import { CalmChecker } from './checker.ts';
import { STRAY_TARGET } from './stack.ts';

const healthy = makeOverview(3, 1);

/** Returns the names of the results that fail, after a healthy run and `more`. */
function checkAfter(more: (checker: CalmChecker) => void, said: string[] = []): string[] {
  const checker = new CalmChecker((text) => said.push(text));
  checker.notePoll(healthy);
  for (const client of 'abc')
    checker.noteCounts({ client, counts: { web: { answered: 9, failed: 1 } } });
  more(checker);
  return checker.results().flatMap(({ name, isGood }) => (isGood ? [] : name));
}

t.test('a failure fails the run, also if it has gone, and a warning does not', async (t) => {
  const said: string[] = [];
  const poll = (severity: 'failure' | 'warning') => (checker: CalmChecker) => {
    const overview = { ...healthy, problems: [makeProblem({ severity })] };
    for (const one of [overview, overview, healthy]) checker.notePoll(one);
  };
  t.strictSame(checkAfter(poll('failure'), said), ['failures in status']);
  t.match(said, { length: 2, 0: /^FAILURE tasks_crashing of service1: /, 1: /^gone: FAILURE/ });
  t.strictSame(checkAfter(poll('warning')), []);
});

t.test('so do a rollback, a failed deployment, and a run that proves nothing', async (t) => {
  const services = changeAt(healthy.services, 0, { update: 'rollback_started' });
  const counts = { [STRAY_TARGET]: { answered: 1, failed: 9 }, api: { answered: 1, failed: 1 } };
  t.strictSame(
    checkAfter((checker) => {
      checker.notePoll({ ...healthy, services });
      checker.notePoll(undefined);
      checker.noteDeployment('update', 'timed out');
      checker.noteCounts({ client: 'd', counts });
    }),
    ['rollbacks', 'failed deployments', 'polls', STRAY_TARGET, 'api'],
  );
});
