import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  closeSync,
  mkdirSync,
  openSync,
  rmdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { readOrEmpty } from '../../src/base/io/read-or-empty.js';
import { placeInCgroup } from '../../src/data-process/cgroup.js';
import { bpf } from '../../src/dataplane/kernel/io/bpf.js';
import { makeTempDir } from '../support/cleanup/index.js';
import { skipUnless } from '../support/prerequisites.js';

const UNIT = '/system.slice/shoal.service';
const UNCONFIGURED = {
  'cgroup.subtree_control': 'cpuset cpu io memory pids',
  'shoal-network/cpu.weight': '100',
  [`${UNIT}/cpu.weight`]: '100',
  [`${UNIT}/cpu.max`]: 'max 100000',
  [`${UNIT}/cpuset.cpus`]: '',
  [`${UNIT}/memory.max`]: 'max',
};

/** Returns the cgroup that received the process, and the weight of `shoal-network`. */
function place(files: Record<string, string>, nice = 0) {
  const mount = makeTempDir('shoal-cgroup-');
  t.teardown(() => rmSync(mount, { recursive: true }));
  for (const [path, value] of Object.entries({ ...UNCONFIGURED, ...files })) {
    mkdirSync(dirname(join(mount, path)), { recursive: true });
    writeFileSync(join(mount, path), `${value}\n`);
  }
  placeInCgroup(42, { cgroup: UNIT, nice }, mount);
  const read = (path: string) => readOrEmpty(join(mount, path)).trim();
  const target = [UNIT, 'shoal-network'].find((one) => read(`${one}/cgroup.procs`) === '42');
  return [target, read('shoal-network/cpu.weight')];
}

t.test('the data process gets a weighted cgroup', async (t) => {
  t.strictSame(place({}), ['shoal-network', '1000']);
  t.strictSame(place({}, -5), ['shoal-network', '1000']);
  t.strictSame(
    place({ 'memory.max': '4096' }),
    ['shoal-network', '1000'],
    'in a limited container',
  );
});

t.test("the operator's settings keep applying", async (t) => {
  for (const [path, value] of Object.entries({
    [`${UNIT}/cpu.weight`]: '5000',
    [`${UNIT}/cpu.max`]: '50000 100000',
    [`${UNIT}/memory.max`]: '268435456',
    'system.slice/cpuset.cpus': '0',
  }))
    t.strictSame(place({ [path]: value }), [UNIT, '100'], path);
  t.strictSame(place({}, 5), [UNIT, '100'], 'Nice');
  t.strictSame(place({ 'shoal-network/cpu.weight': '300' }), ['shoal-network', '300']);
});

t.test('nothing moves without the cpu controller, or if the write fails', async (t) => {
  t.strictSame(place({ 'cgroup.subtree_control': 'cpuset memory' }), [undefined, '100']);
  t.equal(place({ 'shoal-network/cgroup.procs/obstacle': '' })[0], undefined);
});

const hierarchy = /^\S+ (\S+) cgroup2 rw/m.exec(readOrEmpty('/proc/mounts'))?.[1] ?? '';
const skip = skipUnless('root') || (hierarchy === '' && 'needs cgroup v2');
/** `r0 = 1; exit`, which allows everything. */
const ALLOW = Buffer.from('b7000000010000009500000000000000', 'hex');

for (const [setting, cgroup, programType, hook] of [
  ['IPAddressDeny', UNIT, 8, 0],
  ['IPEgressFilterPath', dirname(UNIT), 8, 1],
  ['DeviceAllow', UNIT, 15, 6],
  ['SocketBindDeny=ipv4', UNIT, 18, 8],
  ['SocketBindDeny=ipv6', UNIT, 18, 9],
] as const)
  t.test(`a filter like ${setting} on ${cgroup} keeps applying`, { skip }, async (t) => {
    // Only the slice is a real cgroup, so the test does not depend on the host's controllers.
    const mount = makeTempDir('shoal-cgroup-');
    const slice = join(hierarchy, `shoal-test-${process.pid}`);
    const child = spawn('sleep', ['600']);
    t.teardown(async () => {
      child.kill('SIGKILL');
      await once(child, 'exit');
      for (const path of [join(mount, UNIT), slice]) rmdirSync(path);
      rmSync(mount, { recursive: true });
    });
    mkdirSync(slice);
    symlinkSync(slice, join(mount, dirname(UNIT)));
    mkdirSync(join(mount, UNIT));
    writeFileSync(join(mount, 'cgroup.subtree_control'), 'cpu');
    const movesToUnit = () => {
      placeInCgroup(child.pid as number, { cgroup: UNIT, nice: 0 }, mount);
      return readOrEmpty(join(mount, UNIT, 'cgroup.procs')) === `${child.pid}\n`;
    };
    t.equal(movesToUnit(), false, 'without the filter');

    const license = Buffer.from('Apache-2.0\0');
    const program = bpf('PROG_LOAD', programType, 2, ALLOW, license, 0, 0, null, 0, 0, '', 0, hook);
    const directory = openSync(join(mount, cgroup), 'r');
    const link = bpf('LINK_CREATE', program, directory, hook);
    t.equal(movesToUnit(), true);
    for (const fd of [link, directory, program]) closeSync(fd);
  });
