import { spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import { openHostRuntime } from '../../../src/runtime/index.ts';
import { makeTempDir, own } from '../../support/cleanup/index.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const root = dirname(dirname(dirname(dirname(fileURLToPath(import.meta.url)))));
const CGROUP = `shl-crash-${process.pid}`;
const ID = 'crashtask';

/**
 * An agent that prepares, starts, stops and removes a task, and kills itself before its Nth external effect: a change to a
 * file or folder, a new process, or a command to the supervisor. All of these use the functions that are wrapped here.
 */
const AGENT = `
import fs from 'node:fs';
import child_process from 'node:child_process';
import { syncBuiltinESMExports } from 'node:module';
const [dataDir, at, index] = process.argv.slice(1);
let step = 0;
let isArmed = false;
const guard = (object, name) => {
  const original = object[name];
  object[name] = (...args) => {
    if (isArmed && ++step === Number(at)) process.kill(process.pid, 'SIGKILL');
    return original(...args);
  };
};
for (const name of ['mkdirSync', 'writeFileSync', 'renameSync', 'rmSync', 'rmdirSync', 'writeSync']) guard(fs, name);
guard(child_process, 'spawn');
syncBuiltinESMExports();
const { openHostRuntime } = await import(index);
const log = { debug() {}, info() {}, warn() {}, error() {} };
const runtime = await openHostRuntime({ dataDir, log, cgroupParent: '${CGROUP}' });
isArmed = true;
const say = (word) => fs.writevSync(1, [Buffer.from(word + '\\n')]);
await runtime.prepare({
  id: '${ID}', name: 'crash', labels: {}, network: 'isolated', hosts: [],
  secrets: new Map(), configs: new Map(),
  container: { image: 'host', args: ['sleep', '600'], mounts: [{ type: 'volume', target: '/shl-crash' }] },
  resources: { limits: { pids: 10 } },
}, new AbortController().signal);
say('prepared');
await runtime.start('${ID}');
say('started');
await runtime.stop('${ID}', { graceMs: 10000 });
say('stopped');
await runtime.remove('${ID}');
say('removed');
await runtime.close();
say('steps ' + step);
`;

async function runAgent(dataDir: string, at: number): Promise<string[]> {
  const index = join(root, 'dist/src/runtime/index.js');
  const child = spawn(
    process.execPath,
    ['--input-type=module', '-e', AGENT, '--', dataDir, String(at), index],
    { stdio: ['ignore', 'pipe', 'inherit'], env: {} },
  );
  let text = '';
  for await (const chunk of child.stdout) text += String(chunk);
  return text.split('\n').filter((line) => line !== '');
}

/** Supervisors of tasks whose folder is or was below `dataDir`. */
function supervisorsOf(dataDir: string): number[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .filter((pid) => {
      try {
        if (!readFileSync(`/proc/${pid}/comm`, 'utf8').startsWith('shoal-')) return false;
        return readFileSync(`/proc/${pid}/mountinfo`, 'utf8').includes(`${dataDir}/tasks/`);
      } catch {
        return false;
      }
    });
}

function cgroupsLeft(): string[] {
  const folder = '/sys/fs/cgroup';
  const parents = existsSync(folder) ? ['', ...readdirSync(folder)] : [];
  return parents.map((name) => join(folder, name, CGROUP)).filter((path) => existsSync(path));
}

const skip = skipUnless('root', 'native');
if (skip) t.plan(0, skip);
else {
  t.setTimeout(240_000);
  t.test('an agent killed at any step loses no task and leaves nothing behind', async (t) => {
    own('cgroup', CGROUP);
    const dataDir = makeTempDir('shl-crash-');
    t.teardown(() => rmSync(dataDir, { recursive: true, force: true }));
    const whole = await runAgent(dataDir, 0);
    const steps = Number(/^steps (\d+)$/.exec(whole.at(-1) ?? '')?.[1]);
    t.ok(steps > 10, `${steps} steps without a crash`);
    for (let at = 1; at <= steps; at++) {
      const said = await runAgent(dataDir, at);
      t.notMatch(said.join(), /steps/, `killed before step ${at}`);
      const options = { dataDir, log: silentLogger, cgroupParent: CGROUP };
      const runtime = await openHostRuntime(options);
      const [known, ...others] = await runtime.list();
      t.strictSame(others, []);
      const last = said.at(-1);
      if (last === 'prepared') {
        t.match(known, { state: /prepared|running/ });
        t.ok(supervisorsOf(dataDir).length > 0);
      }
      if (last === 'started') t.match(known, { state: /running|exited/ });
      if (last === 'stopped' && known !== undefined) {
        t.match(known, { state: 'exited', exitCode: 143 });
      }
      if (known !== undefined) {
        // In any state, the task can be run and stopped.
        if (known.state !== 'exited') {
          t.match(await runtime.start(known.id), { pid: /\d+/ });
          await runtime.stop(known.id, { graceMs: 10_000 });
        }
        t.match((await runtime.list())[0], { state: 'exited', exitCode: 143 });
        await runtime.remove(known.id);
      }
      await runtime.close();
      const left = readdirSync(dataDir, { recursive: true }).map(String).sort();
      t.strictSame(left, ['tasks', 'trash', 'volumes'], `clean after step ${at}`);
      t.strictSame(supervisorsOf(dataDir), []);
      t.strictSame(cgroupsLeft(), []);
    }
  });
}
