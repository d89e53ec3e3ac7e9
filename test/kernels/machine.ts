// A virtual machine that runs one command on a kernel. It has no network device unless the caller adds one.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { packageRoot } from '../../src/base/io/package-root.ts';
import type { Kernel } from './packages.ts';

const root = packageRoot();
/** These mount the shares, from which the guest loads all other modules. */
const BOOT_MODULES = ['virtio_pci', '9pnet_virtio', '9p'];
export const KERNELS_CACHE = join(root, '.shoal/kernels');
const LOGS = join(root, '.shoal/failed');

interface Share {
  readonly host: string;
  readonly guest: string;
  readonly isWritable?: boolean;
}

/** The parts of a guest that depend on its architecture. */
export interface Board {
  /** qemu's program, with the options for the processor and for serial ports on the chardevs `console` and `output`. */
  readonly qemu: readonly string[];
  /** The guest's names of the two serial ports. */
  readonly ports: Readonly<Record<'console' | 'output', string>>;
  /** The host's path of a static busybox. */
  readonly busybox: string;
  /** The guest's path of Node. */
  readonly node: string;
  /** `/usr`, `/etc` and the checkout, in the order of their mounts. */
  readonly shares: readonly Share[];
}

export interface Guest {
  readonly board: Board;
  readonly kernel: Kernel;
  readonly kernelOptions?: string;
  /** The file that receives the console. Default: `consoleFile`. */
  readonly log?: string;
}

function listShares({ board, kernel }: Guest): Share[] {
  return [
    ...board.shares,
    { host: join(kernel.folder, 'lib/modules'), guest: '/lib/modules' },
    { host: LOGS, guest: LOGS, isWritable: true },
  ];
}

const quote = (word: string) => `'${word.replaceAll("'", "'\\''")}'`;

function copyBootModules({ folder, release }: Kernel, target: string): void {
  const modules = join('lib/modules', release);
  const files = readFileSync(join(folder, modules, 'modules.dep'), 'utf8')
    .split('\n')
    .map((line) => line.replace(':', '').trim().split(' '))
    .filter(([path = '']) => BOOT_MODULES.includes(basename(path).split('.')[0] ?? ''))
    .flat();
  for (const file of [...files, 'modules.dep', 'modules.builtin'])
    cpSync(join(folder, modules, file), join(target, modules, file));
}

/** @returns The path of the archive. */
function writeInitrd(guest: Guest, command: readonly string[], scratch: string): string {
  const { board, kernel } = guest;
  const folder = mkdtempSync(join(scratch, 'initrd-'));
  copyBootModules(kernel, folder);
  cpSync(board.busybox, join(folder, 'busybox'));
  cpSync(join(root, 'test/kernels/init.sh'), join(folder, 'init'));
  writeFileSync(join(folder, 'port'), `/dev/${board.ports.output}`);
  const shares = listShares(guest).map(
    ({ guest, isWritable }, i) => `share${i} ${isWritable ? 'rw' : 'ro,cache=loose'} ${guest}\n`,
  );
  writeFileSync(join(folder, 'shares'), shares.join(''));
  const script = `cd ${quote(root)} && exec ${command.map(quote).join(' ')}\n`;
  writeFileSync(join(folder, 'command'), script);
  return packInitrd(folder);
}

/** @returns The path of the archive, which is next to `folder`. */
export function packInitrd(folder: string): string {
  const pack = 'find . | busybox cpio -o -H newc > "$0"';
  execFileSync('sh', ['-c', pack, `${folder}.cpio`], { cwd: folder, stdio: 'pipe' });
  return `${folder}.cpio`;
}

export const consoleFile = ({ folder }: Kernel) => `${folder}.log`;

/** qemu reads a comma in a value only if it is doubled. */
const escapeCommas = (value: string) => value.replaceAll(',', ',,');

/**
 * Returns the host's command line that runs Node with `args` in a guest, and prints its TAP output. The standard
 * error goes to the console.
 */
export function inGuest(
  guest: Guest,
  args: readonly string[],
  env: Readonly<Record<string, string>>,
  scratch: string,
): string[] {
  return [
    ...['nice', '-n', '10', ...buildQemuCommand(guest, [guest.board.node, ...args], env, scratch)],
    // A busy guest's clock advances by 1 ns per instruction, so no timeout in it depends on the host's speed or load.
    ...['-smp', '1', '-icount', 'shift=0'],
  ];
}

/** Returns qemu's command line for a guest that runs `command`. The caller adds the options for CPUs and NICs. */
export function buildQemuCommand(
  guest: Guest,
  command: readonly string[],
  env: Readonly<Record<string, string>>,
  scratch: string,
): string[] {
  const { board, kernel, kernelOptions = '', log = consoleFile(kernel) } = guest;
  mkdirSync(LOGS, { recursive: true });
  const variables = Object.entries({ PATH: '/usr/sbin:/usr/bin', HOME: '/root', ...env });
  const withEnv = ['/usr/bin/env', ...variables.map((pair) => pair.join('=')), ...command];
  return [
    ...[...board.qemu, '-nodefaults', '-nic', 'none'],
    ...['-display', 'none', '-no-reboot', '-m', '2048', '-accel', 'tcg'],
    ...['-kernel', join(kernel.folder, 'boot', `vmlinuz-${kernel.release}`)],
    ...['-initrd', writeInitrd(guest, withEnv, scratch)],
    // Without slab_nomerge a cache that grows may have the name of another. The options after it save time: with
    // random addresses, qemu would translate the code of each new process again.
    ...[
      '-append',
      `console=${board.ports.console} loglevel=3 panic=-1 slab_nomerge mitigations=off init_on_alloc=0 norandmaps ${kernelOptions}`,
    ],
    ...['-chardev', `file,id=console,path=${escapeCommas(log)},append=on`],
    ...['-chardev', 'stdio,id=output', '-device', 'virtio-rng-pci'],
    ...listShares(guest).flatMap(({ host, isWritable }, i) => [
      '-virtfs',
      `local,path=${escapeCommas(host)},mount_tag=share${i},security_model=none,multidevs=remap,readonly=${isWritable ? 'off' : 'on'}`,
    ]),
  ];
}
