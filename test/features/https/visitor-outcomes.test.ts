import t from 'tap';
import { VisitorOutcomes } from '../../../src/features/https/core/visitor-outcomes.ts';

/** Each request is `client path status`, a second after the one before. Returns the outcome of the last one. */
function visit(requests: string, hasHeuristics = true, site = new VisitorOutcomes()) {
  const outcomes = requests.split(', ').map((line, at) => {
    const [client = '', path = '', status] = line.split(' ');
    const request = { client, path, status: Number(status), method: 'GET', host: 'shop.test' };
    return site.classify(request, { path: '/' }, hasHeuristics, 1000 * at);
  });
  return outcomes.at(-1);
}

t.test('a response is judged by what the site has served before', async (t) => {
  for (const [name, requests, outcome] of [
    ['one client polls a broken path', 'a / 200, b /x 500, b /x 500', undefined],
    ['that used to work', 'b /x 200, b /x 500, a / 200, b /x 500', undefined],
    ['and nothing has worked since', 'b /x 200, a / 200, b /x 500, b /x 500', 'error'],
    ['or ever', 'b /x 500, b /x 500', 'error'],
    ['other visitors fail too', 'a / 200, b /x 500, a / 500, b /x 500, b /x 500', 'error'],
    ['the front page fails', 'a /x 200, b / 500, b / 500', 'error'],
    ['the front page is lost', 'a / 200, a / 400', 'rejected'],
    ['for new visitors', 'a / 200, b / 403, c / 403', 'rejected'],
    ['with its icon', 'a / 200, a / 400, a /icon 400', undefined],
    [
      'all pages are lost',
      'a /x 200, a /y 200, a /z 200, a /x 404, a /y 404, a /z 404',
      'rejected',
    ],
    ['one page was deleted', 'a /x 200, a /x 404, b /x 404', 'answered'],
    ['an API without a front page', 'a /x 200, a / 404, b / 404', 'answered'],
    ['a token has expired', 'a / 200, a / 401, b / 401', 'answered'],
    ['a bot is banned', 'a / 200, b / 403, b / 403', 'answered'],
    ['a former visitor is banned', 'b / 200, b / 403, a / 200, b / 403', undefined],
    ['the site has moved', 'a / 200, a / 301, a / 301', 'answered'],
  ] as const)
    t.equal(visit(requests), outcome, name);
});

t.test('without heuristics a maintenance page is healthy, and a crash is not', async (t) => {
  const evaluate = (hasHeuristics: boolean) =>
    [503, 403, 502].map((status) => visit(`a / 200, a / ${status}`, hasHeuristics));
  t.strictSame(evaluate(true), ['error', 'rejected', 'error']);
  t.strictSame(evaluate(false), ['answered', 'answered', 'error']);
});

t.test('a run of redirects is probed, and fails only if it is a loop', async (t) => {
  const site = new VisitorOutcomes();
  const redirect = (count: number) => visit(Array(count).fill('a / 302').join(', '), true, site);
  t.strictSame([redirect(4), site.takeLoopProbe(0)], ['answered', false]);
  t.strictSame([redirect(1), site.takeLoopProbe(0)], ['answered', true]);
  site.isLooping = true;
  t.strictSame(
    [redirect(5), site.takeLoopProbe(29_999), site.takeLoopProbe(30_000)],
    ['looping', false, true],
  );
  t.equal(visit('a / 200, a /old 301', true, site), 'answered');
});
