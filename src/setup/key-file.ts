/** Reads and edits the login user's `authorized_keys` on a host. */
import { timeoutSignal } from '../base/io/timeout-signal.ts';
import type { KeyFileEdit } from '../cli/authorized-keys.ts';
import type { SshConnection } from '../cli/client/ssh.ts';
import { toolFailed } from '../cli/error.ts';
import { describeCause } from './host.ts';
import { BEGIN, EDIT_KEYS, READ_KEYS } from './scripts.ts';

const SCRIPT_MS_MAX = 60_000;

export type KeyShell = Pick<SshConnection, 'run'>;

async function run(ssh: KeyShell, script: string, input = ''): Promise<string> {
  const result = await ssh.run(script, { input, signal: timeoutSignal(SCRIPT_MS_MAX) });
  if (result.code !== 0) throw toolFailed('ssh', describeCause(result));
  return result.stdout;
}

/** `socket` is empty if the user cannot see it, and `loginId` unless this login uses a listed key with a shell. */
export async function readKeyFile(ssh: KeyShell) {
  const output = await run(ssh, READ_KEYS);
  const at = output.indexOf(BEGIN);
  if (at < 0)
    throw toolFailed(
      'ssh',
      'the login has no shell, or its authorized_keys exceeds 1 MiB: log in as a user with a shell, and check the size of that file',
    );
  const [socket = '', loginId = '', ...lines] = output.slice(at + BEGIN.length).split('\n');
  return { socket, loginId, lines };
}

export async function editKeyFile(ssh: KeyShell, { add, remove }: KeyFileEdit): Promise<void> {
  const edits = [...add.map((line) => `+${line}\n`), ...remove.map((line) => `-${line}\n`)];
  if (edits.length > 0) await run(ssh, EDIT_KEYS, edits.join(''));
}
