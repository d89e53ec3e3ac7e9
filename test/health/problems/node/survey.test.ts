import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { Survey } from '../../../../src/health/problems/node/survey.ts';
import { makeReport } from '../facts.ts';

t.test('a survey of 200 nodes is bounded, shared, and not held up by silent ones', async (t) => {
  const ids = Array.from({ length: 200 }, (_, i) => `n${i}`);
  const answers: Record<string, { status: number; json: unknown }> = {
    n1: { status: 404, json: {} },
    n2: { status: 200, json: { version: 7 } },
    n3: { status: 403, json: {} },
  };
  const silent: (() => void)[] = [];
  const asked: string[] = [];
  let [open, openMax] = [0, 0];
  const survey = new Survey(async (id, path) => {
    asked.push(`${id} ${path}`);
    openMax = Math.max(openMax, ++open);
    await (id.endsWith('0')
      ? new Promise<void>((resolve) => silent.push(resolve))
      : setImmediate());
    open -= 1;
    return answers[id] ?? { status: 200, json: makeReport() };
  }, true);
  // The survey's own timers do not keep a process alive.
  const alive = setInterval(() => {}, 1000);
  t.teardown(() => clearInterval(alive));

  const [first] = await Promise.all([survey.ask(ids), survey.ask(ids)]);
  t.equal(openMax, 64);
  t.equal(asked.length, 200, 'each node is asked once');
  t.strictSame(
    ['n0', 'n1', 'n2', 'n3', 'n199'].map((id) => first.get(id)?.answer),
    ['none', 'none', 'none', 'none', 'full'],
  );
  const second = survey.ask(['n0', 'n10']);
  t.ok(await Promise.race([second, setImmediate(false)]), 'nobody waits for them again');
  t.equal(asked.length, 200);

  for (const answer of silent) answer();
  await setImmediate();
  t.equal((await survey.ask(['n0'])).get('n0')?.answer, 'full', 'a late answer is used');
});
