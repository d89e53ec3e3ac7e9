import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import type { Route } from '../../src/api/index.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { updateLimits } from './limits.ts';
import { listProblems, listRoutes, replaceTable, UNDESCRIBED } from './tables.ts';

t.test('the generated references are current', { skip: skipUnless('lab') }, async (t) => {
  const program = fileURLToPath(new URL('update.ts', import.meta.url));
  const args = [...process.execArgv, program, '--check'];
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  t.equal(status, 0, stderr.trim() || "'npm run docs' would change nothing");
});

t.test('an update keeps descriptions, marks new routes and drops removed ones', async (t) => {
  const page = (...rows: string[]) =>
    [
      'Before.\n\n<!-- The table below is updated by `npm run docs`. -->\n',
      '| route | least role | open to other nodes | what it does |\n|---|---|---|---|',
      ...rows,
      '\n<!-- End of the table. -->\n\nAfter.',
    ].join('\n');
  const routes = [
    { method: 'POST', path: '/shoal/v1/reload' },
    { method: 'GET', path: '/shoal/v1/host' },
    { method: 'GET', path: '/info' },
  ] as Route[];
  const before = page(
    '| `GET /host` | admin | no | Takes a \\| b. |',
    '| `GET /gone` | admin | no | Is gone. |',
  );
  t.equal(
    replaceTable(before, listRoutes({ routes, metrics: [] }, before, 'users')),
    page(
      '| `GET /host` | viewer | managers | Takes a \\| b. |',
      '| `POST /reload` | admin | no | UNDESCRIBED |',
    ),
  );
});

t.test("the user's reference omits the routes that only agents use", async (t) => {
  const routes = ['node-report', 'status'].map((name) => ({
    method: 'GET',
    path: `/shoal/v1/${name}`,
  })) as Route[];
  const list = (audience: 'users' | 'agents') =>
    listRoutes({ routes, metrics: [] }, '', audience)
      .slice(1)
      .map(([name]) => name);
  t.strictSame([list('users'), list('agents')], [['`GET /status`'], ['`GET /node-report`']]);
});

t.test("an update corrects a problem's severity, keeps its text and marks new codes", async (t) => {
  const [, first, second] = listProblems('| `swarm_state` | note | The node is locked. |');
  t.strictSame(first, ['`swarm_state`', 'failure', 'The node is locked.']);
  t.equal(second?.[2], UNDESCRIBED);
});

t.test('an update corrects a limit, and misses a row that is gone', async (t) => {
  const page = readFileSync('docs/reference/limits.md', 'utf8');
  t.equal(updateLimits(page.replace(/^\| nodes \|.*/m, '| nodes | 3 |')), page);
  t.throws(() => updateLimits(page.replace('| nodes |', '| hosts |')), /a row 'nodes'/);
});
