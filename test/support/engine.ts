import { dirname } from 'node:path';
import { type EngineStartOptions, LabEngine, type LabEngineConfig } from '../../src/lab/engine.ts';
import type { Teardown } from '../e2e/support/process.ts';
import { makeTempDir, own } from './cleanup/index.ts';
import { importTestImage } from './image.ts';
import { run } from './run.ts';

/** A `LabEngine` that belongs to no lab. It is removed at the latest when this process ends. */
export class TestEngine extends LabEngine {
  /** By default, its directory is in memory, because engines sync to disk often. */
  constructor(config: Partial<LabEngineConfig> = {}) {
    super({ ...config, dir: config.dir ?? makeTempDir('shoal-engine-', '/dev/shm') });
    own('engine', this.dir);
    // The runtime directory, which remains if the test deletes `dir` without removing the engine.
    own('directory', dirname(this.socket));
  }

  /** Starts Docker with `TEST_IMAGE` in an empty network namespace, and removes it after the test. */
  static async up(t: Teardown, options: EngineStartOptions = {}): Promise<TestEngine> {
    const engine = new TestEngine();
    t.teardown(() => engine.remove());
    await engine.start(options);
    importTestImage([engine.socket]);
    return engine;
  }

  docker(...args: readonly string[]): string {
    return dockerAt(this, ...args);
  }
}

/** Runs the docker CLI directly on an engine. Throws if it fails. @returns Its trimmed output. */
export function dockerAt({ socket }: LabEngine, ...args: readonly string[]): string {
  return run('docker', '-H', `unix://${socket}`, ...args).trim();
}
