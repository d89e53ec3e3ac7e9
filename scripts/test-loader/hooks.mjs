// Hooks of Node's module loader: resolves `./x.js` to `./x.ts` and strips the types from .ts files.
import { existsSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { bundleOf } from './packages.mjs';
import { stripTypes } from './strip.mjs';

/** @type {import('node:module').ResolveHook} */
export function resolve(specifier, context, next) {
  // Other packages may depend on another version.
  const bundle = context.parentURL?.endsWith('.ts') ? bundleOf(specifier) : undefined;
  if (bundle !== undefined) return { url: bundle, format: 'module', shortCircuit: true };
  if (/^(\.|\/|file:).*\.js$/.test(specifier)) {
    const url = new URL(specifier, context.parentURL);
    const source = new URL(url.href.replace(/\.js$/, '.ts'));
    if (!existsSync(url) && existsSync(source))
      return { url: source.href, format: 'module', shortCircuit: true };
  }
  return next(specifier, context);
}

/** @type {import('node:module').LoadHook} */
export async function load(url, context, next) {
  if (!url.startsWith('file:') || !url.endsWith('.ts')) return next(url, context);
  const text = readFileSync(fileURLToPath(url), 'utf8');
  return { format: 'module', source: await stripTypes(text), shortCircuit: true };
}
