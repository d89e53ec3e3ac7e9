/** Finds the writers of a volume in /proc, so the result depends on no runtime or engine. */
import { openSync, readlinkSync, statSync } from 'node:fs';
import { attempt } from '../../../../base/attempt.ts';
import { groupBy } from '../../../../base/collections.ts';
import { ownFd } from '../../../../base/io/own-fd.ts';
import { statOf } from '../../../../base/io/process-stat.ts';
import { listPids, listThreads, readNamespace } from '../../../../base/io/processes.ts';
import { readOrEmpty } from '../../../../base/io/read-or-empty.ts';
import { parseMounts } from '../../../../base/mountinfo.ts';
import { listSubtrees, mountsForWriting, type Subtree } from '../core/mounts.ts';
import { O_PATH, pathOfFd } from './sys.ts';

const readRoot = (pid: number) => attempt(() => readlinkSync(`/proc/${pid}/root`));
const readMounts = (pid: number) => parseMounts(readOrEmpty(`/proc/${pid}/mountinfo`));

export function locateData(path: string): Subtree[] {
  using data = ownFd(openSync(path, O_PATH));
  const [, mountId = ''] = /mnt_id:\t(\d+)/.exec(readOrEmpty(`/proc/self/fdinfo/${data.fd}`)) ?? [];
  return listSubtrees(readMounts(process.pid), mountId, readlinkSync(pathOfFd(data.fd)));
}

/** A container has its own /usr. A `host` task or a sandboxed daemon has the host's, along with the host's mounts. */
function seesHostFiles(pid: number): boolean {
  const [theirs, ours] = [`/proc/${pid}/root/usr`, '/usr'].map((path) =>
    attempt(() => statSync(path)),
  );
  return theirs?.dev === ours?.dev && theirs?.ino === ours?.ino;
}

/** Returns all processes of the mount namespaces that have the data mounted writable, except the host's own. */
export function findWriters(data: readonly Subtree[]): number[] {
  const ofHost = readMounts(process.pid);
  const namespaces = groupBy(listPids(), (pid) => readNamespace(pid, 'mnt'));
  for (const spared of [undefined, readNamespace(1, 'mnt'), readNamespace(process.pid, 'mnt')])
    namespaces.delete(spared);
  const canWrite = (pid: number) => {
    const mounts = readMounts(pid);
    if (!mountsForWriting(mounts, data, [])) return false;
    return !seesHostFiles(pid) || mountsForWriting(mounts, data, ofHost);
  };
  return [...namespaces.values()].flatMap((pids) => {
    // A process in a chroot lists only the mounts below its root, so one process of each root is checked.
    const byRoot = new Map(pids.toReversed().map((pid) => [readRoot(pid), pid]));
    return byRoot.values().some(canWrite) ? pids : [];
  });
}

/** `docker pause` freezes a cgroup, whose processes then handle no stop signal. */
function isFrozen(pid: number): boolean {
  const groups = readOrEmpty(`/proc/${pid}/cgroup`);
  const [, v1] = /:freezer:(.*)/.exec(groups) ?? [];
  if (v1) return readOrEmpty(`/sys/fs/cgroup/freezer${v1}/freezer.state`) === 'FROZEN\n';
  const [, v2 = ''] = /^0::(.*)/m.exec(groups) ?? [];
  return readOrEmpty(`/sys/fs/cgroup${v2}/cgroup.events`).includes('frozen 1');
}

/** Returns whether all threads have stopped or exited. A thread first completes the write that it has begun. */
export function isStopped(pid: number): boolean {
  return listThreads(pid).every((id) => 'TtX'.includes(statOf(id)[0] ?? 'X')) || isFrozen(pid);
}

/** Returns the inode numbers of the files on these filesystems that a process can write through a shared mapping. */
export function listMappedInodes(pid: number, data: readonly Subtree[]): string[] {
  return readOrEmpty(`/proc/${pid}/maps`)
    .split('\n')
    .flatMap((line) => {
      const [, access = '', , hexadecimal = '', inode = ''] = line.split(' ', 5);
      if (access[1] !== 'w' || access[3] !== 's') return [];
      const numbers = hexadecimal.split(':').map((part) => Number.parseInt(part, 16));
      return data.some(({ device }) => device === numbers.join(':')) ? inode : [];
    });
}
