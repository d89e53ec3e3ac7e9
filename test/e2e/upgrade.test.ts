// @covers src/control/wire src/control/store src/gossip/wire src/data-process src/agent/swarm scripts/releases.mjs
import t from 'tap';
import { builtProgram } from '../../src/base/io/package-root.js';
import { hasReleasedSource, RELEASES } from '../chaos/released.js';
import { skipUnless } from '../support/prerequisites.js';
import { run } from './support/process.js';

const RESULTS = {
  '0.1': [
    { name: 'release, managers', failed: 0 },
    { name: 'release, worker', replaced: 0 },
  ],
  '0.5': [{ name: 'release', order: 'stop-first', failed: 0, replaced: 0 }],
  '0.6': [{ name: 'release', order: 'start-first', failed: 0, replaced: 0 }],
};

for (const release of RELEASES) {
  const skip =
    skipUnless('lab', 'docker', 'curl', 'c++') ||
    (!hasReleasedSource(release) && 'needs the git history');

  t.test(`a rolling upgrade from ${release} under load`, { skip }, async (t) => {
    const flags = ['upgrade', '--only', 'release', '--from', release, '--rate', '50', '--json'];
    const argv = [process.execPath, builtProgram('test/chaos/chaos.js'), ...flags];
    const { code, stdout, stderr } = await run(argv, { timeoutMs: 360_000 });
    t.equal(code, 0, 'all cases pass', { stdout, stderr });
    t.has(JSON.parse(stdout), RESULTS[release]);
  });
}
