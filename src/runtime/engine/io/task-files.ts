import { chmod, chown, mkdir, rm, writeFile } from 'node:fs/promises';
import { isAbsolute, join } from 'node:path';
import { labelForContainers } from '../../../base/io/selinux.ts';
import { makeTmpfsDirectory } from '../../../base/io/tmpfs-directory.ts';
import type { FileTarget } from '../../../model/service-model.ts';
import type { RuntimeTask } from '../../core/runtime.ts';
import { failed } from '../../core/runtime-error.ts';
import type { TaskFile } from '../wire/container-json.ts';

const SECRETS_DIR = '/run/secrets';

/**
 * Writes secrets and configs to files that the engine bind-mounts into containers. They stay in memory: the folder is on
 * a tmpfs, which is mounted there if necessary.
 */
export class TaskFiles {
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  /** Replaces the files of a task. @throws RuntimeError `RUNTIME_FAILED` */
  async write(task: RuntimeTask): Promise<readonly TaskFile[]> {
    const wanted = wantedFiles(task);
    if (wanted.length === 0) return [];
    makeTmpfsDirectory(this.#root);
    const folder = join(this.#root, task.id);
    await rm(folder, { recursive: true, force: true });
    await mkdir(folder, { mode: 0o711 });
    const files: TaskFile[] = [];
    for (const [index, { content, file, base }] of wanted.entries()) {
      const source = join(folder, String(index));
      await writeFile(source, content, { mode: 0o600 });
      await chown(source, idOf(file.uid), idOf(file.gid));
      await chmod(source, file.mode & 0o7777);
      files.push({ source, target: isAbsolute(file.name) ? file.name : join(base, file.name) });
    }
    labelForContainers(folder);
    return files;
  }

  async remove(id: string): Promise<void> {
    await rm(join(this.#root, id), { recursive: true, force: true });
  }
}

interface WantedFile {
  readonly content: Uint8Array;
  readonly file: FileTarget;
  /** Folder of relative names. */
  readonly base: string;
}

function wantedFiles({ container, secrets, configs }: RuntimeTask): WantedFile[] {
  const files: WantedFile[] = [];
  for (const { secretId, secretName, file } of container.secrets ?? []) {
    const content = secrets.get(secretId);
    if (content === undefined) throw missing('secret', secretName);
    if (file !== undefined) files.push({ content, file, base: SECRETS_DIR });
  }
  for (const { configId, configName, file } of container.configs ?? []) {
    const content = configs.get(configId);
    if (content === undefined) throw missing('config', configName);
    if (file !== undefined) files.push({ content, file, base: '/' });
  }
  return files;
}

const missing = (kind: string, name: string) =>
  failed(`${kind} ${name} is missing from the task's data`);

const idOf = (text: string): number => {
  const id = Number.parseInt(text, 10);
  return Number.isInteger(id) && id >= 0 ? id : 0;
};
