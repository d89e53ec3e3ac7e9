import t from 'tap';
import { ImportGraph } from '../../scripts/import-graph.mjs';

t.test('the graph follows run-time references, also to a deleted file', async (t) => {
  const sources = {
    'src/index.ts': "export * from './gone.js'; import './main.js';",
    'src/main.ts': "await import ('./index.js');",
    'src/pool.ts': "new Worker(new URL('./gone.js', base));",
    'src/types.ts': "import type {\n  A,\n} from './gone.js';",
    'test/cli.ts': "spawn(join(root, 'dist/main.js'));",
  };
  t.strictSame(
    [...new ImportGraph(new Map(Object.entries(sources))).allDependents('src/gone.ts')].sort(),
    ['src/index.ts', 'src/main.ts', 'src/pool.ts', 'test/cli.ts'],
  );
});
