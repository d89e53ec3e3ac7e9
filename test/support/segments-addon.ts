import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { nativePart, packageRoot } from '../../src/base/io/package-root.ts';
import { loadNative } from '../../src/dataplane/io/native-binding.ts';

/** The functions of segments-addon.cc. */
interface SegmentsAddon {
  /** Segments and encapsulates a frame with virtio-net header. */
  segment(frame: Uint8Array, vni: number): Uint8Array[];
  /** Returns the frames, with virtio-net headers, that one batch of datagrams is joined to. */
  coalesce(datagrams: readonly Uint8Array[], acceptsUdpGso?: boolean): Uint8Array[];
  /** Returns the one's complement sum folded to 16 bits, in host byte order. */
  checksum(bytes: Uint8Array): number;
}

export const SEGMENTS_SOURCES = [
  'test/support/segments-addon.cc',
  ...['checksum', 'coalesce', 'segment'].map((name) => `src/dataplane/native/packets/${name}.cc`),
];
/** The native driver is built with the same optimization. */
const FLAGS = ['-std=c++17', '-fno-exceptions', '-O3', '-fPIC', '-fvisibility=hidden', '-shared'];

/** A machine without a compiler needs this file among the native parts. */
export const SEGMENTS_ADDON = 'segments.node';

export function compileSegmentsAddon(compiler: string, output: string): void {
  const includes = ['-I', 'node_modules/node-api-headers/include'];
  execFileSync(compiler, [...FLAGS, ...includes, ...SEGMENTS_SOURCES, '-o', output], {
    cwd: packageRoot(),
  });
}

/** Compiles and loads the addon. Returns `undefined` where the native driver is not built. */
export function loadSegmentsAddon(): SegmentsAddon | undefined {
  if (loadNative() === undefined) return undefined;
  const load = createRequire(import.meta.url);
  if (existsSync(nativePart(SEGMENTS_ADDON))) return load(nativePart(SEGMENTS_ADDON));
  const folder = mkdtempSync(join(tmpdir(), 'shoal-segments-'));
  const output = join(folder, SEGMENTS_ADDON);
  try {
    compileSegmentsAddon('g++', output);
    return load(output);
  } finally {
    rmSync(folder, { recursive: true });
  }
}
