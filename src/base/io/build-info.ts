import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from './package-root.ts';

export interface BuildInfo {
  /** Version of the package, such as `1.2.3`. */
  readonly version: string;
  /** Abbreviated commit that was built; empty if the source did not come from git. */
  readonly commit: string;
  /** Time of that commit, so that builds are reproducible; 0 if unknown. */
  readonly builtAtMs: number;
}

/** Reads package.json and the record that `scripts/build-info.mjs` writes at every build. */
export function readBuildInfo(root: string): BuildInfo {
  const read = (name: string): Partial<BuildInfo> =>
    existsSync(join(root, name)) ? JSON.parse(readFileSync(join(root, name), 'utf8')) : {};
  const { version = '' } = read('package.json');
  const { commit = '', builtAtMs = 0 } = read('dist/build-info.json');
  return { version, commit, builtAtMs };
}

/** The running program. Read once: an upgrade replaces the files while the agent runs. */
export const BUILD_INFO = readBuildInfo(packageRoot());

/** Version with the commit as build metadata (Semantic Versioning §10), such as `1.2.3+1a2b3c4`. */
export const FULL_VERSION = [BUILD_INFO.version, BUILD_INFO.commit].filter(Boolean).join('+');
