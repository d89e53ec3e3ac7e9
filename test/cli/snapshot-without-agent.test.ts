import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { type Manager, saveSnapshotFile } from '../../src/control/index.ts';
import { StoreMachine } from '../../src/control/store/index.ts';
import { encryptState } from '../../src/features/backup/restic/keys.ts';
import { scratch, shoal } from './shoal.ts';

t.test('inspects a snapshot without an agent', async (t) => {
  const dir = scratch(t);
  const store = new StoreMachine({ onFatal: () => {} });
  const replica = { store, status: { appliedIndex: 7, term: 3 } };
  const state = saveSnapshotFile({ group: { replica, member: { era: 0 } } } as unknown as Manager);
  const write = (name: string, content: string | Uint8Array) => {
    writeFileSync(join(dir, name), content);
    return join(dir, name);
  };
  const inspect = (...args: string[]) =>
    shoal(['snapshot', 'inspect', ...args], { SHOAL_SOCKET: join(dir, 'no.sock') });
  const shown = { code: 0, stdout: /\(index 7, term 3\)/ };
  t.match(await inspect(write('plain', state)), shown);
  const encrypted = write('encrypted', await encryptState(state, 'secret', 'a'.repeat(64)));
  t.match(await inspect(encrypted, '--password-file', write('password', 'secret')), shown);
  t.match(await inspect(encrypted), { code: 1, stderr: /--password-file\n$/ });
  t.match(await inspect(write('cut', state.subarray(0, -1))), { code: 1, stderr: /is incomplete/ });
});
