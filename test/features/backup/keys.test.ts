import t from 'tap';
import { decryptStored } from '../../../src/base/io/aead.ts';
import {
  decryptState,
  deriveNodeAccess,
  encryptState,
} from '../../../src/features/backup/restic/keys.ts';
import { nodeAccessSchema } from '../../../src/model/backup/settings.ts';

const ID = 'a'.repeat(64);
const ACCESS = { repository: '/backups', password: 'secret' };
const STATE = Buffer.from('{"format":"shoal-snapshot"}\nthe CA key');
const HEADER = Buffer.from(`shoal-encrypted-snapshot 1 ${ID}\n`);
/** From Python's `hashlib.scrypt` with the documented parameters. Stored backups depend on them. */
const DERIVED = [
  'd587490c3edf3926dd7422301aa6436b138637747675b1d0fc052b28d0982c32',
  'f29854b6690c3c4e92d7f6e41cc07d1ef03b1caa40d48fa286100b8906c47311',
] as const;

const file = await encryptState(STATE, ACCESS.password, ID);
const node = await deriveNodeAccess(ACCESS, ID);

t.test('keys and file have the documented format', async (t) => {
  t.equal(node.password, `shoal-node-${DERIVED[0]}`);
  t.strictSame(
    decryptStored(Buffer.from(DERIVED[1], 'hex'), HEADER, file.subarray(HEADER.length)),
    STATE,
  );
  t.strictSame(await decryptState(file, ACCESS.password), STATE);
});

t.test('an altered, truncated or unencrypted state is rejected', async (t) => {
  const files: Buffer[] = [STATE];
  for (const [at, byte] of file.entries())
    files.push(file.subarray(0, at), Buffer.from(file).fill(byte ^ 0x80, at, at + 1));
  const outcomes = await Promise.all(
    files.map((one) => decryptState(one, ACCESS.password).catch(String)),
  );
  t.strictSame(
    outcomes.filter((one) => !/^Error: the snapshot /.test(String(one))),
    [],
  );
});

t.test('nodes get only a password that does not decrypt the state', async (t) => {
  await t.rejects(decryptState(file, node.password), /a different password/);
  t.ok(nodeAccessSchema.safeParse(node).success);
  t.notOk(nodeAccessSchema.safeParse(ACCESS).success);
});
