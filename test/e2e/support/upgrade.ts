import type { Test } from 'tap';
import { builtProgram } from '../../../src/base/io/package-root.ts';
import { hasReleasedSource, type Release } from '../../chaos/released.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { run } from './process.ts';

/** Adds a test that runs `chaos -- upgrade` from a release, and expects these results of its cases. */
export function testUpgrade(
  t: Test,
  release: Release,
  results: readonly object[],
  ...more: string[]
): void {
  const skip =
    skipUnless('lab', 'docker', 'curl', 'c++') ||
    (!hasReleasedSource(release) && 'needs the git history');

  t.test(`a rolling upgrade from ${release} under load`, { skip }, async (t) => {
    const flags = ['upgrade', '--only', 'release', '--rate', '50', '--json'];
    const argv = [process.execPath, builtProgram('test/chaos/chaos.js'), ...flags, ...more];
    const { code, stdout, stderr } = await run(argv, { timeoutMs: 360_000 });
    t.equal(code, 0, 'all cases pass', { stdout, stderr });
    t.has(JSON.parse(stdout), results);
  });
}
