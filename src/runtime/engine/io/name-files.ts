import { existsSync } from 'node:fs';
import {
  appendFile,
  chmod,
  copyFile,
  mkdir,
  readFile,
  rm,
  stat,
  writeFile,
} from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { labelForContainers } from '../../../base/io/selinux.ts';
import { hostsTextOf, type NameSettings, resolvConfOf } from '../../core/name-files.ts';
import { rejected } from '../../core/runtime-error.ts';
import { prependResolver } from '../../io/resolv-conf.ts';
import { ownNames, type TaskFile } from '../wire/container-json.ts';
import type { Sandbox } from './sandbox.ts';

const HOST_GATEWAY = 'host-gateway';
const SAVED_RESOLV_CONF = 'resolv.conf.saved';

/**
 * Keeps `/etc/hosts` and `/etc/resolv.conf` of the containers in sandboxes. An engine takes a sandbox for a container
 * without a network, and podman gives such a one no names. The files are on disk, because containers may write to them.
 */
export class NameFiles {
  readonly root: string;

  constructor(root: string) {
    this.root = resolve(root);
  }

  /**
   * Creates the missing files of a sandbox, empty.
   *
   * @param taken The targets of the container's own mounts, which win.
   * @returns The files to mount.
   */
  async create(name: string, taken: readonly string[], isWritable: boolean): Promise<TaskFile[]> {
    const folder = join(this.root, name);
    await mkdir(folder, { recursive: true, mode: 0o711 });
    const files = ['hosts', 'resolv.conf'].map((file) => ({
      source: join(folder, file),
      target: `/etc/${file}`,
      isWritable,
    }));
    for (const { source } of files) {
      await appendFile(source, '');
      await chmod(source, 0o644);
    }
    labelForContainers(folder);
    return files.filter(({ target }) => !taken.some((one) => resolve('/', one) === target));
  }

  /** Writes in place, because a mount follows the inode. @throws RuntimeError `RUNTIME_REJECTED` */
  async write(name: string, settings: NameSettings, sandbox: Sandbox): Promise<void> {
    const hosts = await extraHosts(settings.container.hosts ?? [], sandbox);
    const own = ownNames(sandbox.hostname).join(' ');
    const hostConf = await readOptional('/etc/resolv.conf');
    const folder = join(this.root, name);
    await writeFile(join(folder, 'resolv.conf'), resolvConfOf(settings, hostConf));
    await writeFile(join(folder, 'hosts'), hostsTextOf({ ...settings, container: { hosts } }, own));
  }

  /** Returns whether the files were created, but `write` has not finished. It writes `hosts` last, and never empty. */
  async isUnwritten(name: string): Promise<boolean> {
    return (await stat(join(this.root, name, 'hosts')).catch(() => undefined))?.size === 0;
  }

  useResolver(name: string): Promise<void> {
    return prependResolver(join(this.root, name, 'resolv.conf'));
  }

  /** Overwrites a sandbox's `resolv.conf`, and saves the original once. If `text` is `undefined`, restores that original. */
  async overrideResolvConf(name: string, text: string | undefined): Promise<void> {
    const path = join(this.root, name, 'resolv.conf');
    const saved = join(this.root, name, SAVED_RESOLV_CONF);
    if (text !== undefined) {
      if (!existsSync(saved)) await copyFile(path, saved);
      await writeFile(path, text);
    } else if (existsSync(saved)) {
      await writeFile(path, await readFile(saved));
      await rm(saved);
    }
  }

  /**
   * Adds the missing lines of a running container's own addresses, and keeps what the container has written. The engine's
   * file gets them too, for a container that was created without the agent's.
   */
  async addAddresses(name: string, addresses: readonly string[], sandbox: Sandbox): Promise<void> {
    const lines = addresses.map((one) => `${one}\t${ownNames(sandbox.hostname).join(' ')}`);
    for (const path of [join(this.root, name, 'hosts'), engineHostsPath(sandbox)].filter(
      existsSync,
    )) {
      const present = new Set((await readOptional(path)).split('\n'));
      for (const line of lines) if (!present.has(line)) await appendFile(path, `${line}\n`);
    }
  }

  async remove(name: string): Promise<void> {
    await rm(join(this.root, name), { recursive: true, force: true });
  }
}

const readOptional = (path: string) => readFile(path, 'utf8').catch(() => '');
const splitWords = (line: string) => line.trim().split(/\s+/);

/** Only Shoal's own program runs in a sandbox, so no symbolic link can redirect this path. */
const engineHostsPath = ({ pid }: Sandbox) => `/proc/${pid}/root/etc/hosts`;

/** Returns one line for each name. The address of `host-gateway` is a setting of the engine, which the sandbox shows. */
async function extraHosts(lines: readonly string[], sandbox: Sandbox): Promise<string[]> {
  const known = new Map<string, string[]>();
  for (const line of (await readOptional(engineHostsPath(sandbox))).split('\n')) {
    const [address = '', ...names] = splitWords(line);
    // Podman 4.3 copies the word into its file.
    if (address === HOST_GATEWAY) continue;
    for (const name of names) known.getOrInsertComputed(name, () => []).push(address);
  }
  return lines.map(splitWords).flatMap(([address, ...names]) =>
    names.flatMap((name) => {
      const addresses = address === HOST_GATEWAY ? known.get(name) : [address];
      if (addresses === undefined)
        throw rejected(`the engine has no address for ${HOST_GATEWAY}: give ${name} an address`);
      if (address === HOST_GATEWAY) known.set(name, []);
      return addresses.map((one) => `${one} ${name}`);
    }),
  );
}
