import t from 'tap';
import { builtProgram } from '../../src/base/io/package-root.js';
import { hasReleasedSource } from '../chaos/released.js';
import { skipUnless } from './support/lab.js';
import { run } from './support/process.js';

const skip =
  skipUnless('docker', 'curl', 'c++') || (!hasReleasedSource() && 'needs the git history');

t.test('a rolling upgrade from 0.1 under load', { skip }, async (t) => {
  const flags = ['upgrade', '--only', 'release', '--rate', '50', '--json'];
  const argv = [process.execPath, builtProgram('test/chaos/chaos.js'), ...flags];
  const { code, stdout, stderr } = await run(argv, { timeoutMs: 360_000 });
  t.equal(code, 0, 'all cases pass', { stdout, stderr });
  t.has(JSON.parse(stdout), [
    { name: 'release, managers', failed: 0 },
    { name: 'release, worker', replaced: 0 },
  ]);
});
