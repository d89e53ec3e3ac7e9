import { errorMessage } from '../../../base/error.js';
import { inputName, readBytes } from '../../../cli/compose/read-text.js';
import { specError, usage } from '../../../cli/error.js';
import { SNAPSHOT_FILE_BYTES_MAX } from '../../../model/snapshot-file.js';
import { decryptState } from '../restic/keys.js';
import { readPassword } from './access-flags.js';

/** Reads a snapshot that was extracted from a backup with restic. */
export async function readEncryptedSnapshot(file: string, passwordFile: string): Promise<Buffer> {
  if (file === '-' && passwordFile === '-')
    throw usage('only one file can be read from standard input: pass a path for the others');
  const password = readPassword(passwordFile);
  return decryptState(readBytes(file, SNAPSHOT_FILE_BYTES_MAX, false), password).catch((error) => {
    throw specError(inputName(file), errorMessage(error));
  });
}
