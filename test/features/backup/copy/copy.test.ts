import { spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { builtProgram } from '../../../../src/base/io/package-root.ts';
import { statOf } from '../../../../src/base/io/process-stat.ts';
import { listPids } from '../../../../src/base/io/processes.ts';
import { removeStaleCopies } from '../../../../src/features/backup/copy/index.ts';
import { summarizeTree } from '../../../../src/features/volumes/storage/tree.ts';
import { makeTempDir } from '../../../support/cleanup/index.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { run } from '../../../support/run.ts';
import { until } from '../../../support/until.ts';
import {
  checkCounter,
  checkMappedWriter,
  counterScript,
  createBed,
  isPaused,
  PYTHON,
} from './bed.ts';

t.setTimeout(600_000);

const options = () => ({ skip: skipUnless('root', PYTHON, 'setfacl'), timeout: 300_000 });
const WAIT = { timeoutMs: 120_000, pollMs: 20 };
const childOf = (parent: number) => listPids().find((pid) => Number(statOf(pid)[1]) === parent);

const ODD_TREE = `
import os, struct, sys
os.chdir(sys.argv[1])
for name in [b'plain', b'\\xff\\xfe', b'new\\nline', b'-rf', b'__proto__', b'x' * 255]: open(name, 'wb').write(name * 999)
open('empty', 'w')
os.chown('plain', 70, 71); os.chmod('plain', 0o6751); os.utime('plain', ns=(0, 1234567890123456789))
os.setxattr('plain', b'user.\\xff', b'\\0\\xfe'); os.setxattr('plain', 'user.empty', b'')
os.setxattr('plain', 'security.capability', struct.pack('<5I', 0x2000001, 1024, 0, 0, 0))
os.mkdir('dir', 0o1500); os.link('plain', 'dir/link'); os.mkfifo('fifo'); os.mknod('null', 0o20600, os.makedev(1, 3))
os.symlink('../../b', 'out'); os.symlink(b'/missing\\xff', 'dangling'); os.lchown('out', 5, 6)
os.setxattr('out', 'trusted.own', b'1', follow_symlinks=False)
sparse = os.open('sparse', os.O_WRONLY | os.O_CREAT); os.pwrite(sparse, b'x', 1 << 33); os.ftruncate(sparse, 1 << 34)
os.chown('.', 999, 999)
for _ in range(20): os.mkdir('d' * 250); os.chdir('d' * 250)
open('deep', 'w').write('deep')`;

t.test('the copy keeps all metadata, and pauses no reader', options(), async (t) => {
  const bed = createBed(t);
  run(PYTHON, '-Sc', ODD_TREE, bed.a);
  t.teardown(() => void run('rm', '-rf', bed.a));
  run('setfacl', '-m', 'u:12:r,d:u:13:rwx', join(bed.a, 'dir'), bed.dir);
  await bed.start('print(flush=True); time.sleep(999)', 'ro');
  const file = { name: 'é', path: join(bed.b, 'file') };
  writeFileSync(file.path, 'bound');
  const copy = await bed.copy({ sources: [{ name: 'a', path: bed.a }, file] });
  const digestOf = async (path: string) => (await summarizeTree(path, copy.signal, 2)).digest;
  t.equal(await digestOf(join(copy.root, 'a')), await digestOf(bed.a));
  const plain = statSync(join(copy.root, 'a/plain'), { bigint: true });
  t.strictSame([plain.nlink, plain.mtimeNs], [2n, 1234567890123456789n]);
  t.ok(statSync(join(copy.root, 'a/sparse')).blocks <= statSync(join(bed.a, 'sparse')).blocks);
  t.equal(readFileSync(join(copy.root, 'é'), 'utf8'), 'bound');
  t.equal(copy.pauseMs, 0);
  await removeStaleCopies(bed.dir);
  t.equal(statSync(copy.root).mode & 0o777, 0o700, 'a copy in use stays, and is private');
  await copy.release();
  t.strictSame(readdirSync(join(bed.dir, 'backup-copy')), []);
});

t.test('mapped writes are not missed', options(), (t) => checkMappedWriter(t, createBed(t)));

t.test('a writer that starts during the pause is paused too', options(), async (t) => {
  const bed = createBed(t, '/dev/shm');
  const first = await bed.start(counterScript('first'));
  const held = await bed.start(counterScript('held'));
  process.kill(held, 'SIGSTOP');
  const gate = await bed.startBlocker();
  const copying = bed.copy();
  await until('the pause begins', WAIT, () => isPaused(first));
  const late = await bed.start(counterScript('late'));
  writeFileSync(gate, '');
  const copy = await copying;
  for (const name of ['first', 'held', 'late']) checkCounter(t, copy.root, name);
  t.strictSame([first, late, held].map(isPaused), [false, false, true], 'all are as before');
  await copy.release();
});

t.test('a pause that is too long fails, and recommends a dump', options(), async (t) => {
  const bed = createBed(t);
  const pid = await bed.start(counterScript('count'));
  await bed.startBlocker();
  await t.rejects(bed.copy({ pauseMsMax: 200 }), /more than 0\.2 s: .*shoal\.backup\.dump/);
  t.notOk(isPaused(pid));
  t.strictSame(readdirSync(join(bed.dir, 'backup-copy')), []);
});

t.test('a mapped writer that cannot be paused fails the copy', options(), async (t) => {
  const bed = createBed(t);
  const pid = await bed.start(counterScript('count').replace("v + '", "'../' + v + '/_data"), 'ro');
  await t.rejects(bed.copy(), new RegExp(`process ${pid} has a file mapped`));
});

for (const fate of ['killed', 'frozen with its children'])
  t.test(`the writers resume if the agent is ${fate}`, options(), async (t) => {
    const bed = createBed(t);
    const writer = await bed.start('print(flush=True); time.sleep(999)');
    await bed.startBlocker();
    const dataDir = makeTempDir('shoal-copy-', '/dev/shm');
    const request = { ...bed.request, dataDir, pauseMsMax: fate === 'killed' ? 999_000 : 4_000 };
    const script = `import(process.argv[1]).then((m) => m.copyVolumes({ ...${JSON.stringify(request)}, signal: new AbortController().signal }))`;
    const args = ['-e', script, builtProgram('src/features/backup/copy/index.js')];
    const agent = spawn(process.execPath, args, { detached: true, stdio: 'ignore' });
    const pid = agent.pid as number;
    await until('the pause begins', WAIT, () => isPaused(writer));
    const copier = childOf(pid) as number;
    if (fate === 'killed') agent.kill('SIGKILL');
    else process.kill(-pid, 'SIGSTOP');
    await until('the writer resumes', WAIT, () => !isPaused(writer));
    agent.kill('SIGKILL');
    await until('the copier exits', WAIT, () => statOf(copier).length === 0);
    t.equal(readdirSync(join(bed.dir, 'a')).length, 2, "the copy is on the volume's disk");
    await removeStaleCopies(dataDir);
    t.strictSame(readdirSync(join(bed.dir, 'a')), ['_data']);
    t.notOk(existsSync(join(dataDir, 'backup-copy')));
  });
