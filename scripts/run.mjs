// `node scripts/run.mjs PROGRAM ARGS…`: builds what is out of date, then runs a program of `dist` in this process.
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { root, setup } from './setup.mjs';

const [node = '', , program = '', ...args] = process.argv;
await setup(program === 'main.js' && args[0] === 'lab' ? 'program' : 'all');
const path = join(root, 'dist', program);
process.argv = [node, path, ...args];
await import(pathToFileURL(path).href);
