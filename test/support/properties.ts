/** Configures fast-check, so that a commit passes or fails the same in every run. `npm run fuzz` draws new seeds. */
import * as fc from 'fast-check';

if (process.env['FUZZ_FACTOR'] === undefined) fc.configureGlobal({ seed: 1 });

export { fc };
