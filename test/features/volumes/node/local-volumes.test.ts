import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { Prng } from '../../../../src/base/prng.ts';
import {
  type ImportOptions,
  LocalVolumes,
} from '../../../../src/features/volumes/storage/local-volumes.ts';
import { openHostStore } from '../../../../src/features/volumes/storage/stores.ts';
import { parseArchiveHead } from '../../../../src/model/volumes.ts';
import { makeTempDir } from '../../../support/cleanup/index.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { encodeTar } from '../../../support/tar.ts';
import { until } from '../../../support/until.ts';

const skip = skipUnless('root', 'setfattr', 'setfacl');
const never = () => new AbortController().signal;
const idOf = (name: string) => ({ name, runtime: 'host' }) as const;

function begin(t: Test) {
  const dir = makeTempDir('shv-');
  t.teardown(() => execFileSync('rm', ['-rf', dir]));
  for (const name of ['volumes', 'outside']) mkdirSync(join(dir, name));
  const users: string[] = [];
  const store = openHostStore(dir);
  const volumes = new LocalVolumes({ stores: () => [store], findTasks: () => users });
  const folder = (name: string) => join(dir, 'volumes', name, '_data');
  const sh = (name: string, script: string) => {
    mkdirSync(folder(name), { recursive: true });
    return execFileSync('bash', ['-ec', script], { cwd: folder(name), encoding: 'latin1' });
  };
  const save = async (name: string, meanwhile = () => {}, format: 1 | 2 = 2) => {
    const summary = await volumes.summarize(idOf(name), never(), format);
    meanwhile();
    const sink = new PassThrough();
    const bytes = buffer(sink);
    await volumes.export(idOf(name), summary, sink, never()).finally(() => sink.end());
    return bytes;
  };
  const load = (name: string, archive: Buffer | Readable, more: Partial<ImportOptions> = {}) =>
    volumes.import(
      idOf(name),
      archive instanceof Readable ? archive : Readable.from([archive]),
      { labels: {}, replace: false, unverified: false, ...more },
      never(),
    );
  const names = () => readdirSync(join(dir, 'volumes')).sort();
  return { dir, volumes, users, folder, sh, save, load, names };
}

t.test('a copy keeps owners, modes, attributes, links and holes', { skip }, async (t) => {
  const { sh, save, load, folder } = begin(t);
  sh(
    'a',
    String.raw`
    mkdir -p d/e empty; echo one > d/f; ln d/f hard; ln -s /etc/passwd abs; ln -s ../d/f d/rel
    mkfifo fifo; mknod null c 1 3; truncate -s 30M sparse; echo end >> sparse
    echo x > "$(printf 'new\nline \377')"; echo x > 'ü -*'; echo x > "d/$(printf 'l%.0s' {1..200})"
    chown -h 70000:12 d/f abs .; chmod 4750 d/f; chmod 1700 .; chmod 0 empty; touch -d 1960-01-01 old
    setfattr -n 'user.a=b' -v 0x00ff0a d/f; setfattr -n user.empty sparse; setfattr -n user.root -v 1 .
    setfattr -n trusted.x -v y d; setfacl -m u:4242:r hard; setfacl -dm g:4343:rx d
    setfattr -n security.capability -v 0x0100000200200000000000000000000000000000 d/f`,
  );
  t.match(await load('b', await save('a')), { isVerified: true, files: 11 });
  const show = `
    find . -print0 | sort -z | xargs -0 stat -c '%N %f %u %g %h %Y %t %T'
    find . -print0 | sort -z | xargs -0 getfattr -hd -m '^(user|trusted|system|security.cap)' -e hex
    find . -type f -print0 | sort -z | xargs -0 cksum`;
  t.equal(sh('b', show), sh('a', show));
  t.match(sh('b', show), /security\.capability=.*system\.posix_acl_access=/s);
  t.ok(statSync(join(folder('b'), 'sparse')).blocks < 1_000, 'the hole takes no space');
});

t.test(
  'an import waits for the end of its source, which comes after tar has exited',
  { skip },
  async (t) => {
    const { sh, save, load, names } = begin(t);
    sh('a', 'seq 9 > f');
    const archive = await save('a');
    async function* endLate(error?: Error) {
      yield archive;
      await delay(300);
      if (error) throw error;
      yield Buffer.alloc(512);
    }
    await t.rejects(load('b', Readable.from(endLate(new Error('lost')))), /lost/);
    t.strictSame(names(), ['a']);
    t.match(await load('b', Readable.from(endLate())), { isVerified: true });
  },
);

t.test('the digest changes with each property of a file', { skip }, async (t) => {
  const { sh, volumes } = begin(t);
  const digests = new Set<string>();
  const changes = [
    ...['echo a > f; cp f g', 'echo b > f', 'echo a > f; chown 1 f', 'chgrp 1 f', 'chmod 600 f'],
    ...['setfattr -n user.a -v 1 f', 'setfattr -n user.a -v 2 f', 'rm g; cp -a f g', 'ln -f f g'],
    ...['ln -s f l', 'ln -sf g l', 'mv l m', 'chmod 700 .'],
  ];
  for (const change of changes) {
    sh('a', `${change}; touch -d 2020-01-01 f g`);
    digests.add((await volumes.summarize(idOf('a'), never())).digest);
  }
  t.equal(digests.size, changes.length);
});

t.test('a damaged archive gives the right files or none', { skip }, async (t) => {
  const { sh, save, load, names, volumes } = begin(t);
  sh('a', 'seq 500 > f; seq 9 > g');
  const archive = await save('a');
  const usedBytes = archive.findLastIndex((byte) => byte !== 0) + 1;
  const prng = new Prng(1);
  const damaged = Array.from({ length: 20 }, () => {
    const copy = Buffer.from(archive);
    copy[prng.nextBelow(usedBytes)]! ^= 1 + prng.nextBelow(255);
    return copy;
  });
  // Tar takes an archive that ends between two files for a whole one.
  for (let end = 0; end < usedBytes; end += 512) damaged.push(archive.subarray(0, end));
  let refused = 0;
  for (const bytes of damaged) {
    if (await load('b', bytes).catch(() => undefined)) {
      t.equal(sh('b', 'cat f g'), sh('a', 'cat f g'));
      await volumes.remove(idOf('b'));
    } else refused++;
    t.strictSame(names(), ['a']);
  }
  t.ok(refused > damaged.length / 2, `${refused} of ${damaged.length} were refused`);
  t.equal(parseArchiveHead(Buffer.alloc(0)), undefined);
});

t.test('an archive writes nothing outside its volume', { skip }, async (t) => {
  const { dir, load, names, folder } = begin(t);
  const outside = join(dir, 'outside');
  writeFileSync(join(outside, 'old'), 'old', { mode: 0o600 });
  const TYPES = { file: '0', hard: '1', link: '2', folder: '5' };
  const entry = (type: keyof typeof TYPES, name: string, target = '') => {
    const content = Buffer.from(type === 'file' ? 'new' : '');
    const blocks = encodeTar([{ name, mode: 0o777, content }]).subarray(0, -1_024);
    blocks.write(`        ${TYPES[type]}${target}`, 148);
    const sum = blocks.subarray(0, 512).reduce((total, byte) => total + byte, 0);
    blocks.write(`${sum.toString(8).padStart(6, '0')}\0`, 148);
    return blocks;
  };
  const up = '../../../outside';
  const archives = [outside, up].flatMap((out) => [
    [entry('file', `${out}/new`)],
    [entry('link', 'l', out), entry('file', 'l/new')],
    [entry('link', 'l', `${out}/old`), entry('file', 'l')],
    [entry('link', 'l', out), entry('link', 'm', 'l'), entry('file', 'm/new')],
    [entry('link', 'l', out), entry('folder', 'l/'), entry('file', 'l/new')],
    [entry('folder', 'd/'), entry('link', 'd', out)],
    [entry('hard', 'h', `${out}/old`), entry('file', 'h')],
    [entry('link', 'l', out), entry('hard', 'h', 'l/old')],
    [entry('link', '.', out), entry('file', 'new')],
  ]);
  const describe = () =>
    [outside, join(outside, 'old')].map((path) => statSync(path, { bigint: true }).ctimeNs);
  const before = describe();
  for (const [at, entries] of archives.entries()) {
    const bytes = Buffer.concat([...entries, Buffer.alloc(1_024)]);
    await load(`v${at}`, bytes, { unverified: true }).catch(() => {});
    t.strictSame([readdirSync(outside), describe()], [['old'], before], `archive ${at}`);
  }
  t.notOk(names().includes('v0'), 'an absolute name is refused');
  const plain = Buffer.concat([entry('file', 'f'), Buffer.alloc(1_024)]);
  await t.rejects(load('plain', plain), /pass --unverified/);
  t.match(await load('plain', plain, { unverified: true }), { isVerified: false });
  t.ok(existsSync(join(folder('plain'), 'f')));
});

t.test(
  'existing data is refused or kept, and a volume in use is left alone',
  { skip },
  async (t) => {
    const { sh, save, load, users, volumes, folder, names } = begin(t);
    sh('a', 'echo new > f');
    sh('b', 'echo old > f');
    const archive = await save('a');
    await t.rejects(load('b', archive), /volume b has data: pass --replace/);
    await t.rejects(load('b', archive.subarray(0, 2_048), { replace: true }));
    const { kept = '' } = await load('b', archive, { replace: true });
    const read = (name: string) => readFileSync(join(folder(name), 'f'), 'utf8');
    t.strictSame([read('b'), read(kept), names()], ['new\n', 'old\n', ['a', 'b', kept]]);
    await t.rejects(
      save('a', () => sh('a', 'echo more >> f')),
      /changed while it was being read/,
    );
    users.push('db.1.x');
    for (const work of [() => save('a'), () => load('c', archive), () => volumes.remove(idOf('a'))])
      await t.rejects(work() as Promise<unknown>, /is in use by db\.1\.x/);
  },
);

t.test(
  'an import that hangs gives way to the next, and one that loses a race fails',
  { skip },
  async (t) => {
    const { sh, save, load, names } = begin(t);
    sh('a', 'seq 5000 > f');
    const archive = await save('a');
    const stall = async (name: string) => {
      const source = new PassThrough();
      source.write(archive.subarray(0, 4_096));
      const failure = load(name, source).then(String, ({ message }) => message);
      await until('it unpacks', 30_000, () => names().includes(`shoal-incoming-${name}`));
      return { source, failure };
    };
    const hung = await stall('b');
    t.match(await load('b', archive), { isVerified: true });
    t.match(await hung.failure, /another import/);
    const late = await stall('c');
    sh('c', 'echo written > g');
    late.source.end(archive.subarray(4_096));
    t.match(await late.failure, /volume c has data/);
    t.strictSame([sh('c', 'cat *'), names()], ['written\n', ['a', 'b', 'c']]);
  },
);

t.test('holes are not read, and equal zeros in the digest', { skip }, async (t) => {
  const { volumes, sh, save, load } = begin(t);
  const digest = async (name: string, script: string) => {
    sh(name, `${script}; touch -d @1 f`);
    return (await volumes.summarize(idOf(name), never(), 2)).digest;
  };
  const put = (at: number) => `printf x | dd of=f bs=1 seek=${at} conv=notrunc status=none`;
  const seen = new Set([
    await digest('empty', ': >f'),
    await digest('hole', 'truncate -s 3000001 f'),
  ]);
  const offsets = [0, 65_535, 65_536, 1_048_575, 1_048_576, 3_000_000];
  for (const at of offsets) {
    const sparse = await digest(`s${at}`, `truncate -s 3000001 f; ${put(at)}`);
    t.equal(await digest(`d${at}`, `head -c 3000001 /dev/zero >f; ${put(at)}`), sparse);
    seen.add(sparse);
  }
  t.equal(seen.size, offsets.length + 2, 'each size and each place of the data has its own digest');

  const countRead = () => Number(/rchar: (\d+)/.exec(readFileSync('/proc/self/io', 'utf8'))?.[1]);
  sh('disk', `truncate -s 1G f; ${put(500_000_000)}`);
  const before = countRead();
  t.match(await load('copy', await save('disk')), { isVerified: true });
  t.ok(countRead() - before < 50e6, 'export and import of 1 GiB read under 50 MB');

  const old = await save('s65536', undefined, 1);
  t.match(old.toString('latin1', 0, 1_024), /comment=shoal-volume-1:/);
  t.match(await load('old', old), { isVerified: true }, 'format 1 is verified too');
});

t.test('a removal stays in the file system of the volumes', { skip }, async (t) => {
  const { dir, volumes, sh, names } = begin(t);
  for (const name of ['a', 'lost+found', '.removed-interrupted']) sh(name, 'echo x >f');
  t.strictSame(
    (await volumes.list()).volumes.map(({ name }) => name),
    ['a'],
  );
  await volumes.remove(idOf('a'));
  t.strictSame([names(), readdirSync(dir).sort()], [['lost+found'], ['outside', 'volumes']]);
});

t.test('paths beyond PATH_MAX are copied and removed', { skip }, async (t) => {
  const { volumes, sh, save, load, names } = begin(t);
  sh(
    'a',
    String.raw`
    echo top >top; exec 3<.; ln -s "$(printf 'x/%.0s' {1..2040})" far
    for i in {1..50}; do
      name=$(printf '\377%0199d' $i); mkdir $name; cd -P $name; echo $i >f; chown $i . f
    done
    ln f hard; ln /proc/self/fd/3/top; ln f /proc/self/fd/3/deep; ln -s /etc/passwd abs; ln -s f rel
    truncate -s 9M sparse; echo end >>sparse; setfattr -n user.a -v 1 f .`,
  );
  const archive = await save('a');
  const show = `find . -printf '%p %y %m %U %n %l\n' -type f -execdir cksum {} ';' | sort | cksum`;
  for (const bytes of [333, archive.length]) {
    const chunks = Array.from({ length: Math.ceil(archive.length / bytes) }, (_, i) =>
      Buffer.from(archive.subarray(i * bytes, (i + 1) * bytes)),
    );
    t.match(await load('b', Readable.from(chunks)), { isVerified: true, files: 58 });
    t.equal(sh('b', show), sh('a', show), `in chunks of ${bytes} bytes`);
    await volumes.remove(idOf('b'));
    t.strictSame(names(), ['a']);
  }
  const outward = archive.toString('latin1').replace(/(?<=\d{5} path=)\.\/.{7}/gs, '../../../');
  await t.rejects(load('b', Buffer.from(outward, 'latin1')), /tar: /);
  t.strictSame(names(), ['a'], 'a long path leads out no more than a short one');
});

t.test('an import says that its files were pruned', { skip }, async (t) => {
  const { dir, sh, save, load, names, folder } = begin(t);
  sh('a', 'seq 50000 > f; seq 50000 > g');
  const archive = await save('a');
  for (const sentBytes of [4_096, 200_000, archive.length]) {
    const source = new PassThrough();
    source.write(archive.subarray(0, sentBytes));
    const failure = load('b', source).then(String, ({ message }) => message);
    await until('it unpacks', 30_000, () => {
      const incoming = folder('shoal-incoming-b');
      return existsSync(incoming) && (sentBytes === 4_096 || readdirSync(incoming).length > 0);
    });
    renameSync(join(dir, 'volumes/shoal-incoming-b'), join(dir, `outside/${sentBytes}`));
    source.end(archive.subarray(sentBytes));
    t.match(
      await failure,
      /copy of volume b were removed during the import, possibly by a prune: repeat/,
    );
    t.strictSame(names(), ['a']);
  }
});
