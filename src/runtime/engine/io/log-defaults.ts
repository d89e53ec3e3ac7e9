import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as z from 'zod';
import { errorMessage } from '../../../base/error.ts';
import type { Logger } from '../../../base/logger.ts';
import type { RuntimeTask } from '../../core/runtime.ts';
import { SANDBOX_LABEL } from '../wire/container-json.ts';
import {
  type LogDriver,
  mayBeUnbounded,
  withDockerRotation,
  withPodmanLimit,
} from '../wire/log-rotation.ts';
import { type EngineClient, EngineError, ignoreMissing, WORK_MS_MAX } from './engine-client.ts';
import { type Images, SANDBOX_IMAGE } from './images.ts';

const PODMAN_CONFIGS = ['/usr/share/containers/containers.conf', '/etc/containers/containers.conf'];
const PODMAN_DROP_INS = '/etc/containers/containers.conf.d';

const probeJson = z.object({
  HostConfig: z.object({
    LogConfig: z.object({ Type: z.string(), Config: z.record(z.string(), z.string()).nullish() }),
  }),
});

/** Finds out the engine's own log settings, so that the default rotation never overrides them. */
export class LogDefaults {
  readonly #client: EngineClient;
  readonly #images: Images;
  readonly #probeName: string;
  readonly #log: Logger;
  #ofDocker: Promise<LogDriver> | undefined;

  constructor(client: EngineClient, images: Images, owner: string, log: Logger) {
    this.#client = client;
    this.#images = images;
    this.#probeName = `shoal-log-probe.${owner}`;
    this.#log = log;
  }

  /** Docker reads its log settings only at startup, so they are cached until the connection is lost. */
  invalidate(): void {
    this.#ofDocker = undefined;
  }

  /** Best effort: if the engine does not reveal its settings, the task starts without a default limit. */
  async apply(task: RuntimeTask): Promise<RuntimeTask> {
    const { logDriver: asked = { name: '' } } = task;
    if (!mayBeUnbounded(asked)) return task;
    if (await this.#client.isPodman())
      return { ...task, logDriver: withPodmanLimit(asked, await readPodmanConfigs()) };
    try {
      this.#ofDocker ??= this.#probe();
      return { ...task, logDriver: withDockerRotation(asked, await this.#ofDocker) };
    } catch (error) {
      this.invalidate();
      if (error instanceof EngineError && error.isUnavailable) throw error;
      this.#log.warn({ task: task.id, error: errorMessage(error) }, 'log rotation not applied');
      return task;
    }
  }

  /** Docker's API shows `log-opts` only as merged into a container, so this creates one and never starts it. */
  async #probe(): Promise<LogDriver> {
    const path = `/containers/${this.#probeName}`;
    const remove = () => this.#client.act({ method: 'DELETE', path, msMax: WORK_MS_MAX });
    await this.#images.ensureSandbox();
    // An agent that was killed may have left its probe behind.
    await remove().catch(ignoreMissing);
    await this.#client.act({
      method: 'POST',
      path: '/containers/create',
      query: { name: this.#probeName },
      json: {
        Image: SANDBOX_IMAGE,
        // The label hides it from users. Without an owner, it is not mistaken for part of a task.
        Labels: { [SANDBOX_LABEL]: 'log-probe' },
        HostConfig: { NetworkMode: 'none' },
      },
      msMax: WORK_MS_MAX,
    });
    try {
      const { HostConfig } = await this.#client.call(probeJson, { path: `${path}/json` });
      return { name: HostConfig.LogConfig.Type, options: HostConfig.LogConfig.Config ?? {} };
    } finally {
      await remove().catch(() => {});
    }
  }
}

/** Podman's API did not report `log_size_max` before its pull request 26564, so the files are read instead. */
async function readPodmanConfigs(): Promise<string[]> {
  const dropIns = (await readdir(PODMAN_DROP_INS).catch(() => []))
    .filter((name) => name.endsWith('.conf'))
    .map((name) => join(PODMAN_DROP_INS, name));
  return Promise.all(
    [...PODMAN_CONFIGS, ...dropIns].map((path) => readFile(path, 'utf8').catch(() => '')),
  );
}
