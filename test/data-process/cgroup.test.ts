import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { readOrEmpty } from '../../src/base/io/read-or-empty.js';
import { placeInCgroup } from '../../src/data-process/cgroup.js';
import { makeTempDir } from '../support/cleanup/index.js';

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
