/**
 * The user and mount namespaces of a rootless lab (ADR 81). Inside them the user is root and /run is private. The PID and
 * network namespaces remain the machine's, so pids and socket paths are valid on both sides.
 *
 * A sleeping holder process keeps the namespaces alive. They are found through a marker in the private /run instead of a
 * recorded pid, so a lab can still be removed after its holder was killed or its directory deleted.
 */
import { spawn } from 'node:child_process';
import { readlinkSync } from 'node:fs';
import type { Socket } from 'node:net';
import { userInfo } from 'node:os';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { attempt } from '../../base/attempt.ts';
import { errorMessage } from '../../base/error.ts';
import { isInstalled } from '../../base/io/is-installed.ts';
import { listPids, parentPid } from '../../base/io/processes.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import { toolFailed } from '../../cli/error.ts';
import { endProcess, recordProcess } from '../process.ts';
import { runTool } from '../tools.ts';
import { planIdMap } from './core/id-maps.ts';

const TERM_TIMEOUT_MS = 2_000;

/** A process gains its capabilities at the first execve(2) after its ids are mapped. */
const AWAIT_ID_MAPS = 'echo unshared; read -r _; exec sh -ec "$@"';

/**
 * The machine's directories in /run stay visible, because resolv.conf, programs or the project may be there. The working
 * directory still refers to the original /run after the tmpfs covers it.
 *
 * Standard input closes when the command that started the holder exits. If no lab was recorded by then, the holder exits.
 */
const HOLD = `marker=$0 state=$1
umask 022; cd /run
mount -n -t tmpfs -o mode=755 shoal-lab /run
for name in *; do
  case $name in netns | mount | shoal | shoal-lab) continue ;; esac
  if [ -L "$name" ]; then cp -P "./$name" /run/ || true
  elif [ -d "$name" ]; then mkdir "/run/$name"; mount -n -c --rbind "/proc/self/cwd/$name" "/run/$name" || true
  fi
done
cd /; mkdir "$marker"
for kind in user mnt; do ln -s "$(readlink /proc/self/ns/$kind)" "$marker/$kind"; done
echo ready; exec >/dev/null 2>&1
read -r _ || [ ! -e "$state" ] || exec sleep 2147483647`;

const markerOf = (prefix: string): string => `/run/${prefix}.rootless`;
const readLink = (path: string) => attempt(() => readlinkSync(path));

function isMember(pid: number, prefix: string, kind: 'user' | 'mnt'): boolean {
  const marked = readLink(`/proc/${pid}/root${markerOf(prefix)}/${kind}`);
  return marked !== undefined && marked === readLink(`/proc/${pid}/ns/${kind}`);
}

/** Whether this process is in the user namespace that was created for the lab. */
export const isInLabNamespace = (prefix: string): boolean => isMember(process.pid, prefix, 'user');

/** The id that this process has outside the lab's user namespace; `undefined` if it is not in that namespace. */
export function findOwnerUid(prefix: string): number | undefined {
  if (!isInLabNamespace(prefix)) return undefined;
  return Number(readOrEmpty('/proc/self/uid_map').trim().split(/ +/)[1]);
}

/** @returns The oldest process in the lab's namespaces, which is the holder unless that was killed. */
export function findLabNamespace(prefix: string): number | undefined {
  return listPids()
    .filter((pid) => isMember(pid, prefix, 'mnt'))
    .flatMap((pid) => recordProcess(pid) ?? [])
    .sort((a, b) => Number(a.startTicks) - Number(b.startTicks))[0]?.pid;
}

/** Maps subordinate ids if the user has usable ones. @returns The holder's pid. @throws CliError CLI_TOOL_FAILED */
export async function createLabNamespace(
  prefix: string,
  stateFile: string,
  report: (line: string) => void,
): Promise<number> {
  try {
    return await startHolder(prefix, stateFile, readIdMaps());
  } catch (error) {
    const pid = await startHolder(prefix, stateFile, undefined);
    report(`no subordinate ids, so services cannot set a user: ${errorMessage(error)}`);
    return pid;
  }
}

function readIdMaps() {
  const [uid = 0, gid = 0] = [process.getuid?.(), process.getgid?.()];
  const owners = [String(uid), ...(attempt(() => [userInfo().username]) ?? [])];
  return Object.entries({ uid, gid }).map(([kind, ownId]) => {
    const [program, file] = [`new${kind}map`, `/etc/sub${kind}`];
    const map = planIdMap(readOrEmpty(file), owners, ownId);
    if (map === undefined) throw toolFailed(program, `${file} has no range for this user`);
    if (!isInstalled(program))
      throw toolFailed(program, `install ${program} (package uidmap or shadow-utils)`);
    return { program, map };
  });
}

async function startHolder(
  prefix: string,
  stateFile: string,
  idMaps: ReturnType<typeof readIdMaps> | undefined,
): Promise<number> {
  const flags = [idMaps ? '--user' : '--map-root-user', '--mount', '--propagation=slave'];
  const script = ['sh', '-ec', AWAIT_ID_MAPS, 'sh', HOLD, markerOf(prefix), stateFile];
  const holder = spawn('unshare', [...flags, ...script], { detached: true, cwd: '/' });
  // A failure shows as output that ends before `ready`.
  for (const emitter of [holder, holder.stdin]) emitter.on('error', () => {});
  const errors = text(holder.stderr);
  try {
    for await (const line of createInterface(holder.stdout)) {
      if (line === 'ready') {
        holder.unref();
        (holder.stdin as Socket).unref();
        return holder.pid as number;
      }
      for (const { program, map } of idMaps ?? [])
        await runTool(program, [holder.pid, ...map].map(String));
      holder.stdin.write('\n');
    }
    throw toolFailed('unshare', `cannot create the lab's user namespace: ${(await errors).trim()}`);
  } catch (error) {
    holder.kill('SIGKILL');
    throw error;
  }
}

/** From inside the lab's user namespace, stops all its processes except this one and its ancestors. */
export async function endLabNamespace(prefix: string): Promise<void> {
  const pids = new Set(listPids().filter((pid) => isMember(pid, prefix, 'user')));
  for (let pid = process.pid; pid > 0; pid = parentPid(pid)) pids.delete(pid);
  const records = [...pids].flatMap((pid) => recordProcess(pid) ?? []);
  await Promise.all(records.map((record) => endProcess(record, [], TERM_TIMEOUT_MS)));
}
