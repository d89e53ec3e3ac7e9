import { rmSync } from 'node:fs';
import type { Test } from 'tap';
import { silentLogger } from '../../src/base/logger.ts';
import { openHostRuntime } from '../../src/runtime/index.ts';
import type { RuntimeBed } from '../conformance/runtime.ts';
import { makeTempDir } from './cleanup/index.ts';

const descriptors = { soft: 700, hard: 900 };

/** Adapts the conformance suite to the host runtime. */
export function hostRuntimeBed(): RuntimeBed {
  // One folder per test, so that successive runtimes of a test find the same tasks.
  const folders = new Map<Test, string>();
  const dataDirOf = (t: Test): string => {
    const known = folders.get(t);
    if (known !== undefined) return known;
    const folder = makeTempDir('shl-runtime-');
    folders.set(t, folder);
    t.teardown(async () => {
      const last = await openHostRuntime({ dataDir: folder, log: silentLogger });
      for (const { id } of await last.list()) await last.remove(id);
      await last.close();
      rmSync(folder, { recursive: true });
    });
    return folder;
  };
  return {
    open: async (t) => {
      const dataDir = dataDirOf(t);
      const runtime = await openHostRuntime({ dataDir, log: silentLogger, descriptors });
      t.teardown(() => runtime.close());
      return runtime;
    },
    command: (...args) => ({ image: 'host', args }),
    descriptors,
    features: new Set(['netns', 'health', 'limits', 'mounts', 'tty', 'exec']),
  };
}
