import t from 'tap';
import { changeAt, makeOverview, makeProblem } from '../../cli/overviews.js';
import { CalmJudge } from './judge.js';
import { STRAY_TARGET } from './stack.js';

const healthy = makeOverview(3, 1);

/** Returns the names of the results that fail, after a healthy run and `more`. */
function judgeAfter(more: (judge: CalmJudge) => void, said: string[] = []): string[] {
  const judge = new CalmJudge((text) => said.push(text));
  judge.notePoll(healthy);
  for (const client of 'abc')
    judge.noteCounts({ client, counts: { web: { answered: 9, failed: 1 } } });
  more(judge);
  return judge.results().flatMap(({ name, isGood }) => (isGood ? [] : name));
}

t.test('a failure fails the run, also if it has gone, and a warning does not', async (t) => {
  const said: string[] = [];
  const poll = (severity: 'failure' | 'warning') => (judge: CalmJudge) => {
    const overview = { ...healthy, problems: [makeProblem({ severity })] };
    for (const one of [overview, overview, healthy]) judge.notePoll(one);
  };
  t.strictSame(judgeAfter(poll('failure'), said), ['failures in status']);
  t.match(said, { length: 2, 0: /^FAILURE tasks_crashing of service1: /, 1: /^gone: FAILURE/ });
  t.strictSame(judgeAfter(poll('warning')), []);
});

t.test('so do a rollback, a failed deployment, and a run that proves nothing', async (t) => {
  const services = changeAt(healthy.services, 0, { update: 'rollback_started' });
  const counts = { [STRAY_TARGET]: { answered: 1, failed: 9 }, api: { answered: 1, failed: 1 } };
  t.strictSame(
    judgeAfter((judge) => {
      judge.notePoll({ ...healthy, services });
      judge.notePoll(undefined);
      judge.noteDeployment('update', 'timed out');
      judge.noteCounts({ client: 'd', counts });
    }),
    ['rollbacks', 'failed deployments', 'polls', STRAY_TARGET, 'api'],
  );
});
