import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { readBundleManifest } from '../../scripts/setup/bundle.mjs';
import { packageRoot } from '../../src/base/io/package-root.ts';

// V8 keeps a bundle's source in memory, and one character beyond Latin-1 doubles its size. esbuild escapes such
// characters in strings, but not in regular expressions: write them as `\uXXXX` there.
t.test('every bundle fits in one byte per character', async (t) => {
  const bundles = readBundleManifest().outputs.filter((path) => path.endsWith('.cjs'));
  t.ok(bundles.includes('dist/run-cli.cjs'));
  for (const path of bundles) {
    const source = readFileSync(join(packageRoot(), path), 'utf8');
    const at = source.search(/[\u0100-\uffff]/);
    t.equal(at < 0 ? '' : source.slice(Math.max(0, at - 40), at + 10), '', path);
  }
});
