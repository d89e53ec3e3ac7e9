import { mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import t from 'tap';
import type { RaftStorageError } from '../../../../../src/control/raft/core/errors.ts';
import { openRaftStorage } from '../../../../../src/control/raft/io/storage/disk-storage.ts';
import {
  generateUnlockKey,
  KeyStore,
} from '../../../../../src/control/raft/io/storage/key-store.ts';
import { formatUnlockKey, parseUnlockKey } from '../../../../../src/control/raft/wire/key-file.ts';
import { SILENT } from '../../../../support/storage-model.ts';

const secretOf = (keyStore: KeyStore) =>
  Buffer.from(keyStore.currentKey().secret).toString('base64');

function refusal(run: () => unknown): RaftStorageError['code'] | undefined {
  try {
    run();
    return undefined;
  } catch (error) {
    return (error as RaftStorageError).code;
  }
}

t.test("unlock keys have Docker's format", async (t) => {
  const text = 'SWMKEY-1-ZN/Z5zUuKepsoVEBdtHWm503UPR+w+ClJwPGVeZeoEE';
  t.equal(formatUnlockKey(parseUnlockKey(text) as Buffer), text);
  t.equal(parseUnlockKey(` ${text}\n`)?.length, 32);
  for (const wrong of [
    '',
    'SWMKEY-1-',
    text.slice(0, -1),
    `${text}A`,
    `${text}=`,
    text.replace('SWMKEY-1', 'SWMKEY-2'),
    text.replace(/E$/, 'F'),
    text.slice('SWMKEY-1-'.length),
  ])
    t.equal(parseUnlockKey(wrong), undefined, wrong);
  t.match(generateUnlockKey(), /^SWMKEY-1-[A-Za-z0-9+/]{43}$/);
  t.not(generateUnlockKey(), generateUnlockKey());
});

t.test(
  'without autolock the keys are stored in plain text, readable by the owner only',
  async (t) => {
    const path = join(t.testdir(), 'identity', 'raft-keys.json');
    const keyStore = await KeyStore.open(path);
    t.notOk(keyStore.locked);
    t.notOk(keyStore.autolock);
    t.equal((await stat(path)).mode & 0o777, 0o600);
    t.equal((await stat(join(path, '..'))).mode & 0o777, 0o700);
    const again = await KeyStore.open(path);
    t.equal(secretOf(again), secretOf(keyStore));
    t.equal(again.currentKey().id, keyStore.currentKey().id);
  },
);

t.test('with autolock a restart needs the unlock key', async (t) => {
  const path = join(t.testdir(), 'raft-keys.json');
  const keyStore = await KeyStore.open(path);
  const exposed = secretOf(keyStore);
  const unlockKey = generateUnlockKey();
  await keyStore.lock(unlockKey);
  t.not(secretOf(keyStore), exposed, 'a key that was stored in plain text is replaced');
  t.equal(keyStore.keyIds().length, 2, 'the old key still decrypts existing files');
  const text = await readFile(path, 'utf8');
  t.notOk(
    text.includes(secretOf(keyStore)) || text.includes(exposed),
    'no key is stored in plain text',
  );

  const again = await KeyStore.open(path);
  t.ok(again.locked && again.autolock);
  t.equal(
    refusal(() => again.currentKey()),
    'RAFT_STORAGE_LOCKED',
  );
  t.equal(
    refusal(() => again.keyById('0')),
    'RAFT_STORAGE_LOCKED',
  );
  await t.rejects(again.lock(generateUnlockKey()), { code: 'RAFT_STORAGE_LOCKED' });
  for (const wrong of [generateUnlockKey(), 'SWMKEY-1-no', ''])
    t.equal(
      refusal(() => again.unlock(wrong)),
      'RAFT_STORAGE_KEY',
    );
  t.ok(again.locked, 'still locked');
  again.unlock(unlockKey);
  t.notOk(again.locked);
  t.equal(secretOf(again), secretOf(keyStore));
});

t.test('a key store created with an unlock key never stores plain keys', async (t) => {
  const path = join(t.testdir(), 'raft-keys.json');
  const unlockKey = generateUnlockKey();
  const keyStore = await KeyStore.open(path, unlockKey);
  t.notOk(keyStore.locked);
  t.notOk((await readFile(path, 'utf8')).includes(secretOf(keyStore)));
  const again = await KeyStore.open(path);
  t.ok(again.locked);
  again.unlock(unlockKey);
  t.equal(secretOf(again), secretOf(keyStore));
});

t.test('changing and removing the unlock key keeps the data keys', async (t) => {
  const path = join(t.testdir(), 'raft-keys.json');
  const [first, second] = [generateUnlockKey(), generateUnlockKey()];
  const keyStore = await KeyStore.open(path, first);
  const key = secretOf(keyStore);
  await keyStore.lock(second);
  const rotated = await KeyStore.open(path);
  t.equal(
    refusal(() => rotated.unlock(first)),
    'RAFT_STORAGE_KEY',
    'the old unlock key is invalid',
  );
  rotated.unlock(second);
  t.equal(secretOf(rotated), key, 'the data keys are unchanged');
  await rotated.lock(undefined);
  const clear = await KeyStore.open(path);
  t.notOk(clear.locked || clear.autolock);
  t.equal(secretOf(clear), key);
});

t.test('a failed write changes nothing', async (t) => {
  const path = join(t.testdir(), 'raft-keys.json');
  const keyStore = await KeyStore.open(path);
  const key = secretOf(keyStore);
  // Renaming a file over a non-empty folder fails, even for root.
  await rm(path);
  await mkdir(join(path, 'x'), { recursive: true });
  await t.rejects(keyStore.lock(generateUnlockKey()));
  t.equal(secretOf(keyStore), key);
  t.notOk(keyStore.autolock);
  t.strictSame(await readdir(dirname(path)), ['raft-keys.json'], 'no temporary file is left');
});

t.test('adds data keys when locking, and removes old ones', async (t) => {
  const path = join(t.testdir(), 'raft-keys.json');
  const keys = await KeyStore.open(path);
  const unlockKey = generateUnlockKey();
  const addKey = async () => {
    await Promise.all([keys.lock(undefined), keys.lock(unlockKey)]);
    return keys.currentKey().id;
  };
  const stored = async () => {
    const again = await KeyStore.open(path);
    again.unlock(unlockKey);
    return again.keyIds();
  };
  const first = keys.currentKey().id;
  const second = await addKey();
  const third = await addKey();
  t.strictSame(keys.keyIds(), [first, second, third]);
  await keys.forget([first, third]);
  t.strictSame(keys.keyIds(), [second, third], 'the current key is kept');
  t.equal(keys.keyById(first), undefined);
  t.strictSame(await stored(), [second, third]);
  for (let i = 0; i < 70; i++) await addKey();
  t.equal(keys.keyIds().length, 64, 'the number of keys is limited');
  t.strictSame(await stored(), keys.keyIds());
});

t.test('secrets are encrypted with node keys', async (t) => {
  const path = join(t.testdir(), 'raft-keys.json');
  const keyStore = await KeyStore.open(path);
  const secret = Buffer.from('a private key');
  const early = keyStore.wrapSecret('tls', secret);
  t.ok(keyStore.unwrapSecret('tls', early).equals(secret));
  const unlockKey = generateUnlockKey();
  await keyStore.lock(unlockKey);
  const keyIdOf = (text: string) => text.split('.')[0];
  const wrapped = keyStore.wrapSecret('tls', secret);
  t.not(keyIdOf(early), keyIdOf(wrapped), 'its key was stored in plain text');
  t.ok(keyStore.unwrapSecret('tls', early).equals(secret), 'it is still readable');
  await keyStore.forgetNodeKeys();
  t.equal(
    refusal(() => keyStore.unwrapSecret('tls', early)),
    'RAFT_STORAGE_KEY',
  );
  t.equal(
    refusal(() => keyStore.unwrapSecret('other', wrapped)),
    'RAFT_STORAGE_KEY',
  );
  for (const garbage of ['', '.', 'x', `${wrapped.slice(0, 17)}AA`, wrapped.slice(0, -4)])
    t.equal(
      refusal(() => keyStore.unwrapSecret('tls', garbage)),
      'RAFT_STORAGE_KEY',
      garbage,
    );
  const again = await KeyStore.open(path);
  t.equal(
    refusal(() => again.unwrapSecret('tls', wrapped)),
    'RAFT_STORAGE_LOCKED',
  );
  again.unlock(unlockKey);
  t.ok(again.unwrapSecret('tls', wrapped).equals(secret));
  const rotated = generateUnlockKey();
  await again.lock(rotated);
  t.equal(
    keyIdOf(again.wrapSecret('tls', secret)),
    keyIdOf(wrapped),
    'a new unlock key does not change wrapped secrets',
  );
});

t.test('rejects damaged and newer files, and removes temporary files of a crash', async (t) => {
  const dir = t.testdir();
  const path = join(dir, 'raft-keys.json');
  await KeyStore.open(path);
  const text = await readFile(path, 'utf8');
  const cases: readonly (readonly [string, string])[] = [
    ['', 'RAFT_STORAGE_CORRUPT'],
    ['null', 'RAFT_STORAGE_CORRUPT'],
    [text.slice(0, -9), 'RAFT_STORAGE_CORRUPT'],
    [text.replace('"key"', '"kee"'), 'RAFT_STORAGE_CORRUPT'],
    [text.replace('"lock": null', '"lock": {}'), 'RAFT_STORAGE_CORRUPT'],
    [text.replace('"lock": null,', ''), 'RAFT_STORAGE_CORRUPT'],
    [text.replace('"version": 1', '"version": 2'), 'RAFT_STORAGE_SCHEMA'],
  ];
  for (const [content, code] of cases) {
    await writeFile(path, content);
    await t.rejects(KeyStore.open(path), { code }, content.slice(0, 30));
  }
  await writeFile(path, text);
  await writeFile(`${path}.99-0.tmp`, text);
  await KeyStore.open(path);
  t.strictSame(await readdir(dir), ['raft-keys.json']);
});

t.test('on a real disk: file modes, locking, and no plain text', async (t) => {
  const dir = t.testdir();
  const keyPath = join(dir, 'identity', 'raft-keys.json');
  const keyStore = await KeyStore.open(keyPath);
  const open = (keys: KeyStore) =>
    openRaftStorage({ dir: join(dir, 'raft'), keys, log: SILENT, segmentBytes: 65_536 });
  const planted = 'correct horse battery staple';
  let storage = await open(keyStore);
  const write = (index: number) =>
    new Promise<void>((resolve) =>
      storage.write(
        {
          entries: [{ index, term: 1, kind: 'command', data: Buffer.from(planted.repeat(9)) }],
          reset: undefined,
          hardState: { term: 1, vote: 0, commitIndex: index },
        },
        () => resolve(),
      ),
    );
  for (let index = 1; index <= 20; index++) await write(index);
  const exposed = keyStore.currentKey().id;
  const unlockKey = generateUnlockKey();
  await keyStore.lock(unlockKey);
  for (let index = 21; index <= 40; index++) await write(index);
  t.strictSame([...storage.keyIds()].sort(), [exposed, keyStore.currentKey().id].sort());
  await storage.saveSnapshot({ index: 40, term: 1, members: [] }, [Buffer.from(planted)]);
  storage.compact(40);
  t.strictSame(
    [...storage.keyIds()],
    [keyStore.currentKey().id],
    'after a snapshot the old key is unused',
  );
  await keyStore.forget(keyStore.keyIds().filter((id) => !storage.keyIds().has(id)));
  await storage.close();

  for (const folder of ['log', 'snapshots']) {
    t.equal((await stat(join(dir, 'raft', folder))).mode & 0o777, 0o700);
    for (const name of await readdir(join(dir, 'raft', folder))) {
      const path = join(dir, 'raft', folder, name);
      t.equal((await stat(path)).mode & 0o777, 0o600, name);
      t.notOk((await readFile(path)).includes(planted.slice(0, 9)), `${name} holds no secret`);
    }
  }
  const locked = await KeyStore.open(keyPath);
  await t.rejects(open(locked), { code: 'RAFT_STORAGE_LOCKED' });
  await t.rejects(open(await KeyStore.open(join(dir, 'strange.json'))), {
    code: 'RAFT_STORAGE_KEY',
  });
  locked.unlock(unlockKey);
  storage = await open(locked);
  t.equal(storage.restart.snapshot.index, 40);
  await storage.close();
});
