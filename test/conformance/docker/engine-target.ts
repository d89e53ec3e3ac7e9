import { type ChildProcess, spawn } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { Lab } from '../../../src/lab/lab.ts';
import { netnsPath } from '../../../src/lab/tools.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { TestEngine } from '../../support/engine.ts';
import { importTestImage } from '../../support/image.ts';
import { keepLabLogs } from '../../support/logs.ts';
import { execute, type Finished } from '../../support/run.ts';
import { mustSucceed } from './expect.ts';

/** A swarm of one node whose agent was started before its Docker engine. The engine has `TEST_IMAGE`, and is stopped. */
export class EngineTarget {
  readonly name = 'shoal';
  readonly #dir = makeTempDir('shoal-engine-', '/dev/shm');
  readonly #prefix = `sg${process.pid % 10_000}`;
  readonly #lab = new Lab({ dir: join(this.#dir, 'lab'), prefix: this.#prefix });
  readonly #running: ChildProcess[] = [];
  readonly engine = new TestEngine({ netns: netnsPath(`${this.#prefix}-node1`) });

  async start(): Promise<void> {
    await this.#lab.raise({ nodes: 1 });
    await this.engine.start();
    importTestImage([this.engine.socket]);
    await this.engine.stop();
    await this.#lab.up({ nodes: 1, extraFlags: ['--engine-socket', this.engine.socket] });
  }

  get #env(): Record<string, string> {
    return {
      DOCKER_HOST: `unix://${this.#lab.node('node1').socket}`,
      DOCKER_CONFIG: join(this.#dir, 'config'),
      ANSIBLE_HOME: join(this.#dir, 'ansible'),
      ANSIBLE_REMOTE_TEMP: join(this.#dir, 'ansible'),
    };
  }

  /** Runs a client of the agent on the node. */
  run(argv: readonly string[], input = ''): Promise<Finished> {
    return execute(this.#lab.commandIn('node1', argv), {
      env: this.#env,
      input,
      timeoutMs: 300_000,
    });
  }

  /** @param command Arguments of the docker CLI, separated by spaces. @throws Difference if it fails. */
  async docker(command: string, ...more: string[]): Promise<string> {
    const args = [...command.split(' '), ...more];
    return mustSucceed(args, await this.run(['docker', ...args])).trim();
  }

  /** Follows `docker events`. @returns A function that returns the output so far. */
  events(): () => string {
    const env = { ...process.env, ...this.#env };
    const child = spawn('docker', ['events'], { env, stdio: ['ignore', 'pipe', 'ignore'] });
    this.#running.push(child);
    const chunks: Buffer[] = [];
    child.stdout.on('data', (chunk) => chunks.push(chunk));
    return () => chunks.join('');
  }

  async end(): Promise<void> {
    for (const child of this.#running) child.kill('SIGKILL');
    // First, or the agent would replace the removed containers.
    await this.#lab.stopAgent('node1').catch(() => undefined);
    await this.engine.remove();
    keepLabLogs(this.#lab.dir);
    await this.#lab.down();
    rmSync(this.#dir, { recursive: true, force: true });
  }
}
