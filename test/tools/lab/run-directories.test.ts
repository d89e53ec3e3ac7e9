// @covers src/tools/lab
import t from 'tap';
import { builtProgram } from '../../../src/base/io/package-root.js';
import { LAB_RUN_ROOT } from '../../../src/base/io/run-directory.js';
import { run } from '../../e2e/support/process.js';
import { skipUnless } from '../../support/prerequisites.js';

const skip = skipUnless('lab', 'unshare');

const TWO_LABS = `
  import { existsSync, readdirSync } from 'node:fs';
  const { createRunDir, removeRunDirs } = await import(process.argv[1]);
  for (const name of ['a', 'b']) createRunDir('${LAB_RUN_ROOT}/' + name);
  removeRunDirs(['${LAB_RUN_ROOT}/a']);
  const afterFirst = readdirSync('${LAB_RUN_ROOT}');
  removeRunDirs(['${LAB_RUN_ROOT}/b']);
  console.log(JSON.stringify({ afterFirst, remains: existsSync('${LAB_RUN_ROOT}') }));`;

const OTHER_LAB = `mount -t tmpfs none /run; mkdir ${LAB_RUN_ROOT}; mount -t tmpfs none ${LAB_RUN_ROOT}`;

for (const filesystem of ['tmpfs', 'ramfs'])
  for (const [hidden, prepare] of [
    ['the real one', 'true'],
    ["another lab's mount", OTHER_LAB],
  ])
    t.test(
      `the last lab cleans up a ${filesystem} /run that hides ${hidden}`,
      { skip },
      async (t) => {
        const script = `${prepare}; mount -t ${filesystem} none /run; exec "$@"`;
        const { code, stdout, stderr } = await run([
          ...['unshare', '--mount', 'sh', '-ec', script, 'sh'],
          ...[process.execPath, '--input-type=module', '-e', TWO_LABS],
          builtProgram('src/tools/lab/run-directories.js'),
        ]);
        if (t.equal(code, 0, stderr))
          t.strictSame(JSON.parse(stdout), { afterFirst: ['b'], remains: false });
      },
    );
