import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { builtProgram } from '../../../src/base/io/package-root.ts';
import { recordProcess } from '../../../src/lab/process.ts';
import { launch, run } from '../../e2e/support/process.ts';
import { until } from '../until.ts';
import { makeTempDir, own } from './index.ts';

const OWNER = fileURLToPath(new URL('./leaky-owner.ts', import.meta.url));
/** A directory, the ledger and three processes. */
const RESOURCES = 5;

async function startOwner(mode: string) {
  const owner = launch(['setsid', process.execPath, ...process.execArgv, OWNER, mode]);
  const wait = { timeoutMs: 60_000, explain: owner.output };
  const line = await until('the owner is ready', wait, () => /^\{.*\}$/m.exec(owner.output())?.[0]);
  const { paths, pids } = JSON.parse(line) as { paths: string[]; pids: number[] };
  const listLeft = () => [...paths.filter(existsSync), ...pids.filter(recordProcess)];
  return { ...owner, paths, pids, listLeft };
}

const bystander = await startOwner('wait');
t.teardown(() => bystander.stop());

for (const [mode, signal] of [
  ['wait', 'SIGINT'],
  ['wait', 'SIGTERM'],
  ['wait', 'SIGKILL'],
  ['parent', 'SIGKILL'],
] as const)
  t.test(`${signal} to the process group leaves nothing (${mode})`, async (t) => {
    const { child, finished, listLeft } = await startOwner(mode);
    t.equal(listLeft().length, RESOURCES);
    process.kill(-child.pid!, signal);
    t.hasStrict(await finished, { signal, stderr: '' });
    t.strictSame(listLeft(), []);
  });

for (const [mode, reason] of [
  ['throw', /Error: planted/],
  ['timeout', /timeout!/],
] as const)
  t.test(`a ${mode} leaves nothing`, async (t) => {
    const { finished, output, listLeft } = await startOwner(mode);
    t.not((await finished).code, 0);
    t.match(output(), reason);
    t.strictSame(listLeft(), []);
  });

t.test('disowned resources stay', async (t) => {
  const { finished, paths, pids, listLeft } = await startOwner('keep');
  own('directory', paths[0]!);
  t.equal((await finished).code, 0);
  t.strictSame(listLeft(), [paths[0], ...pids]);
});

t.test('the reaper rejects a directory that is not a ledger', async (t) => {
  const dir = makeTempDir('shoal-other-');
  const result = await run([process.execPath, builtProgram('test/support/cleanup/reaper.js'), dir]);
  t.match(result, { code: 1, stderr: /is not a ledger/ });
  t.ok(existsSync(dir));
});

t.test("another owner's resources stay", async (t) => {
  t.equal(bystander.listLeft().length, RESOURCES);
});
