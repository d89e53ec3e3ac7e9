import t from 'tap';
import { SecretCipher } from '../../../src/control/dispatch/io/secret-cipher.ts';
import { assignedSecretSchema } from '../../../src/control/wire/task-model.ts';
import { secretId } from '../store/core/commands.ts';

t.test('a saved secret opens only unchanged, and with the key of its node', async (t) => {
  const secret = { id: secretId(1), name: 'word', data: 'czNjcmV0' };
  const text = new SecretCipher(Buffer.alloc(32, 1)).encrypt(secret);
  const cipher = new SecretCipher(Buffer.alloc(32, 1));
  t.strictSame(cipher.decrypt(text, assignedSecretSchema), secret);
  t.not(cipher.encrypt(secret), text, 'another nonce');
  t.equal(new SecretCipher(Buffer.alloc(32, 2)).decrypt(text, assignedSecretSchema), undefined);
  const bytes = Buffer.from(text, 'base64');
  const damaged = [...bytes]
    .flatMap((byte, at) => [bytes.subarray(0, at), bytes.with(at, byte ^ 1)])
    .map((one) => Buffer.from(one).toString('base64'));
  t.strictSame(
    [...damaged, null, 1, {}, '%'].filter((one) => cipher.decrypt(one, assignedSecretSchema)),
    [],
  );
});
