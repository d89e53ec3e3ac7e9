import t, { type Test } from 'tap';
import { silentLogger } from '../../src/base/logger.ts';
import { EngineRuntime } from '../../src/runtime/engine/index.ts';
import { makeTempDir } from '../support/cleanup/index.ts';
import { TestEngine } from '../support/engine.ts';
import { TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { type RuntimeFeature, runtimeConformance } from './runtime.ts';

const reason = skipUnless('engine');
if (reason) t.plan(0, reason);
else {
  const engine = await TestEngine.up(t);
  // A tmpfs that the engine sees too, although it runs in another mount namespace.
  const filesDir = makeTempDir('shoal-files-', '/dev/shm');
  const features: readonly RuntimeFeature[] = ['netns', 'health', 'limits', 'mounts', 'tty'];
  runtimeConformance(t, {
    features: new Set(features),
    stoppedExitCode: 137,
    concurrency: 8,
    command: (program = '', ...args) => ({ image: TEST_IMAGE, command: [program], args }),
    async open(t: Test) {
      const config = {
        socketPath: engine.socket,
        owner: 'suite',
        filesDir,
        namesDir: `${filesDir}/names`,
      };
      const runtime = new EngineRuntime({ ...config, prefersLocalImages: true }, silentLogger);
      t.teardown(async () => {
        for (const { id } of await runtime.list()) await runtime.remove(id);
        await runtime.close();
      });
      return runtime;
    },
  });
}
