import { parseByteSize } from '../../../base/byte-size.ts';
import type { RuntimeTask } from '../../core/runtime.ts';
import { rejected } from '../../core/runtime-error.ts';

/** `undefined`: output is discarded. */
export type LogOptions = { readonly fileBytesMax: number; readonly filesMax: number } | undefined;

/** Docker's `local` driver keeps five files; a node may have many tasks. */
const FILE_BYTES_DEFAULT = 20 * 1024 * 1024;
const FILES_DEFAULT = 3;
const LOG_FILES_MAX = 1000;
const LOG_FILE_BYTES_MAX = 2 ** 40;

/** Options that only affect the display of records or the speed of writing: accepted and ignored. */
const WITHOUT_EFFECT = new Set([
  'compress',
  'mode',
  'max-buffer-size',
  'labels',
  'labels-regex',
  'env',
  'env-regex',
  'tag',
]);

/** @throws RuntimeError RUNTIME_REJECTED for unsupported drivers and options. */
export function logOptionsOf(driver: RuntimeTask['logDriver']): LogOptions {
  const name = driver?.name || 'json-file';
  if (name === 'none') return undefined;
  if (name !== 'json-file' && name !== 'local') {
    throw rejected(
      `log driver ${name} is not supported by the host runtime: use json-file, local or none`,
    );
  }
  const options = driver?.options ?? {};
  for (const key of Object.keys(options)) {
    if (key !== 'max-size' && key !== 'max-file' && !WITHOUT_EFFECT.has(key)) {
      throw rejected(`unknown log opt '${key}' for ${name} log driver`);
    }
  }
  const { 'max-size': size, 'max-file': files } = options;
  const fileBytesMax =
    size === undefined || size === '-1' ? FILE_BYTES_DEFAULT : parseByteSize(size, Math.floor);
  if (fileBytesMax === undefined || fileBytesMax < 1 || fileBytesMax > LOG_FILE_BYTES_MAX) {
    throw rejected(`invalid value for max-size: ${size}`);
  }
  const filesMax = files === undefined ? FILES_DEFAULT : Number(files);
  if (!Number.isInteger(filesMax) || filesMax < 1 || filesMax > LOG_FILES_MAX) {
    throw rejected(`invalid value for max-file: ${files}`);
  }
  return { fileBytesMax, filesMax };
}
