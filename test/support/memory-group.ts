import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmdirSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { own } from './cleanup/index.ts';
import { run } from './run.ts';

const ROOT = '/sys/fs/cgroup';
const MIB = 2 ** 20;

const VERSIONS = [
  {
    root: join(ROOT, 'memory'),
    usage: 'memory.usage_in_bytes',
    limit: 'memory.limit_in_bytes',
    swap: 'memory.swappiness',
    events: 'memory.oom_control',
    stat: { anonymous: 'rss', cache: 'cache', mapped: 'mapped_file' },
  },
  {
    root: ROOT,
    usage: 'memory.current',
    limit: 'memory.max',
    swap: 'memory.swap.max',
    events: 'memory.events',
    stat: { anonymous: 'anon', cache: 'file', mapped: 'file_mapped' },
  },
] as const;

function findVersion() {
  const [first, second] = VERSIONS;
  if (existsSync(join(first.root, first.limit))) return first;
  const controllers = join(ROOT, 'cgroup.subtree_control');
  return existsSync(controllers) && /\bmemory\b/.test(readFileSync(controllers, 'utf8'))
    ? second
    : undefined;
}

export const hasMemoryGroups = () => findVersion() !== undefined;

/** Copies Node to `bin` in `dir`, with the libraries that a shared build finds beside itself, and evicts the copies. */
function copyNode(dir: string): void {
  const libraries = run('ldd', process.execPath).match(/\S+\/\.\.\/lib\/\S+/g) ?? [];
  for (const path of [process.execPath, ...libraries]) {
    const copy = join(dir, path === process.execPath ? 'bin/node' : `lib/${basename(path)}`);
    mkdirSync(dirname(copy), { recursive: true });
    copyFileSync(path, copy);
    run('sync', copy);
    run('dd', `if=${copy}`, 'iflag=nocache', 'count=0', 'status=none');
  }
}

/** A memory cgroup without swap, for one node. */
export class MemoryGroup {
  /** Runs a command in the group. Its `node` is a copy, whose pages no other group has paid for. */
  readonly prefix: readonly string[];
  readonly #files: (typeof VERSIONS)[number];
  readonly #folder: string;

  /** @param dir A temporary folder on a disk. It takes the copy, and gives the group its name. */
  constructor(dir: string, limitMib?: number) {
    const files = findVersion();
    if (files === undefined) throw new Error('this host has no memory cgroups');
    this.#files = files;
    this.#folder = join(files.root, basename(dir));
    copyNode(dir);
    own('cgroup', basename(dir));
    mkdirSync(this.#folder);
    if (existsSync(this.#path(files.swap))) writeFileSync(this.#path(files.swap), '0');
    if (limitMib !== undefined) writeFileSync(this.#path(files.limit), String(limitMib * MIB));
    const enter = ['sh', '-c', 'echo $$ >"$0" && exec "$@"', this.#path('cgroup.procs')];
    this.prefix = [...enter, 'env', `PATH=${join(dir, 'bin')}:${process.env['PATH']}`];
  }

  /** `usedMib` is the group's usage without the cached pages that no process maps, such as those that were read ahead. */
  read() {
    const { usage, stat, events } = this.#files;
    const usageMib = Number(readFileSync(this.#path(usage), 'utf8')) / MIB;
    const [anonymousMib = 0, cacheMib = 0, mappedMib = 0] = Object.values(stat).map(
      (name) => this.#readField('memory.stat', name) / MIB,
    );
    return {
      usedMib: usageMib - cacheMib + mappedMib,
      anonymousMib,
      mappedMib,
      kernelMib: usageMib - cacheMib - anonymousMib,
      unmappedMib: cacheMib - mappedMib,
      kills: this.#readField(events, 'oom_kill'),
    };
  }

  /** Removes the cgroup once its processes have exited. The caller stops them first. */
  async remove(): Promise<void> {
    for (let i = 0; i < 200 && readFileSync(this.#path('cgroup.procs'), 'utf8') !== ''; i++)
      await delay(50);
    rmdirSync(this.#folder);
  }

  #readField(file: string, name: string): number {
    const lines = readFileSync(this.#path(file), 'utf8').split('\n');
    return Number(lines.find((line) => line.startsWith(`${name} `))?.slice(name.length));
  }

  #path(file: string): string {
    return join(this.#folder, file);
  }
}
