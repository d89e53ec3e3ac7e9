import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { findChecksum } from '../../src/setup/core/checksums.ts';
import { scratch } from '../cli/shoal.ts';
import { skipUnless } from '../support/prerequisites.ts';

/** Makes a home folder, and releases whose command only prints its version. */
function prepare(t: Test) {
  const home = scratch(t);
  const { PATH } = process.env;
  const env = { HOME: home, PATH: `${home}/tools:${PATH}` };
  const sh = (script: string) =>
    spawnSync('sh', ['-ec', script], { cwd: home, env, encoding: 'utf8' });
  const install = (version: number) =>
    sh(`mkdir -p package/bin; printf '#!/bin/sh\necho shoal ${version}\n' >package/bin/shoal
      chmod +x package/bin/shoal; tar -czf shoal-1.tgz package; sha256sum shoal-1.tgz >SHA256SUMS
      sh '${packageRoot()}/install.sh' .`);
  /** Runs a line before the new tree gets its place. */
  const beforeRename = (line: string) => {
    mkdirSync(join(home, 'tools'), { recursive: true });
    const script = `#!/bin/sh\ncase $1 in */.shoal-*/shoal) ${line} ;; esac\nexec /bin/mv "$@"\n`;
    writeFileSync(join(home, 'tools/mv'), script, { mode: 0o755 });
  };
  return { home, sh, install, beforeRename };
}

t.test(
  'a checkout by Git for Windows keeps the line ends',
  { skip: skipUnless('git') },
  async (t) => {
    const source = `'${packageRoot()}'`;
    const result = prepare(t).sh(`git init -q; cp ${source}/.gitattributes ${source}/install.sh .
    git add .; rm install.sh; git -c core.autocrlf=true checkout -q install.sh
    cmp install.sh ${source}/install.sh`);
    t.has(result, { status: 0, stdout: '' });
  },
);

t.test('install.sh replaces only what it has installed', async (t) => {
  for (const [path, make] of [
    ['lib/shoal', 'mkdir lib/shoal; echo mine >lib/shoal/work'],
    ['lib/shoal', 'ln -s nowhere lib/shoal'],
    ['bin/shoal', 'echo mine >bin/shoal'],
    ['bin/shoal', 'ln -s ../releases/1/bin/shoal bin/shoal'],
  ] as const) {
    const { sh, install } = prepare(t);
    const list = () => sh("find .local -printf '%p %i %l\\n'").stdout;
    sh(`mkdir -p .local/bin .local/lib; cd .local; ${make}`);
    const before = list();
    t.match(install(1), { status: 1, stderr: `/.local/${path} is not from this script: remove` });
    t.equal(list(), before, make);
  }
});

t.test('neither a signal nor a failed rename leaves the user without a client', async (t) => {
  const { home, sh, install, beforeRename } = prepare(t);
  t.has(install(1), { status: 0, stderr: '' });
  beforeRename('kill -TERM $PPID $$');
  t.has(install(2), { status: 0, stderr: '' });
  t.equal(sh('.local/bin/shoal').stdout, 'shoal 2\n');
  beforeRename('exit 1');
  t.has(install(3), { status: 1 });
  t.equal(sh('.local/bin/shoal').stdout, 'shoal 2\n');
  t.strictSame(readdirSync(join(home, '.local/lib')), ['shoal']);
});

t.test('install.sh and node add read all forms of SHA256SUMS', async (t) => {
  const { home, sh, install } = prepare(t);
  install(1);
  const sum = sh('cut -c1-64 SHA256SUMS').stdout.trim();
  const run = (list: Buffer) => {
    writeFileSync(join(home, 'SHA256SUMS'), list);
    return sh(`cp '${packageRoot()}/install.sh' .; sh install.sh`);
  };
  for (const list of [
    Buffer.from(`\ufeff${sum} *./shoal-1.tgz \r\n`),
    Buffer.from(`# sums\nSHA256 (shoal-1.tgz) = ${sum}`),
    Buffer.from(`${sum.toUpperCase()}  shoal-1.tgz\r\n`),
  ]) {
    t.has(run(list), { status: 0, stderr: '' });
    t.equal(findChecksum(list.toString(), 'shoal-1.tgz'), sum);
    t.equal(findChecksum(list.toString(), '1.tgz'), undefined);
  }
  t.match(run(Buffer.from(`${'0'.repeat(64)} *shoal-1.tgz`)), { status: 1, stderr: /is wrong/ });
});
