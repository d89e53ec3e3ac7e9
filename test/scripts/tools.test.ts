import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { installTool, TOOLS } from '../../scripts/tools.mjs';

t.test('every conda package has an exact version', async (t) => {
  const specs = Object.values(TOOLS).flatMap(({ conda }) => conda);
  t.strictSame(
    specs.filter((spec) => !/^[\w-]+==\d[\d.]*$/.test(spec)),
    [],
  );
});

t.test('a tool is reinstalled after a changed pin or a failed installation', async (t) => {
  const cache = t.testdir();
  const fake = '#!/bin/sh\nmkdir "$5"; echo "$8" >>"$0.log"; [ "$8" != a==404 ]';
  writeFileSync(join(cache, 'micromamba'), fake, { mode: 0o755 });
  process.env['PATH'] = `${cache}:${process.env['PATH']}`;
  t.capture(process.stderr, 'write');
  const install = (spec: string) => installTool('a', { conda: [spec] }, cache);
  for (const spec of ['a==1', 'a==1', 'a==2']) install(spec);
  t.throws(() => install('a==404'), /Command failed/);
  install('a==2');
  t.equal(readFileSync(join(cache, 'micromamba.log'), 'utf8'), 'a==1\na==2\na==404\na==2\n');
});
