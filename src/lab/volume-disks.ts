/**
 * Gives the volumes of a lab's node their own disks, and simulates a power failure for them.
 *
 * The volumes are on an ext4 filesystem on a loop device. Its image file has exactly what the kernel has sent to the
 * disk, so a copy of it is that disk after a power failure. The live filesystem cannot be unmounted, because engines and
 * other nodes' tasks hold it in their mount namespaces. So the copy is mounted beside it, which replays its journal,
 * and replaces the contents of each volume.
 */
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessage } from '../base/error.ts';
import { ignoreCliError, toolFailed } from '../cli/error.ts';
import { LabEngine } from './engine.ts';
import { engineDirOf, type LabNode } from './state.ts';
import { runTool } from './tools.ts';

/** The image is sparse. Without periodic journal commits, fewer unsynced changes survive by luck. */
const CREATE = `
mkdir -p "$0"
mode=$(stat -c %a "$0")
truncate -s 16G "$0.img"
mkfs.ext4 -q -E lazy_itable_init=1,lazy_journal_init=1 "$0.img"
mount -o loop,noinit_itable,commit=600 "$0.img" "$0"
rmdir "$0/lost+found"
chmod "$mode" "$0"
findmnt -n -o SOURCE --mountpoint "$0"`;

/**
 * A copy during background writeback would be a state that the disk never had, so it is repeated. Each volume keeps its
 * directory, whose inode identifies pinned data. Anonymous volumes, named by 64 digits, go with their containers.
 */
const ROLL_BACK = `
for attempt in 1 2 3 4 5 last; do
  [ $attempt != last ] || { echo 'the disk is still being written' >&2; exit 1; }
  before=$(stat -c %y "$0.img")
  cp --sparse=always "$0.img" "$0.copy"
  [ "$before" != "$(stat -c %y "$0.img")" ] || break
done
mkdir -p "$0.crashed"
mount -o loop,noinit_itable "$0.copy" "$0.crashed"
rm "$0.copy"
cd "$0"
for name in $(ls | grep -vxE '[0-9a-f]{64}'); do
  [ -d "$name/_data" ] || continue
  find "$name/_data" -mindepth 1 -delete
  [ ! -d "$0.crashed/$name/_data" ] || cp -a "$0.crashed/$name/_data/." "$name/_data"
done
sync -f .`;

const PREPARE_LAYER = 'mkdir -p "$0" "$0.raw"; chmod --reference "$0" "$0.raw"';

const rawDiskOf = (volumes: string) => `${volumes}.raw`;
const hostVolumesOf = (node: LabNode) => join(node.dataDir, 'host/volumes');
const engineVolumesOf = (node: LabNode) => join(engineDirOf(node), 'data/volumes');

/** Its failure quotes the error, but not the script. */
async function runScript(failure: string, script: string, disk: string, unshare: string[] = []) {
  return runTool('unshare', [...unshare, 'sh', '-ec', 'eval "$(cat)"', disk], script).catch(
    (error) => {
      throw toolFailed('mount', `${failure} (${errorMessage(error)})`);
    },
  );
}

export interface VolumeDisk {
  /** The mount point of the ext4 filesystem. */
  readonly source: string;
  /** The directory in which the runtime keeps its volumes. */
  readonly target: string;
  /** A process in the mount namespace from which the runtime binds them into tasks. */
  readonly pid: number;
}

/**
 * Call this before the node has any volume.
 *
 * @param isLayered Mounts each disk beside its `target`, for the caller to serve it there.
 * @throws CliError
 */
export async function createVolumeDisks(node: LabNode, isLayered: boolean): Promise<VolumeDisk[]> {
  const run = (script: string, path: string) =>
    runScript(
      `cannot give ${node.name} a disk for ${isLayered ? 'disk faults' : 'power failures'}: this needs root, loop devices and mkfs.ext4`,
      script,
      path,
    );
  const create = async (target: string, pid: number): Promise<VolumeDisk> => {
    if (isLayered) await run(PREPARE_LAYER, target);
    const source = isLayered ? rawDiskOf(target) : target;
    const device = (await run(CREATE, source)).trim();
    if (pid === process.pid) return { source, target, pid };
    // The engine's mounts are invisible to the agent, which keeps its own records beside each volume.
    if (isLayered) await runTool('mount', [device, target]);
    // The engine has its own mount namespace, which receives new mounts only if the host's are shared.
    else if (statSync(`/proc/${pid}/root${target}`).dev !== statSync(target).dev)
      await runTool('nsenter', ['--target', `${pid}`, '--mount', 'mount', device, target]);
    return { source, target, pid };
  };
  const { pid } = new LabEngine({ dir: engineDirOf(node) });
  const ofHost = await create(hostVolumesOf(node), process.pid);
  return pid === undefined ? [ofHost] : [ofHost, await create(engineVolumesOf(node), pid)];
}

/** @throws CliError */
export async function syncDisks(disks: readonly string[]): Promise<void> {
  if (disks.length > 0) await runTool('sync', ['-f', ...disks]);
}

/** No process may be using the disk's volumes. @throws CliError */
export async function dropUnsyncedWrites(disk: string): Promise<void> {
  await runScript('the unsynced writes were not dropped', ROLL_BACK, disk, ['--mount']);
}

/** Idempotent. The kernel frees a loop device with its last mount, and the image goes with the node's directory. */
export async function unmountVolumeDisks(node: LabNode): Promise<void> {
  for (const volumes of [hostVolumesOf(node), engineVolumesOf(node)]) {
    const disk = [volumes, rawDiskOf(volumes)].find((path) => existsSync(`${path}.img`));
    // A FUSE mount whose server has ended cannot be inspected, so its path is not resolved.
    for (const path of disk === undefined ? [] : new Set([volumes, disk]))
      await runTool('umount', ['--lazy', '--no-canonicalize', path]).catch(ignoreCliError);
  }
}
