import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { FULL_VERSION } from '../../src/base/io/build-info.ts';
import { supplyPackages } from '../../src/setup/supply.ts';
import { scratch } from '../e2e/support/lab.ts';
import { serveFolder } from '../support/file-server.ts';
import { bash, installOptions, writeNodeMirror } from './install.ts';

t.test('the builder compiles for the other architecture', installOptions(), async (t) => {
  const folder = scratch(t);
  await writeNodeMirror(folder);
  const before = process.env;
  t.teardown(() => {
    process.env = before;
  });
  process.env = {
    ...before,
    NODE_OPTIONS: '',
    NODEJS_ORG_MIRROR: await serveFolder(t, folder),
    SHOAL_BUILDER: join(folder, 'no-engine.sock'),
    XDG_CACHE_HOME: folder,
  };
  const need = { format: 'tar', architecture: 'arm64', fileName: '' } as const;
  const [one] = await supplyPackages(need, undefined, () => {});
  t.has(one, { version: FULL_VERSION, architecture: 'arm64' });
  t.strictSame(one?.missingParts, []);
  writeFileSync(join(folder, 'package'), (await one?.pack())?.bytes ?? '');
  const headers = await bash(`cd ${folder}; tar -xf package
    readelf -h shoal/build/arm64/* shoal/node_modules/koffi/build/koffi/*/* | grep Machine`);
  t.match(headers, /^( +Machine: +AArch64\n){4}$/);
});
