// TypeScript sources with their types blanked out, cached by the hash of the source.
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
const cache = join(root, 'node_modules', '.cache', 'blanked');

/** @param {string} text TypeScript with erasable syntax only. */
export async function stripTypes(text) {
  const path = join(cache, `${createHash('sha256').update(text).digest('hex')}.js`);
  if (existsSync(path)) return readFileSync(path, 'utf8');
  const { default: blank } = await import('ts-blank-space');
  const source = blank(text, (node) => {
    throw new Error(`not erasable: ${node.getText()}`);
  });
  writeAtomically(path, source);
  return source;
}

/**
 * @param {string} path
 * @param {string} text
 */
export function writeAtomically(path, text) {
  mkdirSync(dirname(path), { recursive: true });
  const partial = `${path}.${process.pid}`;
  writeFileSync(partial, text);
  renameSync(partial, path);
}
