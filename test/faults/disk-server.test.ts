import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { parseMounts } from '../../src/base/mountinfo.ts';
import { askDiskServer, startDiskServer } from '../../src/faults/io/disk-client.ts';
import { DISK_FILESYSTEM, volumeKeyOf } from '../../src/faults/wire/disk-messages.ts';
import { parseFault } from '../../src/faults/wire/syntax.ts';
import { scratch } from '../e2e/support/lab.ts';
import { skipUnless } from '../support/prerequisites.ts';

const skip = skipUnless('root', 'build', '/dev/fuse', 'unshare', 'nsenter', 'setpriv', 'flock');

/** Serves the volumes `a` and `b` in a mount namespace that ends with the test. */
async function serve(t: Test) {
  const dir = scratch(t);
  chmodSync(dir, 0o755);
  const [source, target, socket] = [join(dir, 'raw'), join(dir, 'volumes'), join(dir, 'sock')];
  for (const path of ['raw/a/_data', 'raw/b/_data', 'volumes', 'plain'])
    mkdirSync(join(dir, path), { recursive: true });
  const holder = spawn('unshare', ['--mount', 'sh', '-c', 'echo; read _']);
  t.teardown(() => holder.stdin.end());
  await once(holder.stdout, 'data');
  const pid = holder.pid!;
  const stop = await startDiskServer({ socket, mounts: [{ source, target, pid }] });
  t.teardown(stop);
  const { device } = parseMounts(readFileSync(`/proc/${pid}/mountinfo`, 'utf8')).findLast(
    ({ type }) => type === DISK_FILESYSTEM,
  )!;
  const sh = (script: string, cwd = 'volumes/a/_data') =>
    new Promise<string>((resolve) => {
      const args = ['-t', `${pid}`, '--mount', 'sh', '-c', `exec 2>&1; cd "$0"; ${script}`];
      const env = { ...process.env, LC_ALL: 'C', NODE: process.execPath };
      execFile('nsenter', [...args, join(dir, cwd)], { env }, (_, stdout) => resolve(stdout));
    });
  const start = (text: string, timing = {}) => {
    const fault = { ...parseFault({ fault: text, for: '1h', ...timing }), id: 'f', by: '' };
    const faults = [{ fault, volumes: [volumeKeyOf(device, 'a')] }];
    return askDiskServer(socket, { op: 'start', faults });
  };
  const end = async () => (await askDiskServer(socket, { op: 'end' }))['f'];
  return { source, sh, start, end, stop };
}

const FILE_OPERATIONS = `
mkdir -p d/e; echo one >f; echo two >>f; printf X | dd of=f bs=1 seek=1 conv=notrunc,fsync status=none
ln f hard; rm f; ln hard d/again; ln -s ../hard d/link; mv d/e d/moved; echo new >g; mv g d/again
cat d/link d/again; readlink d/link; rmdir d; mkdir d
seq 200000 >big; cksum big; truncate -s 5000 big; cksum big; fallocate -l 9000 big; cksum big
echo direct | dd of=sync oflag=dsync status=none; cat sync
exec 3<>gone; rm gone; echo kept >&3; cat /proc/self/fd/3
touch "$(printf 'not\\377utf8')" 'a b'; mkfifo fifo; (echo piped >fifo) & cat fifo
"$NODE" -e "net.createServer((c) => c.end('hi')).listen('socket', () => net.connect('socket').on('data', (d) => { console.log(String(d)); process.kill(process.pid, 9) }))" | cat
chown -h 7:8 d/link; chown 5:6 hard; chmod 640 hard; touch -d @1000000000.5 hard; stat -c '%.1Y' hard
mkdir -m 2777 shared; chgrp 9 shared
setpriv --reuid 3 --regid 4 --clear-groups sh -c 'cat hard; echo x >denied; echo x >shared/own; mkdir shared/sub'
flock hard flock -n hard true || echo locked
mkdir many; (cd many; seq -f 'a-long-name-%g' 300 | xargs touch; ls | cksum); rm -r many
cp /bin/true program; ./program && echo ran
find . -mindepth 1 -printf '%p %y %m %U:%G\\n' | sort`;

t.test('without a fault, a volume behaves like a plain directory', { skip }, async (t) => {
  const { sh, source } = await serve(t);
  const expected = await sh(FILE_OPERATIONS, 'plain');
  t.match(expected, /piped\nhi\n.*Permission denied.*locked\n.*ran\n.*shared\/own f 6\d\d 3:9/s);
  t.equal(await sh(FILE_OPERATIONS), expected);
  t.equal(readFileSync(join(source, 'a/_data/hard'), 'utf8'), 'oXe\ntwo\n');
});

t.test("changes to a symbolic link never reach the link's target", { skip }, async (t) => {
  const { sh, source } = await serve(t);
  await sh('touch ../outside; ln -s ../outside link; chown -h 7 link; touch -h -d @5 link');
  t.equal(await sh("stat -c '%u %Y' link"), '7 5\n');
  const { uid, mtimeMs } = statSync(join(source, 'a/outside'));
  t.strictSame([uid, mtimeMs === 5_000], [0, false]);
});

t.test('a full disk refuses growth in one volume, and keeps its data', { skip }, async (t) => {
  const { sh, start, end } = await serve(t);
  await sh('echo old >f; touch spare');
  await start('disk-full task:db.1');
  for (const script of ['echo more | tee -a f', 'touch new', 'mkdir new', 'fallocate -l 99 f'])
    t.match(await sh(script), 'No space left on device', script);
  t.equal(await sh('echo new 1<>f; sync f; rm spare; cat f; stat -f -c %a .'), 'new\n0\n');
  t.equal(
    await sh('echo a >../mark; echo b >../../b/_data/f; cat ../mark ../../b/_data/f'),
    'a\nb\n',
  );
  t.ok((await end())! >= 4);
  t.equal(await sh('echo more >>f; cat f'), 'new\nmore\n');
});

t.test('a failing disk refuses all I/O, and keeps its data', { skip }, async (t) => {
  const { sh, start, end } = await serve(t);
  await sh('echo old >f; echo cold >../../../raw/a/_data/uncached');
  await start('disk-error task:db.1');
  for (const script of ['echo new | dd of=f conv=notrunc', 'sync f', 'cat uncached', 'rm f'])
    t.match(await sh(script), 'Input/output error', script);
  t.ok((await end())! >= 4);
  t.equal(await sh('cat f uncached'), 'old\ncold\n');
});

t.test('a slow disk delays syncs, but not buffered writes', { skip }, async (t) => {
  const { sh, start, end } = await serve(t);
  await start('disk-slow 300ms task:db.1');
  await sh('echo one >f; echo two >../../b/_data/f; sync ../../b/_data/f');
  t.equal(await end(), 0);
  await start('disk-slow 300ms task:db.1');
  // The timer starts first, so load cannot change the order.
  const order: string[] = [];
  setTimeout(() => order.push('timer'), 250);
  order.push(await sh('sync f && printf synced'));
  t.strictSame([order, await end()], [['timer', 'synced'], 1]);
});

t.test('a fault does nothing before its time', { skip }, async (t) => {
  const { sh, start, end } = await serve(t);
  await start('disk-error task:db.1', { after: '30m', for: '1s' });
  t.strictSame([await sh('echo one >f; cat f'), await end()], ['one\n', 0]);
});

t.test('nothing hangs once the server is gone', { skip }, async (t) => {
  const { sh, end, stop } = await serve(t);
  await stop();
  t.match(await sh('ls volumes/a', '.'), 'not connected');
  await t.rejects(end(), /volumes has ended .*run the scenario again/);
});

t.test('a mount that fails gives a cause and a remedy', { skip }, async (t) => {
  const dir = scratch(t);
  const mounts = [{ source: dir, target: join(dir, 'absent'), pid: process.pid }];
  await t.rejects(startDiskServer({ socket: join(dir, 'sock'), mounts }), /ENOENT.*modprobe fuse/);
});

t.test(
  'what a volume lacks fails as on a filesystem without it',
  { skip: skip || skipUnless('setfattr') },
  async (t) => {
    const { sh } = await serve(t);
    await sh('echo kept >f');
    for (const script of [
      'setfattr -n user.a -v 1 f',
      'getfattr -n user.a f',
      'fallocate --punch-hole -l 4096 f',
      'fallocate --zero-range -l 4096 f',
    ])
      t.match(await sh(script), /not supported|unsupported/, script);
    t.equal(
      await sh('cp -a f g; mv -n g h; cp --sparse=always h i; cat i'),
      'kept\n',
      'programs fall back',
    );
  },
);
