// Bundles of the packages that consist of hundreds of modules: loaded one by one, they cost each test file up to two seconds.
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const root = new URL('../../', import.meta.url);
const LARGE = /^(tap|zod|fast-check|@peculiar\/x509|libp2p|@libp2p\/.+|@multiformats\/.+)$/;
const hash = createHash('sha256')
  .update(readFileSync(new URL('package-lock.json', root)))
  .update(readFileSync(new URL(import.meta.url)))
  .digest('hex');
/** tap removes frames in `node_modules/@tapjs` from stack traces. */
const folder = new URL(`node_modules/.cache/${hash}/node_modules/@tapjs/bundles/`, root);
const stamp = new URL('complete', folder);

/**
 * @param {string} specifier
 * @returns {string | undefined} URL of its bundle.
 */
export function bundleOf(specifier) {
  if (!LARGE.test(specifier) || !existsSync(stamp)) return undefined;
  const url = new URL(`${specifier}.mjs`, folder);
  return existsSync(url) ? url.href : undefined;
}

export async function bundlePackages() {
  if (existsSync(stamp)) return;
  const { dependencies, devDependencies } = JSON.parse(
    readFileSync(new URL('package.json', root), 'utf8'),
  );
  const names = [...Object.keys({ ...dependencies, ...devDependencies }), '@libp2p/crypto/keys'];
  const { build } = await import('esbuild');
  await build({
    absWorkingDir: fileURLToPath(root),
    entryPoints: names.filter((name) => LARGE.test(name)).map((name) => ({ in: name, out: name })),
    outdir: fileURLToPath(folder),
    outExtension: { '.js': '.mjs' },
    bundle: true,
    splitting: true,
    platform: 'node',
    mainFields: ['module', 'main'],
    format: 'esm',
    minifyWhitespace: true,
    lineLimit: 1000,
    // A module from the code cache cannot call `import()`.
    supported: { 'dynamic-import': false },
    banner: {
      js: "const require = process.getBuiltinModule('module').createRequire(import.meta.url);",
    },
    logLevel: 'error',
  });
  writeFileSync(stamp, '');
}
