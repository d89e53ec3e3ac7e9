import t from 'tap';
import { FILE_REMOVERS } from '../../src/features/files.ts';
import { NODE_FEATURES } from '../../src/features/node.ts';

t.test('a lab removes the files of every feature', async (t) => {
  const hooks = NODE_FEATURES.flatMap(({ removeFiles }) => removeFiles ?? []);
  t.strictSame(FILE_REMOVERS, hooks);
});
