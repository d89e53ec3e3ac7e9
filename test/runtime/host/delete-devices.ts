/** The child process of `devices.test.ts`. It prints what a root task could do to its private copy of /dev. */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { silentLogger } from '../../../src/base/logger.ts';
import type { TaskId } from '../../../src/model/swarm-model.ts';
import { openHostRuntime } from '../../../src/runtime/index.ts';
import { run } from '../../support/run.ts';

const [dataDir = '', name] = process.argv.slice(2);
if (!existsSync('/dev/private-copy')) throw new Error("this /dev is the machine's own");

const SCRIPT = `
  [ -e /dev/private-copy ] || exit 1
  touch /dev/new
  for name in null zero full random urandom tty; do rm -f /dev/$name; mv /dev/new /dev/$name; done 2>/dev/shm/errors
  echo discarded >/dev/null && head -c 3 /dev/zero | wc -c
  ln -s null /dev/link; rm /dev/new; ls /dev/plugged`;

const id = name as TaskId;
const { signal } = new AbortController();
const runtime = await openHostRuntime({ dataDir, log: silentLogger });
try {
  const container = { image: 'host', args: ['sleep', '600'] };
  const empty = { labels: {}, hosts: [], secrets: new Map(), configs: new Map() };
  await runtime.prepare({ id, name: id, network: 'isolated', container, ...empty }, signal);
  await runtime.start(id);
  run('mknod', '/dev/plugged', 'c', '1', '3');
  const output = async (_: string, data: Uint8Array) => void process.stdout.write(data);
  const spec = { command: ['sh', '-c', SCRIPT], tty: false };
  await (await runtime.exec?.(id, spec, { output }, signal))?.exited;
  const entries = readdirSync('/dev', { withFileTypes: true });
  const list = (isOfKind: (entry: (typeof entries)[number]) => boolean) =>
    entries.flatMap((one) => (isOfKind(one) ? one.name : [])).sort();
  const lines = [list((one) => one.isCharacterDevice()), list((one) => one.isSymbolicLink())];
  process.stdout.write(lines.map((names) => `${names.join(' ')}\n`).join(''));
} finally {
  await runtime.remove(id);
  await runtime.close();
  rmSync(dataDir, { recursive: true });
}
