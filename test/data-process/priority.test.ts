import t from 'tap';
import { chooseNice } from '../../src/data-process/priority.js';

t.test("the operator's nice value for the agent also applies to the data process", async (t) => {
  const byPhase = (agentNice: number) =>
    (['loading', 'serving', 'recovering'] as const).map((phase) => chooseNice(phase, agentNice));
  t.strictSame(byPhase(0), [0, -10, -20]);
  t.strictSame(byPhase(5), [5, 5, 5], 'lowered: no boost');
  t.strictSame(byPhase(-5), [-5, -10, -20], 'raised a little: no less than the default');
  t.strictSame(byPhase(-15), [-15, -15, -20]);
});
