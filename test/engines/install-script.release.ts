import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { BUILD_INFO } from '../../src/base/io/build-info.ts';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { ARCHITECTURES } from '../../src/setup/core/checks.ts';
import { readPackage } from '../../src/setup/package.ts';
import { scratch } from '../e2e/support/lab.ts';
import { createHome } from '../e2e/support/newcomer.ts';
import { SshHosts } from '../e2e/support/ssh-hosts.ts';
import { serveFolder } from '../support/file-server.ts';
import { bash, installOptions, writeNodeMirror } from './install.ts';

t.test('a release installs from any address, and sets up a host', installOptions(), async (t) => {
  const [mirror, folder] = [scratch(t), scratch(t)];
  await writeNodeMirror(mirror);
  const address = await serveFolder(t, folder);
  const out = join(folder, 'v1');
  await bash(`cd ${packageRoot()}; npm run release -- --out ${out} --url ${address}/v1`, {
    NODEJS_ORG_MIRROR: await serveFolder(t, mirror),
    DPKG_DEB_COMPRESSOR_TYPE: 'none',
  });
  const { version } = BUILD_INFO;
  const files = ARCHITECTURES.flatMap(({ name, debian }) => [
    `shoal-${version}+node-linux-${name}.tar.gz`,
    `shoal_${version}_${debian}.deb`,
  ]);
  const listed = [...files, `shoal-${version}.tgz`, 'install.sh'];
  t.strictSame(readdirSync(out).sort(), [...listed, 'SHA256SUMS'].sort());
  const checked = await bash(`cd ${out}; sha256sum -c SHA256SUMS`);
  t.strictSame(checked.trim().split('\n').sort(), listed.map((name) => `${name}: OK`).sort());
  t.strictSame(
    (await readPackage(join(out, files[2] ?? ''))).missingParts,
    [],
    'arm64 is complete',
  );

  const { home, exports } = await createHome(t);
  const install = `${exports}; rm ${home}/system/node; curl -fsSL ${address}/v1/install.sh | sh`;
  t.match(await bash(install), /^Installed shoal /, 'Linux needs no Node');

  const site = await SshHosts.boot(t);
  await site.add('a');
  const { code, stdout, stderr } = await site.run(`${exports}; shoal node add root@a`);
  t.equal(code, 0, stderr);
  t.notMatch(stdout + stderr, /built without/, 'the agent is complete');
});
