import { readFileSync } from 'node:fs';
import t from 'tap';
import { parse } from 'yaml';
import { NODE_MAJOR } from '../../scripts/package/node.mjs';
import { BUILDER_IMAGE } from '../../src/setup/supply.ts';
import { run } from '../e2e/support/process.ts';
import { toolFolder } from '../support/tools.ts';

const WORKFLOW = '.github/workflows/release.yml';
const TEST_WORKFLOW = '.github/workflows/test.yml';
const SCHEDULED_WORKFLOW = '.github/workflows/all.yml';
const actionlint = toolFolder('actionlint');

t.test(
  'actionlint accepts the workflows',
  { skip: !actionlint && 'needs actionlint' },
  async (t) => {
    t.has(
      await run([`${actionlint}/bin/actionlint`, WORKFLOW, TEST_WORKFLOW, SCHEDULED_WORKFLOW]),
      {
        code: 0,
        stdout: '',
      },
    );
  },
);

t.test('downloads, containers and the workflow have one line of Node', async (t) => {
  const image = `node:${NODE_MAJOR}-bookworm`;
  t.equal(BUILDER_IMAGE, `docker.io/library/${image}`);
  t.match(readFileSync(WORKFLOW, 'utf8'), `container: ${image}\n`);
});

t.test('publishing depends on the tests', async (t) => {
  const { jobs } = parse(readFileSync(WORKFLOW, 'utf8'));
  t.strictSame(jobs.publish.needs, ['test', 'build']);
  t.equal(jobs.test.uses, `./${TEST_WORKFLOW}`);
});

t.test('all tests run on a schedule', async (t) => {
  const { on, jobs } = parse(readFileSync(SCHEDULED_WORKFLOW, 'utf8'));
  t.equal(on.schedule.length, 1);
  t.ok(jobs.all.steps.some(({ run }: { run?: string }) => run?.includes('npm test -- --all')));
});
