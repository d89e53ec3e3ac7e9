import { readFileSync } from 'node:fs';
import t from 'tap';
// biome-ignore lint/correctness/useImportExtensions: The file is not compiled from TypeScript.
import { ALLOWED_SKIPS, listSuite, SHORT_LABS, testFilesOf } from '../../scripts/suites.mjs';

t.test('the two commands of CI run every test file once', async (t) => {
  t.strictSame([...listSuite('usual'), ...listSuite('long')].sort(), testFilesOf('test'));
  t.match(readFileSync('.ci/run', 'utf8'), /^npm test .*^npm run test:labs /ms);
});

t.test('the lists name only what exists', async (t) => {
  const usual = listSuite('usual');
  for (const file of Object.values(SHORT_LABS)) t.ok(usual.includes(file), file);
  for (const [file, reason] of Object.entries(ALLOWED_SKIPS))
    t.ok(readFileSync(file, 'utf8').includes(reason), reason);
});
