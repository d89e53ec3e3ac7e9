import { errorMessage } from '../../../base/error.ts';
import { inputName, readBytes } from '../../../cli/compose/read-text.ts';
import { specError, usage } from '../../../cli/error.ts';
import { SNAPSHOT_FILE_BYTES_MAX } from '../../../model/snapshot-file.ts';
import { decryptState } from '../restic/keys.ts';
import { readPassword } from './access-flags.ts';

/** Reads a snapshot that was extracted from a backup with restic. */
export async function readEncryptedSnapshot(file: string, passwordFile: string): Promise<Buffer> {
  if (file === '-' && passwordFile === '-')
    throw usage('only one file can be read from standard input: pass a path for the others');
  const password = readPassword(passwordFile);
  return decryptState(readBytes(file, SNAPSHOT_FILE_BYTES_MAX, false), password).catch((error) => {
    throw specError(inputName(file), errorMessage(error));
  });
}
