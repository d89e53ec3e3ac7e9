// A virtual machine that runs one command on a kernel, with the host's programs. It has no network device.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
// biome-ignore lint/correctness/useImportExtensions: The file is not compiled from TypeScript.
import { root } from '../../scripts/setup.mjs';
import type { Kernel } from './packages.js';

/** These mount the shares, from which the guest loads all other modules. */
const BOOT_MODULES = ['virtio_pci', '9pnet_virtio', '9p'];
const LOGS = join(root, '.shoal/failed');

interface Share {
  readonly host: string;
  readonly guest: string;
  readonly isWritable?: boolean;
}

function listShares(kernel: Kernel): Share[] {
  const node = process.execPath.startsWith('/usr/') ? [] : [dirname(process.execPath)];
  return [
    ...['/usr', '/etc', ...node, root].map((path) => ({ host: path, guest: path })),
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
function writeInitrd(kernel: Kernel, command: readonly string[], scratch: string): string {
  const folder = mkdtempSync(join(scratch, 'initrd-'));
  copyBootModules(kernel, folder);
  cpSync('/bin/busybox', join(folder, 'busybox'));
  cpSync(fileURLToPath(new URL('init.sh', import.meta.url)), join(folder, 'init'));
  const shares = listShares(kernel).map(
    ({ guest, isWritable }, i) => `share${i} ${isWritable ? 'rw' : 'ro,cache=loose'} ${guest}\n`,
  );
  writeFileSync(join(folder, 'shares'), shares.join(''));
  const script = `cd ${quote(root)} && exec ${command.map(quote).join(' ')}\n`;
  writeFileSync(join(folder, 'command'), script);
  const pack = 'find . | busybox cpio -o -H newc > "$0"';
  execFileSync('sh', ['-c', pack, `${folder}.cpio`], { cwd: folder, stdio: 'pipe' });
  return `${folder}.cpio`;
}

export const consoleFile = ({ folder }: Kernel) => `${folder}.log`;

/** qemu reads a comma in a value only if it is doubled. */
const escapeCommas = (value: string) => value.replaceAll(',', ',,');

/**
 * Returns the host's command line that runs `command` in a guest. It prints the command's standard output, and exits
 * with 1 if the command fails. The command's errors go to the console.
 */
export function inGuest(
  kernel: Kernel,
  command: readonly string[],
  env: Readonly<Record<string, string>>,
  scratch: string,
): string[] {
  mkdirSync(LOGS, { recursive: true });
  const variables = Object.entries({ PATH: '/usr/sbin:/usr/bin', HOME: '/root', ...env });
  const withEnv = ['/usr/bin/env', ...variables.map((pair) => pair.join('=')), ...command];
  return [
    ...['nice', '-n', '10', 'qemu-system-x86_64', '-nodefaults', '-nic', 'none'],
    ...['-display', 'none', '-no-reboot', '-smp', '1', '-m', '2048', '-cpu', 'Nehalem'],
    // A busy guest's clock advances by 1 ns per instruction, so no timeout in it depends on the host's speed or load.
    ...['-accel', 'tcg', '-icount', 'shift=0'],
    ...['-kernel', join(kernel.folder, 'boot', `vmlinuz-${kernel.release}`)],
    ...['-initrd', writeInitrd(kernel, withEnv, scratch)],
    // Without slab_nomerge a cache that grows may have the name of another. The options after it save time: with
    // random addresses, qemu would translate the code of each new process again.
    ...[
      '-append',
      'console=ttyS0 loglevel=3 panic=-1 slab_nomerge mitigations=off init_on_alloc=0 norandmaps',
    ],
    ...['-chardev', `file,id=console,path=${escapeCommas(consoleFile(kernel))},append=on`],
    ...['-serial', 'chardev:console'],
    ...['-serial', 'stdio', '-device', 'isa-debug-exit,iobase=0xf4', '-device', 'virtio-rng-pci'],
    ...listShares(kernel).flatMap(({ host, isWritable }, i) => [
      '-virtfs',
      `local,path=${escapeCommas(host)},mount_tag=share${i},security_model=none,multidevs=remap,readonly=${isWritable ? 'off' : 'on'}`,
    ]),
  ];
}
