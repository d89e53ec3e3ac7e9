import { resolve } from 'node:path';
import { PATH_CHARS_MAX } from '../../model/service-model.js';
import { specError } from '../error.js';

/** Makes a path of a compose file absolute. @throws CliError CLI_SPEC if it is too long for Linux. */
export function resolveIn(folder: string, path: string): string {
  if (path.length > PATH_CHARS_MAX)
    throw specError(
      '',
      `the path '${path.slice(0, 40)}…' has more than ${PATH_CHARS_MAX} characters`,
    );
  return resolve(folder, path);
}
