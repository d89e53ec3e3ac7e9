import type { TlsMaterial } from '../../api/index.ts';
import { errorMessage } from '../../base/error.ts';
import { readPem } from '../../base/io/read-pem.ts';
import { type ApiTls, invalidConfig } from './config.ts';

/** @throws ConfigError if the files cannot be read, or `use` rejects them. */
export function useTlsFiles(
  files: NonNullable<ApiTls['files']>,
  use: (material: TlsMaterial) => void,
): void {
  try {
    use({ certPem: readPem(files.cert), keyPem: readPem(files.key), caPem: readPem(files.ca) });
  } catch (error) {
    throw invalidConfig(
      'tls-cert',
      `invalid TLS certificate files for the API: ${errorMessage(error)}`,
    );
  }
}
