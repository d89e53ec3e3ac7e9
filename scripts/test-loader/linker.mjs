// Loads the JavaScript copy and the package bundles as `vm` modules, with V8's code cache. Node's own loader spends much
// of a test's start on resolving and reading its hundreds of modules. It still loads all other modules.

// `import` would evaluate every lazy export of these modules.
const { readFileSync, renameSync, writeFileSync } = process.getBuiltinModule('node:fs');
const nodeModule = process.getBuiltinModule('node:module');
const { fileURLToPath } = process.getBuiltinModule('node:url');
const { cachedDataVersionTag } = process.getBuiltinModule('node:v8');
const vm = process.getBuiltinModule('node:vm');
const { crc32 } = process.getBuiltinModule('node:zlib');

/** @typedef {import('node:vm').Module} Module */

const GENERATED = /\/(\.tap\/js[\w-]*|@tapjs\/bundles)\//;
/** A module from the code cache cannot call `import()`. The bundles (`.mjs`) never do. */
const DYNAMIC_IMPORT = /\bimport\(/;
const CHECKSUM_BYTES = 4;

/** @type {Map<string, Module | Promise<Module>>} */
const modules = new Map();
/** Each of these copies the current exports of a module that Node has loaded. @type {(() => void)[]} */
const updates = [];
/** Graphs share modules, so only one may be linked at a time. @type {Promise<unknown>} */
let linking = Promise.resolve();

// Tests call this function after they have replaced an export of a built-in module.
const { syncBuiltinESMExports } = nodeModule;
nodeModule.syncBuiltinESMExports = () => {
  syncBuiltinESMExports();
  for (const update of updates) update();
};
syncBuiltinESMExports();

// The first `vm` module prints an ExperimentalWarning. Other warnings stay visible.
const { emitWarning } = process;
process.emitWarning = () => {};
new vm.SyntheticModule([], () => {});
process.emitWarning = emitWarning;

/** Returns a generated module that is ready for `evaluate()`. @param {string} url */
export function link(url) {
  const linked = linking.then(async () => {
    const module = await load(url);
    if (module.status === 'unlinked')
      await module.link((specifier, { identifier }) => load(resolve(specifier, identifier)));
    return module;
  });
  linking = linked.catch(() => {});
  return linked;
}

/** @param {string} specifier @param {string} parentUrl */
const resolve = (specifier, parentUrl) =>
  /^[./]/.test(specifier) ? new URL(specifier, parentUrl).href : specifier;

/** @param {string} url */
function load(url) {
  const module = modules.get(url) ?? (GENERATED.test(url) ? compile(url) : wrapNative(url));
  modules.set(url, module);
  return module;
}

/** @param {string} url */
async function wrapNative(url) {
  const namespace = await import(url);
  const names = Object.keys(namespace);
  const update = () => {
    for (const name of names) module.setExport(name, namespace[name]);
  };
  const module = new vm.SyntheticModule(names, () => {
    update();
    updates.push(update);
  });
  return module;
}

/** @param {string} url */
async function importDynamically(url) {
  if (!GENERATED.test(url)) return import(url);
  const module = await link(url);
  await module.evaluate();
  return module;
}

/** @param {string} url @returns {Module} */
function compile(url) {
  const path = fileURLToPath(url);
  const source = readFileSync(path, 'utf8');
  const isCacheable = url.endsWith('.mjs') || !DYNAMIC_IMPORT.test(source);
  // The tag covers V8's version and flags. V8 checks neither the source's content nor its own data, so the checksum does.
  const cachePath = `${path}.${cachedDataVersionTag()}.cache`;
  const seed = crc32(source, crc32(process.version + process.arch + url));
  /** @type {import('node:vm').SourceTextModuleOptions} */
  const options = {
    identifier: url,
    initializeImportMeta: (meta) => Object.assign(meta, { url }),
    importModuleDynamically: (specifier) => importDynamically(resolve(specifier, url)),
  };
  try {
    const cachedData = isCacheable && readCache(cachePath, seed);
    if (cachedData) return new vm.SourceTextModule(source, { ...options, cachedData });
  } catch {
    // The cache is missing or truncated, or V8 has rejected it.
  }
  const module = new vm.SourceTextModule(source, options);
  if (isCacheable)
    // @ts-expect-error Node's type declarations lack this method.
    writeCache(cachePath, seed, module.createCachedData());
  return module;
}

/** @param {string} path @param {number} seed */
function readCache(path, seed) {
  const bytes = readFileSync(path);
  const data = bytes.subarray(0, -CHECKSUM_BYTES);
  return bytes.readUInt32LE(data.length) === crc32(data, seed) ? data : undefined;
}

/** @param {string} path @param {number} seed @param {Buffer} data */
function writeCache(path, seed, data) {
  const bytes = Buffer.concat([data], data.length + CHECKSUM_BYTES);
  bytes.writeUInt32LE(crc32(data, seed), data.length);
  try {
    writeFileSync(`${path}.${process.pid}`, bytes);
    renameSync(`${path}.${process.pid}`, path);
  } catch {
    // A read-only checkout works without the cache.
  }
}
