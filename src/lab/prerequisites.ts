/** Checks what `lab up` and its options need from the machine, before anything is created. */

import { existsSync } from 'node:fs';
import { isInstalled } from '../base/io/is-installed.ts';
import { nativePart } from '../base/io/package-root.ts';
import { withoutLabShell } from '../cli/client/lab-shell.ts';
import { CliError, toolFailed, usage } from '../cli/error.ts';
import { ENGINE_KINDS, ENGINE_PROGRAMS, type EngineKind } from './engine-command.ts';
import { listInternetPrograms } from './internet.ts';

/** @param wanted `true` takes whichever engine is installed, and prefers Docker. @throws CliError */
export function chooseEngine(wanted: string | true): EngineKind {
  const kinds = ENGINE_KINDS.filter((kind) => wanted === true || kind === wanted.toLowerCase());
  if (kinds.length === 0) throw usage(`--engine must be docker or podman, not '${wanted}'`);
  const found = kinds.find((kind) => isInstalled(ENGINE_PROGRAMS[kind]));
  if (found !== undefined) return found;
  const programs = kinds.map((kind) => ENGINE_PROGRAMS[kind]).join(' or ');
  throw toolFailed(
    programs,
    `--engine needs ${programs} in the PATH: install it, or omit --engine and run services of the image 'host'`,
  );
}

/** A lab without engines runs only tasks of the image `host`. @throws CliError CLI_TOOL_FAILED */
export function checkTaskSupervisor(): void {
  if (!existsSync(nativePart('shoal-shim')))
    throw toolFailed(
      'g++',
      "the task supervisor has not been built, so tasks of the image 'host' cannot run: install g++, and run 'npm run build' or install Shoal again; or add --engine to run only containers",
    );
}

/** @throws CliError CLI_TOOL_FAILED */
export function checkInternetPrograms(): void {
  const missing = listInternetPrograms().find((program) => !isInstalled(program));
  if (missing !== undefined)
    throw toolFailed(missing, `--internet needs ${missing} in the PATH: install its package`);
}

/**
 * Finds the engine that a build outside the lab would use.
 *
 * @returns A value of `SHOAL_BUILDER`; `undefined` if the machine has no running engine.
 * @throws CliError CLI_TOOL_FAILED if `SHOAL_BUILDER` names an engine that does not respond.
 */
export async function findMachineEngine(
  report: (line: string) => void,
): Promise<string | undefined> {
  // Loaded on demand, so that other commands start faster.
  const { LocalEngine } = await import('../cli/local-engine.ts');
  const env = withoutLabShell(process.env);
  try {
    const { name, selector } = await LocalEngine.find(env, new AbortController().signal);
    report(`images are built with and copied from ${name}`);
    return selector;
  } catch (error) {
    if (!(error instanceof CliError) || env['SHOAL_BUILDER']?.trim()) throw error;
    report(
      "this machine has no running engine to copy images from: start it, and repeat 'shoal lab up --engine'",
    );
    return undefined;
  }
}
