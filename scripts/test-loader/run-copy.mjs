// `node run-copy.mjs COPY SOURCE`: runs a file of `tree.mjs` as if Node had been started with its source and the hooks.
import { pathToFileURL } from 'node:url';

const [, copy = ''] = process.argv.splice(1, 2);
process.execArgv.push(`--import=${new URL('./typescript.mjs', import.meta.url).href}`);
await import(pathToFileURL(copy).href);
