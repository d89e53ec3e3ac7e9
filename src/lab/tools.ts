import { execFile } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { errorCode } from '../base/error.ts';
import { toolFailed } from '../cli/error.ts';

const OUTPUT_BYTES_MAX = 16 << 20;
const NETNS_FOLDER = '/run/netns';

export function netnsPath(name: string): string {
  return `${NETNS_FOLDER}/${name}`;
}

export function netnsExists(name: string): boolean {
  return existsSync(netnsPath(name));
}

export function netnsNames(prefix: string): readonly string[] {
  if (!existsSync(NETNS_FOLDER)) return [];
  return readdirSync(NETNS_FOLDER).filter((name) => name.startsWith(prefix));
}

/**
 * Runs a program.
 *
 * @returns Its standard output.
 * @throws CliError CLI_TOOL_FAILED with its error output.
 */
export function runTool(tool: string, args: readonly string[], input?: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = execFile(tool, args, { maxBuffer: OUTPUT_BYTES_MAX }, (error, stdout, stderr) => {
      if (error === null) return resolve(stdout);
      const missing = errorCode(error) === 'ENOENT';
      const why = missing ? 'not installed' : stderr.trim() || error.message;
      reject(toolFailed(tool, `${tool} ${args.join(' ')}: ${why}`));
    });
    // The program may exit before it has read all input; its exit code is checked above.
    child.stdin?.on('error', () => {});
    child.stdin?.end(input);
  });
}

/**
 * Runs `ip` commands in one process.
 *
 * @param netns Name of the namespace; `undefined`: the current one.
 */
export async function runIp(netns: string | undefined, lines: readonly string[]): Promise<void> {
  if (lines.length === 0) return;
  const where = netns === undefined ? [] : ['-n', netns];
  await runTool('ip', [...where, '-batch', '-'], `${lines.join('\n')}\n`);
}
