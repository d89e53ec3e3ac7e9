// Builds the project's C++ with a sanitizer, into `build/sanitized`, which no package includes.
import { join, resolve } from 'node:path';
import { buildBinary, listCppSources, NATIVE, root } from '../../scripts/setup.mjs';
import { SEGMENTS_ADDON, SEGMENTS_SOURCES } from '../support/segments-addon.ts';

/** `address` includes UBSan. */
export type Sanitizer = 'address' | 'thread';

export const SANITIZER_FLAGS: Readonly<Record<Sanitizer, readonly string[]>> = {
  address: ['-fsanitize=address,undefined', '-fno-sanitize-recover=all', '-D_GLIBCXX_ASSERTIONS'],
  thread: ['-fsanitize=thread'],
};
export const DEBUG_FLAGS = ['-O1', '-g1', '-fno-omit-frame-pointer'];
export const OUTPUT_DIRECTORY = join(root, 'build/sanitized');
export const ADDON = 'shoal-native.node';
/** recorder.cc alone, for preloading into Node. */
export const RECORDER = 'recorder.so';

const TEST_BINARIES: Readonly<Record<string, readonly string[]>> = {
  [RECORDER]: [],
  [SEGMENTS_ADDON]: SEGMENTS_SOURCES,
  canary: ['test/sanitizers/canary.cc'],
  'canary.node': ['test/sanitizers/canary.cc'],
};

const built = new Set<string>();

/** Builds a native part or a test binary, and returns its path. */
export function buildSanitized(sanitizer: Sanitizer, name: string): string {
  const target = join(OUTPUT_DIRECTORY, sanitizer, name);
  if (built.has(target)) return target;
  // Test binaries use the addon's compiler flags.
  const part = NATIVE.find(({ output }) => output === (name in TEST_BINARIES ? ADDON : name))!;
  const sources = TEST_BINARIES[name] ?? listCppSources(part.folder);
  const linkMode = /\.(node|so)$/.test(name) ? '-shared' : '-rdynamic';
  const recipe = {
    cxx: 'g++',
    sources: [...sources, 'test/sanitizers/recorder.cc'].map((path) => resolve(root, path)),
    flags: [...part.flags, ...DEBUG_FLAGS, ...SANITIZER_FLAGS[sanitizer]],
    variants: [[...SANITIZER_FLAGS[sanitizer], '-pthread', linkMode]],
  };
  if (!buildBinary(recipe, target)) throw new Error(`cannot build ${target}`);
  built.add(target);
  return target;
}
