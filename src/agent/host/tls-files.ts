import { readFileSync } from 'node:fs';
import type { TlsMaterial } from '../../api/index.ts';
import { errorMessage } from '../../base/error.ts';
import { decodeText } from '../../base/text-encoding.ts';
import { type ApiTls, invalidConfig } from './config.ts';

/** @throws ConfigError if the files cannot be read, or `use` rejects them. */
export function useTlsFiles(
  files: NonNullable<ApiTls['files']>,
  use: (material: TlsMaterial) => void,
): void {
  const read = (path: string) => {
    const decoded = decodeText(readFileSync(path));
    if ('text' in decoded) return decoded.text;
    throw new Error(`${path} is ${decoded.error}, in PEM format`);
  };
  try {
    use({ certPem: read(files.cert), keyPem: read(files.key), caPem: read(files.ca) });
  } catch (error) {
    throw invalidConfig(
      'tls-cert',
      `invalid TLS certificate files for the API: ${errorMessage(error)}`,
    );
  }
}
