import { spawn } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { attempt } from '../../../../src/base/attempt.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { buildTree } from '../../../../src/features/backup/copy/io/build-tree.ts';
import { ContentPool } from '../../../../src/features/backup/copy/io/content-pool.ts';
import { ChangedError, Scanner } from '../../../../src/features/backup/copy/io/scanner.ts';
import { readFileClockNs } from '../../../../src/features/backup/copy/io/sys.ts';
import { summarizeTree } from '../../../../src/features/volumes/storage/tree.ts';
import { makeTempDir } from '../../../support/cleanup/index.ts';
import { fuzzRuns } from '../../../support/fuzz.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until } from '../../../support/until.ts';
import { PYTHON } from './bed.ts';

const home = process.cwd();
t.afterEach(() => process.chdir(home));

/** Each pass calls `interfere` before every entry and chunk. */
function createScanner(parent = '/var/tmp', only?: string[]) {
  const dir = makeTempDir('shoal-scan-', parent);
  const path = join(dir, 'volume');
  fs.mkdirSync(path);
  const pool = new ContentPool(join(dir, 'pool'));
  const scanner = new Scanner(pool, join(dir, 'pool'));
  const scan = async (isFinal: boolean, interfere = () => {}) => {
    const sinceNs = BigInt(Date.now() + 1) * 1_000_000n;
    if (isFinal) await until(() => readFileClockNs() >= sinceNs);
    const entries = scanner.scan([{ name: 'v', path, only }], {
      isFinal,
      sinceNs,
      checkDeadline: interfere,
    });
    scanner.dropDeleted();
    return entries;
  };
  return { dir, path, pool, scan };
}

function changeRandomly(root: string, prng: Prng): void {
  const names = ['a', 'b', 'c', 'd', 'd/a', 'd/b'];
  const pick = () => join(root, names[prng.nextBelow(names.length)] ?? '');
  const write = () => {
    const fd = fs.openSync(pick(), fs.constants.O_WRONLY | fs.constants.O_CREAT);
    const bytes = Buffer.alloc(prng.nextBelow(9_000), prng.nextBelow(4));
    fs.writeSync(fd, bytes, 0, bytes.length, prng.nextBelow(400_000));
    fs.closeSync(fd);
  };
  const changes = [
    ...[write, write, write],
    () => fs.truncateSync(pick(), prng.nextBelow(400_000)),
    () => fs.renameSync(pick(), pick()),
    () => fs.linkSync(pick(), pick()),
    () => fs.symlinkSync('missing/file', pick()),
    () => fs.mkdirSync(join(root, 'd')),
    () => fs.rmSync(pick(), { recursive: true }),
  ];
  attempt(() => changes[prng.nextBelow(changes.length)]?.());
}

t.test('after any changes during the live passes, the copy equals the source', async (t) => {
  const { signal } = new AbortController();
  const digestOf = async (root: string) => (await summarizeTree(root, signal, 2)).digest;
  for (let seed = 1; seed <= fuzzRuns(15); seed++) {
    const { dir, path, pool, scan } = createScanner();
    const prng = new Prng(seed);
    for (let pass = 0; pass < 3; pass++) {
      for (let count = 0; count < 12; count++) changeRandomly(path, prng);
      await scan(false, () => changeRandomly(path, prng));
    }
    buildTree(join(dir, 'copy'), await scan(true), pool);
    t.equal(await digestOf(join(dir, 'copy/v')), await digestOf(path), `seed ${seed}`);
  }
});

t.test('the final pass notices a concurrent change', async (t) => {
  const changes: Record<string, (file: string) => void> = {
    'a write with the old size and mtime': (file) => {
      fs.writeFileSync(file, 'new');
      fs.utimesSync(file, 1, 1);
    },
    'a removal': (file) => fs.rmSync(file, { force: true }),
    'a new file': (file) => fs.writeFileSync(`${file}2`, ''),
  };
  for (const [what, change] of Object.entries(changes)) {
    const { path, scan } = createScanner();
    const file = join(path, 'file');
    fs.writeFileSync(file, 'old');
    fs.utimesSync(file, 1, 1);
    await scan(true);
    const error = await scan(true, () => change(file)).catch((thrown) => thrown);
    t.ok(error instanceof ChangedError, what);
  }
});

/** Stores each byte of its input in a mapped file. */
const MAPPED_WRITER = `
import mmap, os, sys
mapped = mmap.mmap(os.open(sys.argv[1], os.O_RDWR), 1)
while byte := os.read(0, 1):
    mapped[:] = byte
    print(flush=True)`;

// The page is already dirty, so the second store sets no ctime unless the live pass wrote it back. tmpfs never does.
for (const parent of ['/var/tmp', '/dev/shm'])
  t.test(
    `a mapped write between the passes is copied in ${parent}`,
    { skip: skipUnless(PYTHON) },
    async (t) => {
      const { dir, path, pool, scan } = createScanner(parent);
      const file = join(path, 'file');
      fs.writeFileSync(file, '0');
      const writer = spawn(PYTHON, ['-Sc', MAPPED_WRITER, file]);
      t.teardown(() => void writer.kill());
      const store = (byte: string) => {
        writer.stdin.write(byte);
        return once(writer.stdout, 'data');
      };
      await store('1');
      await until('the ctime is old', 60_000, () => Date.now() - fs.statSync(file).ctimeMs > 2_100);
      await scan(false);
      await store('2');
      buildTree(join(dir, 'copy'), await scan(true), pool);
      t.equal(fs.readFileSync(join(dir, 'copy/v/file'), 'utf8'), '2');
    },
  );

t.test('a directory that becomes a symlink during the walk is not followed', async (t) => {
  for (const swapAt of [1, 2]) {
    const { dir, path, scan } = createScanner();
    for (const name of ['volume/sub', 'outside']) {
      fs.mkdirSync(join(dir, name));
      fs.writeFileSync(join(dir, name, 'file'), name);
    }
    let steps = 0;
    await scan(false, () => {
      if (++steps !== swapAt) return;
      fs.renameSync(join(path, 'sub'), join(path, 'moved'));
      fs.symlinkSync('../outside', join(path, 'sub'));
    });
    const copied = fs
      .readdirSync(join(dir, 'pool'))
      .map((name) => fs.readFileSync(join(dir, 'pool', name), 'utf8'));
    t.strictSame(copied, swapAt === 1 ? [] : ['volume/sub']);
  }
});

t.test('a selection copies only its paths, and follows no link to them', async (t) => {
  const { dir, path, pool, scan } = createScanner('/var/tmp', [
    'git',
    'app/bilder é',
    'link/secret',
    'missing',
  ]);
  for (const file of ['git/a/b', 'gitea/db', 'app/bilder é/c', 'app/db', '../outside/secret']) {
    fs.mkdirSync(join(path, file, '..'), { recursive: true });
    fs.writeFileSync(join(path, file), file);
  }
  fs.symlinkSync(join(dir, 'outside'), join(path, 'link'));
  const totals = buildTree(join(dir, 'copy'), await scan(true), pool);
  const list = (directory: string) => fs.readdirSync(join(dir, 'copy/v', directory)).sort();
  t.strictSame(['', 'git/a', 'app', 'app/bilder é'].map(list), [
    ['app', 'git', 'link'],
    ['b'],
    ['bilder é'],
    ['c'],
  ]);
  t.ok(fs.lstatSync(join(dir, 'copy/v/link')).isSymbolicLink());
  t.equal(totals.files, 3);
});
