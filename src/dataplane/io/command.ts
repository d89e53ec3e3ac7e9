import { execFile } from 'node:child_process';

const TIMEOUT_MS = 10_000;
/** Exit code of a program that is not installed, as in a shell. */
export const NOT_INSTALLED = 127;

/** Runs a program to its end; never rejects. */
export function runCommand(
  name: string,
  args: readonly string[],
  input = '',
): Promise<{ code: number; stdout: string; stderr: string }> {
  return new Promise((resolve) => {
    const options = { timeout: TIMEOUT_MS, killSignal: 'SIGKILL' } as const;
    const child = execFile(name, args, options, (error, stdout, stderr) => {
      const code = error?.code === 'ENOENT' ? NOT_INSTALLED : Number(error?.code ?? 1);
      const result = { stdout, stderr: stderr.trim() };
      resolve({ code: error === null ? 0 : Number.isNaN(code) ? 1 : code, ...result });
    });
    // The program may exit before it has read all input.
    child.stdin?.on('error', () => undefined);
    child.stdin?.end(input);
  });
}
