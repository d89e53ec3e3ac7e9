import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import t, { type Test } from 'tap';
import { FULL_VERSION } from '../../src/base/io/build-info.ts';
import { builtProgram, NATIVE_PARTS } from '../../src/base/io/package-root.ts';
import { ARCHITECTURES } from '../../src/setup/core/checks.ts';
import type { Package } from '../../src/setup/package.ts';
import { BUILDER_IMAGE, supplyPackages } from '../../src/setup/supply.ts';
import { scratch } from '../cli/shoal.ts';
import { exactly } from '../support/exactly.ts';
import { serveFolder } from '../support/file-server.ts';
import { encodeTar } from '../support/tar.ts';

/** The running program cannot serve this architecture. */
const OTHER = ARCHITECTURES.find(({ name }) => name !== process.arch)!;
const NEED = {
  format: 'tar',
  architecture: OTHER.name,
  fileName: `shoal-0.6.0+node-linux-${OTHER.name}.tar.gz`,
} as const;
const DEB = { ...NEED, format: 'deb', fileName: `shoal_0.6.0_${OTHER.debian}.deb` } as const;

const packFiles = (files: Record<string, string | Buffer>) =>
  encodeTar(
    Object.entries(files).map(([name, text]) => ({
      name: `shoal/${name}`,
      mode: 0o755,
      content: Buffer.from(text),
    })),
  );
const BINARIES = {
  'bin/node': Buffer.alloc(20).fill(OTHER.elfMachine, 18, 19),
  ...Object.fromEntries(NATIVE_PARTS.map((name) => [`build/${OTHER.name}/${name}`, 'GLIBC_2.34'])),
};

/** Returns a folder that is the whole PATH, so that no real engine is found. */
function isolate(t: Test): string {
  const folder = scratch(t);
  const before = { ...process.env };
  t.teardown(() => void Object.assign(process.env, before));
  Object.assign(process.env, {
    PATH: folder,
    XDG_CACHE_HOME: folder,
    NODE_OPTIONS: '',
    SHOAL_RELEASE_URL: '',
    SHOAL_BUILDER: `${folder}/engine.sock`,
  });
  return folder;
}

t.test("a release's file is taken only with its listed checksum", async (t) => {
  const folder = isolate(t);
  const publish = (name: string, content: Buffer | string, listed = content) => {
    writeFileSync(join(folder, name), content);
    const sum = createHash('sha256').update(listed).digest('hex');
    writeFileSync(join(folder, 'SHA256SUMS'), `${'0'.repeat(64)}  other\n${sum}  ${name}\n`);
  };
  const find = (need: typeof NEED | typeof DEB = NEED) => supplyPackages(need, undefined, () => {});
  const tarball = gzipSync(packFiles({ ...BINARIES, 'package.json': '{"version": "0.6.0"}' }));

  t.strictSame(await find(DEB), [], 'only a release has a .deb');
  for (const address of [folder, `${await serveFolder(t, folder)}/`]) {
    process.env['SHOAL_RELEASE_URL'] = address;
    publish(NEED.fileName, tarball);
    const [one] = await find();
    t.has(one, { version: '0.6.0', architecture: OTHER.name, missingParts: exactly([]) });
    t.strictSame((await one?.pack())?.bytes, tarball);
    await t.rejects(
      find(DEB),
      /SHA256SUMS does not list shoal_0.6.0_\w+.deb: set SHOAL_RELEASE_URL/,
    );
    publish(NEED.fileName, tarball, 'another');
    await t.rejects(find(), /no host was changed, because the SHA-256 of \S+ is wrong/);
    publish(NEED.fileName, 'text');
    await t.rejects(find(), /is not a Shoal package/);
    rmSync(join(folder, NEED.fileName));
    await t.rejects(find(), /tar.gz cannot be read \((status 404|ENOENT)/);
    publish(DEB.fileName, '!<arch>\n');
    t.has(await find(DEB), [{ format: 'deb' }]);
  }
});

t.test('an engine builds the binaries once, and its failure stops the command', async (t) => {
  const folder = isolate(t);
  writeFileSync(join(folder, 'result'), packFiles(BINARIES));
  const setEngine = (script: string) =>
    writeFileSync(
      join(folder, 'docker'),
      `#!/bin/sh\nPATH=/usr/bin:/bin; cd ${folder}
      case $1 in pull) echo "$@" >arguments; exit 1 ;; run) ${script} ;; esac`,
      { mode: 0o755 },
    );
  const find = () => supplyPackages(NEED, undefined, () => {});

  setEngine('exit 1');
  const said: string[] = [];
  const planned = await supplyPackages(NEED, undefined, (line) => said.push(line), true);
  t.has(planned, [{ version: FULL_VERSION, architecture: OTHER.name }]);
  t.match(said, [/^Would get \S+ from a build in a container of docker/]);
  t.notOk(existsSync(join(folder, 'arguments')), 'a dry run neither pulls nor builds');

  setEngine(`echo half; printf "no route\\nSee 'docker run --help'.\\n" >&2; exit 125`);
  await t.rejects(find(), /the build in a container of docker .* failed \(no route\): correct/);
  t.notOk(existsSync(join(folder, 'shoal')), 'nothing is kept');

  setEngine('echo "$@" >>arguments; cat >script; cat result');
  const [built] = await find();
  t.has(built, { version: FULL_VERSION, architecture: OTHER.name, glibc: '2.34' });
  t.strictSame(built?.missingParts, []);
  const read = (name: string) => readFileSync(join(folder, name), 'utf8');
  t.match(read('arguments'), `${BUILDER_IMAGE} node --input-type=module - ${OTHER.name} container`);
  t.match(read('arguments'), `pull ${BUILDER_IMAGE}\nrun `, 'a pull comes first, and may fail');
  t.ok(read('script') === readFileSync(builtProgram('build-binaries.mjs'), 'utf8'), 'the builder');

  setEngine('exit 1');
  const [again] = await find();
  t.equal((await again?.pack())?.sha256, (await built?.pack())?.sha256, 'an upload can be reused');
});

t.test(
  'without an engine the builder needs a compiler, and checks the Node that it gets',
  async (t) => {
    const folder = isolate(t);
    const name = `node-v26.1.0-linux-${OTHER.name}.tar.gz`;
    mkdirSync(join(folder, 'latest-v26.x'));
    writeFileSync(join(folder, 'latest-v26.x/SHASUMS256.txt'), `${'0'.repeat(64)}  ${name}\n`);
    writeFileSync(join(folder, 'latest-v26.x', name), 'changed');
    process.env['NODEJS_ORG_MIRROR'] = await serveFolder(t, folder);
    for (const isDryRun of [false, true])
      await t.rejects(
        supplyPackages(NEED, undefined, () => {}, isDryRun),
        /cannot compile for Linux on \w+: start Docker or podman, or pass --package or SHOAL_RELEASE_URL/,
      );
    writeFileSync(join(folder, `${OTHER.machine}-linux-gnu-g++`), '#!/bin/sh\n', { mode: 0o755 });
    const said: string[] = [];
    await t.rejects(
      supplyPackages(NEED, undefined, (text) => said.push(text)),
      /the build on this machine failed \(the SHA-256 of \S+\.tar\.gz is wrong\)/,
    );
    t.match(said, [/^note: no container engine was found/, /^Getting \S+ from a build on this/]);
  },
);

t.test('the running program is used only if it is complete', async (t) => {
  isolate(t);
  const said: string[] = [];
  const supply = (own: Package) => supplyPackages(NEED, own, (line) => said.push(line));
  const complete = { missingParts: [] } as unknown as Package;
  const lesser = { ...complete, missingParts: NATIVE_PARTS };
  t.equal((await supply(complete))[0], complete);
  t.strictSame(said, []);
  await t.rejects(supply(lesser), /cannot compile for Linux on \w+: start Docker or podman/);
  process.env['SHOAL_RELEASE_URL'] = scratch(t);
  await t.rejects(supply(lesser), /SHA256SUMS cannot be read/);
  await supplyPackages(NEED, lesser, (line) => said.push(line), true);
  t.equal(said.at(-1), `Would get ${NEED.fileName} from ${process.env['SHOAL_RELEASE_URL']}`);
});
