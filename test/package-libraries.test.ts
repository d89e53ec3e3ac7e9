import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../src/base/io/package-root.ts';
import { must, run } from './e2e/support/process.ts';
import { skipUnless } from './support/prerequisites.ts';

const skip = skipUnless('g++');
const scripts = join(packageRoot(), 'scripts');
const { formatNeeds, parseNeeds, unmetNeeds } = await import(
  join(scripts, 'package/libraries.mjs')
);

t.test('symbol versions become versions of packages', async (t) => {
  const cases = [
    ['GLIBC_2.2.5 GLIBC_2.34 GLIBC_2.9', 'libc6 (>= 2.34)', true],
    ['GLIBC_2.35', 'libc6 (>= 2.35)', true],
    ['GLIBC_2.38', 'libc6 (>= 2.38)', false],
    ['GLIBC_2.17 GLIBC_ABI_DT_RELR', 'libc6 (>= 2.36)', false],
    ['GLIBCXX_3.4 GLIBCXX_3.4.29 CXXABI_1.3.9', 'libstdc++6 (>= 11)', true],
    ['GLIBCXX_3.4.30', 'libstdc++6 (>= 12)', true],
    ['GLIBCXX_3.4.31', 'libstdc++6 (>= 13.2)', false],
    ['GLIBCXX_3.4.21 CXXABI_1.3.15', 'libstdc++6 (>= 14)', false],
    ['GCC_3.0 GCC_12.0.0', 'libgcc-s1 (>= 12)', true],
    ['GCC_13.0.0', 'libgcc-s1 (>= 13)', false],
  ] as const;
  for (const [versions, depends, isMet] of cases) {
    const lines = versions
      .split(' ')
      .map((name) => `  0x0010:   Name: ${name}  Flags: none  Version: 2`);
    const { needs } = parseNeeds(lines.join('\n'));
    t.strictSame([formatNeeds(needs), unmetNeeds(needs).size === 0], [[depends], isMet], versions);
  }
});

t.test('a Node that other hosts cannot run is refused before the build', { skip }, async (t) => {
  const folder = t.testdir({ 'main.cc': 'int main() {}', 'empty.cc': '' });
  const file = (name: string) => join(folder, name);
  await must(['g++', '-shared', file('empty.cc'), '-o', file('libnode.so')]);
  const refusal = async (...args: string[]) => {
    const argv = [process.execPath, join(scripts, 'package.mjs'), '--out', file('out'), ...args];
    const { code, stderr } = await run(argv, { env: { NODE_OPTIONS: '' } });
    return `${code} ${stderr}`;
  };
  for (const [flags, cause] of [
    [['-Wl,--no-as-needed', `-L${folder}`, '-lnode'], 'libnode.so'],
    [['-Wl,--dynamic-linker=/nix/store/ld.so'], '/nix/store/ld.so'],
  ] as const) {
    await must(['g++', file('main.cc'), ...flags, '-o', file('node')]);
    t.match(
      await refusal('--node', file('node')),
      new RegExp(`^1 .* cannot be shipped, because it needs ${cause}: .*nodejs.org.*--no-node`),
    );
  }
  const other = process.arch === 'x64' ? 'arm64' : 'x64';
  t.match(
    await refusal('--arch', other),
    `1 shoal: the .deb for ${other} needs a Node for ${other}`,
  );
});
