import { statSync } from 'node:fs';
import { attempt } from '../../../base/attempt.ts';
import { findInstalled } from '../../../base/io/is-installed.ts';
import { NOT_INSTALLED, runCommand } from '../../io/index.ts';

const ERROR_LENGTH_MAX = 200;
const RETRY_MS = 60_000;

interface ProbeResult {
  readonly isUsable: boolean;
  /** The first line of the program's own error. It is absent if the program is not installed. */
  readonly error?: string;
}

/**
 * Returns a function that tells whether a command succeeds. The result depends on the kernel and on the program, so the
 * command runs again only after the operator has installed or replaced the program. A failure may have a passing cause,
 * such as a lack of memory, so it expires.
 */
export function createProbe(program: string, args: readonly string[], input?: string) {
  let last: { version: string; result: Promise<ProbeResult>; expiresAtMs: number } | undefined;
  const run = async (): Promise<ProbeResult> => {
    const { code, stderr } = await runCommand(program, args, input);
    if (code === 0) return { isUsable: true };
    // The dynamic loader exits with this code too, while a package's libraries are not unpacked yet.
    if (code === NOT_INSTALLED) last = undefined;
    if (last !== undefined) last.expiresAtMs = performance.now() + RETRY_MS;
    const line = stderr.split('\n', 1)[0]?.slice(0, ERROR_LENGTH_MAX);
    return { isUsable: false, error: line || `exit code ${code}` };
  };
  return async (): Promise<ProbeResult> => {
    const file = findInstalled(program);
    const stats = file === undefined ? undefined : attempt(() => statSync(file));
    if (stats === undefined) return { isUsable: false };
    const version = `${stats.ino} ${stats.size} ${stats.mtimeMs}`;
    if (last?.version !== version || performance.now() >= last.expiresAtMs)
      last = { version, result: run(), expiresAtMs: Infinity };
    return last.result;
  };
}
