import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { testFilesOf } from '../../scripts/suites.mjs';
import { installTool, RELEASE_PACKAGES, TOOLS } from '../../scripts/tools.mjs';
import { packageRoot } from '../../src/base/io/package-root.ts';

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

// A skip fails CI, but only on the commits whose rotation reaches that file.
t.test('no test outside the release needs a tool that only a release installs', async (t) => {
  const releaseOnly = [
    ...Object.keys(TOOLS).filter((name) => TOOLS[name]?.isForRelease),
    ...RELEASE_PACKAGES.split(/\s+/),
  ];
  const found = testFilesOf('test').flatMap((file) => {
    const text = readFileSync(join(packageRoot(), file), 'utf8');
    const needs =
      text.match(/(?:skipUnless\(|toolFolder\(|needsTool\(|TOOLS_CACHE\b)[^);]*/g) ?? [];
    // Helpers export the path of a tool as a constant with its name in upper case.
    const words = needs.flatMap((need) => need.toLowerCase().split(/[^\w.+-]+/));
    return releaseOnly.filter((name) => words.includes(name)).map((name) => `${file}: ${name}`);
  });
  t.strictSame(found, []);
});
