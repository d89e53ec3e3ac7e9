import t from 'tap';
import { builtProgram } from '../../src/base/io/package-root.ts';
import { LAB_RUN_ROOT, SERVICE_RUN_DIR } from '../../src/base/io/run-directory.ts';
import { must, run } from '../e2e/support/process.ts';
import { skipUnless } from '../support/prerequisites.ts';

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
          builtProgram('src/lab/run-directories.js'),
        ]);
        if (t.equal(code, 0, stderr))
          t.strictSame(JSON.parse(stdout), { afterFirst: ['b'], remains: false });
      },
    );

const SHARED = `${SERVICE_RUN_DIR}/http`;
const PRELUDE = `
  import { execFileSync } from 'node:child_process';
  import { mkdirSync, rmSync } from 'node:fs';
  const { createRunDir, removeUnusedMounts } = await import(${JSON.stringify(builtProgram('src/lab/run-directories.js'))});
  const { holdSharedTmpfs, isMountPoint } = await import(${JSON.stringify(builtProgram('src/base/io/tmpfs-directory.js'))});`;

/** Runs a script with a private /run that is not a tmpfs. Each `cleanUp(path)` notes whether `path` stays mounted. */
async function traceMounts(script: string): Promise<readonly string[]> {
  const source = `${PRELUDE}
    const inOtherProcess = (code) =>
      execFileSync(process.execPath, ['--input-type=module', '-e', ${JSON.stringify(PRELUDE)} + code]);
    const note = (path) => console.log(isMountPoint(path) ? 'mounted' : 'unmounted');
    const cleanUp = (path) => { inOtherProcess('removeUnusedMounts()'); note(path); };
    ${script}`;
  const stdout = await must([
    ...['unshare', '--mount', 'sh', '-ec', 'mount -t ramfs none /run; exec "$@"', 'sh'],
    ...[process.execPath, '--input-type=module', '-e', source],
  ]);
  return stdout.trim().split('\n');
}

t.test('a shared tmpfs stays while a process holds it, even if empty', { skip }, async (t) => {
  const states = await traceMounts(`
    holdSharedTmpfs('${SHARED}');
    cleanUp('${SHARED}');
    removeUnusedMounts();
    note('${SHARED}');
    holdSharedTmpfs('${SHARED}');
    cleanUp('${SHARED}');`);
  t.strictSame(states, ['mounted', 'unmounted', 'mounted']);
});

t.test("a shared tmpfs stays for a stopped agent's files", { skip }, async (t) => {
  const states = await traceMounts(`
    inOtherProcess("holdSharedTmpfs('${SHARED}')");
    mkdirSync('${SHARED}/agent/task', { recursive: true });
    cleanUp('${SHARED}');
    rmSync('${SHARED}/agent/task', { recursive: true });
    cleanUp('${SHARED}');`);
  t.strictSame(states, ['mounted', 'unmounted']);
});

t.test("the labs' tmpfs goes after an interrupted removal", { skip }, async (t) => {
  const states = await traceMounts(`
    createRunDir('${LAB_RUN_ROOT}/a');
    cleanUp('${LAB_RUN_ROOT}');
    rmSync('${LAB_RUN_ROOT}/a', { recursive: true });
    cleanUp('${LAB_RUN_ROOT}');`);
  t.strictSame(states, ['mounted', 'unmounted']);
});

t.test('a killed test leaves no mount', { skip }, async (t) => {
  const support = (name: string) => new URL(`../support/${name}`, import.meta.url).href;
  const killed = `
    const { makeTempDir } = await import(${JSON.stringify(support('cleanup/index.ts'))});
    const { useRunDir } = await import(${JSON.stringify(support('run-directory.ts'))});
    useRunDir({ teardown() {} }, makeTempDir('shoal-leak-'));
    holdSharedTmpfs('${SHARED}');
    console.log(['${LAB_RUN_ROOT}', '${SHARED}'].every(isMountPoint) ? 'mounted' : 'unmounted');
    process.kill(process.pid, 'SIGKILL');`;
  const args = [...process.execArgv, '--input-type=module', '-e', PRELUDE + killed];
  // The reaper keeps the output open until it has finished.
  const states = await traceMounts(`
    const { spawnSync } = await import('node:child_process');
    process.stdout.write(spawnSync(process.execPath, ${JSON.stringify(args)}).stdout);
    note('${LAB_RUN_ROOT}');
    note('${SHARED}');`);
  t.strictSame(states, ['mounted', 'unmounted', 'unmounted']);
});
