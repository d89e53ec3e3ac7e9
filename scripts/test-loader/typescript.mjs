// `node --import=…/typescript.mjs FILE.ts`: resolves `./x.js` to `./x.ts`. Node itself strips the types.
import { existsSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { bundleOf } from './packages.mjs';

registerHooks({
  resolve(specifier, context, next) {
    // Other packages may depend on another version.
    const bundle = context.parentURL?.endsWith('.ts') ? bundleOf(specifier) : undefined;
    if (bundle !== undefined) return { url: bundle, format: 'module', shortCircuit: true };
    if (/^(\.|\/|file:).*\.js$/.test(specifier)) {
      const url = new URL(specifier, context.parentURL);
      const source = new URL(url.href.replace(/\.js$/, '.ts'));
      if (!existsSync(url) && existsSync(source)) return next(source.href, context);
    }
    return next(specifier, context);
  },
});
