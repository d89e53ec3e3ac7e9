import t from 'tap';
import { chooseTaskOomScore } from '../../src/base/io/oom-score.ts';

t.test('a task inherits no protection, and ranks above an agent that has none', async (t) => {
  const agents = [-1000, -999, -100, 0, 800, 1000];
  t.strictSame(
    agents.map((score) => chooseTaskOomScore(score)),
    [0, 0, 400, 500, 1000, 1000],
  );
});
