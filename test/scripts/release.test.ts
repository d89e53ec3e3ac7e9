import { readFileSync } from 'node:fs';
import t from 'tap';
import { NODE_MAJOR } from '../../scripts/package/node.mjs';
import { BUILDER_IMAGE } from '../../src/tools/setup/supply.js';
import { run } from '../e2e/support/process.js';
import { toolFolder } from '../support/tools.js';

const WORKFLOW = '.github/workflows/release.yml';
const actionlint = toolFolder('actionlint');

t.test(
  'actionlint accepts the workflow',
  { skip: !actionlint && 'needs actionlint' },
  async (t) => {
    t.has(await run([`${actionlint}/bin/actionlint`, WORKFLOW]), { code: 0, stdout: '' });
  },
);

t.test('downloads, containers and the workflow have one line of Node', async (t) => {
  const image = `node:${NODE_MAJOR}-bookworm`;
  t.equal(BUILDER_IMAGE, `docker.io/library/${image}`);
  t.match(readFileSync(WORKFLOW, 'utf8'), `container: ${image}\n`);
});
