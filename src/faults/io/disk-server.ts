/** The program that serves a lab's volumes through FUSE. It prints one line when it is ready, and ends with its input. */
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { openSync, readFileSync, realpathSync, writeSync } from 'node:fs';
import { createServer } from 'node:net';
import { errorMessage } from '../../base/error.ts';
import { parseMounts } from '../../base/mountinfo.ts';
import { DISK_FILESYSTEM, type DiskServerPlan, volumeKeyOf } from '../wire/disk-messages.ts';
import { DiskGate } from './disk-gate.ts';
import { Passthrough } from './fuse-passthrough.ts';

/** With `default_permissions`, the kernel checks each caller's access. */
const OPTIONS = 'fd=3,rootmode=40000,user_id=0,group_id=0,allow_other,default_permissions,nodev';

/** An ordinary exit would wait for the threads that read /dev/fuse. The kernel fails whatever is still pending. */
const die = () => process.kill(process.pid, 'SIGKILL');

function mount(gate: DiskGate, { source, target, pid }: DiskServerPlan['mounts'][number]): void {
  const path = realpathSync(target);
  const fd = openSync('/dev/fuse', 'r+');
  const command = ['mount', '-inc', '-t', DISK_FILESYSTEM, '-o', OPTIONS, 'shoal', path];
  const { status, stderr, error } = spawnSync('nsenter', ['-t', `${pid}`, '--mount', ...command], {
    stdio: ['ignore', 'ignore', 'pipe', fd],
  });
  if (status !== 0) throw error ?? new Error(`${stderr}`.trim());
  const mounts = parseMounts(readFileSync(`/proc/${pid}/mountinfo`, 'utf8'));
  const { device = '' } = mounts.findLast((one) => one.target === path) ?? {};
  void new Passthrough(source, {
    admit: (name, access) => gate.admit(volumeKeyOf(device, name), access),
    isFull: (name) => gate.isFull(volumeKeyOf(device, name)),
  }).serve(fd);
}

process.on('uncaughtException', (error) => {
  try {
    writeSync(2, `${errorMessage(error)}\n`);
  } finally {
    die();
  }
});
process.stdin.on('close', die).resume();

const plan: DiskServerPlan = JSON.parse(process.argv[2] ?? '');
const gate = new DiskGate();
const server = createServer({ allowHalfOpen: true }, (socket) => {
  const chunks: Buffer[] = [];
  socket.on('error', () => {});
  socket.on('data', (chunk: Buffer) => chunks.push(chunk));
  socket.on('end', () => {
    const request = Buffer.concat(chunks).toString();
    socket.end(request && JSON.stringify(gate.control(JSON.parse(request))));
  });
});
process.umask(0o077);
await once(server.listen(plan.socket), 'listening');
process.umask(0);
for (const one of plan.mounts) mount(gate, one);
writeSync(1, 'ready\n');
