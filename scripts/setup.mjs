// `node scripts/setup.mjs [GOAL]`: makes a checkout runnable (ADR 94). Each step is skipped while the hash of its inputs is
// unchanged. Needs only Node and npm.
import { execFileSync } from 'node:child_process';
import {
  closeSync,
  existsSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { checkNode } from '../bin/check-node.mjs';
import { buildBytecode } from './bpf.mjs';
import { writeBuildInfo } from './build-info.mjs';
import { writeBuilder } from './package/builder.mjs';
import { bundle, hashProgramSources } from './setup/bundle.mjs';
import { installDependencies } from './setup/dependencies.mjs';
import { buildModules, hasModules } from './setup/modules.mjs';
import { buildNative, listInputs, NATIVE, precompileNative } from './setup/native.mjs';
import { messageOf, report, root } from './setup/steps.mjs';

export { buildBinary } from './setup/compile.mjs';
export { listCppSources } from './setup/native.mjs';
export { NATIVE, root };

const GOALS = /** @type {const} */ (['program', 'tools', 'all']);

/**
 * Allows one set-up at a time per checkout.
 *
 * @param {() => Promise<void>} work
 */
async function withLock(work) {
  const lock = join(root, '.setup-lock');
  for (;;) {
    try {
      const fd = openSync(lock, 'wx');
      writeFileSync(fd, String(process.pid));
      closeSync(fd);
      break;
    } catch (error) {
      // A checkout that cannot be written to needs no lock.
      if (/** @type {NodeJS.ErrnoException} */ (error).code !== 'EEXIST') return work();
      const owner = Number(existsSync(lock) ? readFileSync(lock, 'utf8') : '0');
      let alive = owner > 0;
      try {
        if (alive) process.kill(owner, 0);
      } catch {
        alive = false;
      }
      if (!alive && existsSync(lock) && Date.now() - statSync(lock).mtimeMs > 1000)
        rmSync(lock, { force: true });
      else execFileSync('sleep', ['0.2']);
    }
  }
  const unlock = () => rmSync(lock, { force: true });
  process.on('exit', unlock);
  try {
    await work();
  } finally {
    unlock();
    process.off('exit', unlock);
  }
}

/** @param {'program' | 'all'} scope */
async function buildJavaScript(scope) {
  buildBytecode(report);
  const stamp = hashProgramSources();
  if (scope === 'all') await buildModules(stamp);
  await bundle(stamp);
  writeBuildInfo(root);
  writeBuilder(root, NATIVE.flatMap(listInputs));
}

/**
 * Exits if a step fails.
 *
 * @param {(typeof GOALS)[number]} goal `program` builds what `bin/shoal` runs. `tools` only installs the development tools.
 *   `all` does both, and compiles the modules that tests, benchmarks and packages use.
 */
export async function setup(goal = 'all', { native = true } = {}) {
  checkNode();
  await withLock(async () => {
    if (goal === 'tools') return installDependencies('all');
    // Existing modules are kept current, so that a benchmark never runs stale code.
    const scope = hasModules() ? 'all' : goal;
    const installed = installDependencies(scope);
    // No compiler may outlive the lock, even after a failure.
    const results = await Promise.allSettled([
      installed.then(() => buildJavaScript(scope)),
      native && precompileNative(installed),
    ]);
    for (const result of results) if (result.status === 'rejected') throw result.reason;
    if (native) for (const part of NATIVE) buildNative(part);
  }).catch((error) => {
    report(messageOf(error));
    process.exit(1);
  });
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  await setup(GOALS.find((goal) => goal === process.argv[2]));
