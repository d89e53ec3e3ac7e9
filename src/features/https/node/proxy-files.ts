import { createHash } from 'node:crypto';
import { chmodSync, existsSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { writeFileAtomically } from '../../../base/io/atomic-file.ts';
import { findRunDir, SERVICE_RUN_DIR } from '../../../base/io/run-directory.ts';
import { labelForContainers } from '../../../base/io/selinux.ts';
import { holdSharedTmpfs } from '../../../base/io/tmpfs-directory.ts';
import type { RuntimeTask } from '../../../runtime/index.ts';
import { ADMIN_SOCKET } from '../core/caddy-config.ts';

/** Tasks of the image `host` do not see the host's folder. A proxy's task has its own two folders at this path. */
export const PROXY_FILES = `${SERVICE_RUN_DIR}/http`;
export const RUN_FOLDER = `${PROXY_FILES}/run`;
const CONFIG_FILE = 'config/caddy.json';

/**
 * Keeps Caddy's configuration and admin socket for each task, in memory. They outlive the agent, so a Caddy that restarts
 * needs neither the agent nor a manager.
 */
export class ProxyFiles {
  readonly #root: string;

  /** Several agents may share a host, as in a lab. */
  constructor(dataDir: string) {
    const hash = createHash('sha256').update(resolve(dataDir)).digest('hex');
    this.#root = join(findRunDir(dataDir), 'http', hash.slice(0, 16));
  }

  /** Returns the task with its folders, and with Caddy's command line unless it has its own. */
  mount(task: RuntimeTask): RuntimeTask {
    const folder = this.#make(task.id);
    // Rewritten configurations and Caddy's socket inherit the label.
    labelForContainers(folder);
    const { container } = task;
    const mounts = ['config', 'run'].map((name) => ({
      type: 'bind' as const,
      source: join(folder, name),
      target: join(PROXY_FILES, name),
      readOnly: name === 'config',
    }));
    const hasCommand = container.command?.length || container.args?.length;
    const args = ['run', '--config', join(PROXY_FILES, CONFIG_FILE)];
    return {
      ...task,
      container: {
        ...container,
        ...(!hasCommand && { command: ['caddy'], args }),
        mounts: [...(container.mounts ?? []), ...mounts],
      },
    };
  }

  socketOf(taskId: string): string {
    return join(this.#root, taskId, 'run', ADMIN_SOCKET);
  }

  hasConfig(taskId: string): boolean {
    return existsSync(join(this.#root, taskId, CONFIG_FILE));
  }

  writeConfig(taskId: string, text: string): void {
    const path = join(this.#make(taskId), CONFIG_FILE);
    writeFileAtomically(path, text);
    chmodSync(path, 0o644);
  }

  /** Deletes the files of all other tasks. */
  keep(taskIds: ReadonlySet<string>): void {
    if (!existsSync(this.#root)) return;
    const others = readdirSync(this.#root).filter((id) => !taskIds.has(id));
    for (const name of taskIds.size === 0 ? [''] : others)
      rmSync(join(this.#root, name), { recursive: true, force: true });
  }

  /** Only root passes the parents. The mounted folders are open to whichever user the task has. */
  #make(taskId: string): string {
    holdSharedTmpfs(dirname(this.#root));
    const folder = join(this.#root, taskId);
    for (const [name, mode] of Object.entries({ config: 0o755, run: 0o777 })) {
      mkdirSync(join(folder, name), { recursive: true, mode: 0o700 });
      chmodSync(join(folder, name), mode);
    }
    return folder;
  }
}

export const removeProxyFiles = (dataDir: string): void => new ProxyFiles(dataDir).keep(new Set());
