import { existsSync } from 'node:fs';
import { join } from 'node:path';

/** Where `npm run test:tools` unpacks programs. Tasks of other users than root must be able to read the folder. */
export const TOOLS_CACHE = process.env['SHOAL_TEST_TOOLS'] ?? '/var/cache/shoal-tests';

/** Returns the folder above a tool's `bin`, if the tool is installed. `scripts/tools.mjs` has the names. */
export function toolFolder(name: string): string | undefined {
  const folder = join(TOOLS_CACHE, name);
  return existsSync(join(folder, 'bin')) ? folder : undefined;
}
