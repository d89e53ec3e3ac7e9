import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { ownProcesses } from './cleanup/index.ts';

/** Runs a command to its end. @throws Error with its output if it fails. */
export function run(command: string, ...args: string[]): string {
  const result = spawnSync(command, args, { encoding: 'utf8', maxBuffer: 64 << 20 });
  if (result.status === 0) return result.stdout;
  const why = result.error?.message ?? `${result.stderr}${result.stdout}`.trim();
  throw new Error(`${command} ${args.join(' ')}: ${why}`);
}

/** Runs a command that may fail, for example to delete what may not exist. */
export function tryRun(command: string, ...args: string[]): boolean {
  return spawnSync(command, args, { stdio: 'ignore' }).status === 0;
}

export interface Finished {
  /** 127 if the program cannot be started, null after a signal. */
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

interface ExecuteOptions {
  /** Added to the own environment. */
  readonly env?: Readonly<Record<string, string>>;
  readonly input?: string;
  readonly timeoutMs?: number;
}

const OUTPUT_CHARS_MAX = 64 << 20;

/** Runs a command to its end, without blocking. Never rejects. */
export function execute(
  [program = '', ...args]: readonly string[],
  { env = {}, input = '', timeoutMs = 120_000 }: ExecuteOptions = {},
): Promise<Finished> {
  ownProcesses();
  return new Promise((resolve) => {
    const child = spawn(program, args, { env: { ...process.env, ...env }, timeout: timeoutMs });
    let stdout = '';
    let stderr = '';
    child.stdout.on('data', (chunk) => {
      stdout = (stdout + chunk).slice(-OUTPUT_CHARS_MAX);
    });
    child.stderr.on('data', (chunk) => {
      stderr = (stderr + chunk).slice(-OUTPUT_CHARS_MAX);
    });
    child.on('error', (error) => resolve({ code: 127, stdout, stderr: error.message }));
    child.on('close', (code) => resolve({ code, stdout, stderr }));
    // The command may exit without reading its input.
    child.stdin.on('error', () => undefined);
    child.stdin.end(input);
  });
}

/** Runs a command with `execute`. @returns Trimmed standard output. @throws Error if the command fails. */
export async function outputOf(
  argv: readonly string[],
  options: ExecuteOptions = {},
): Promise<string> {
  const { code, stdout, stderr } = await execute(argv, options);
  if (code === 0) return stdout.trim();
  throw new Error(`${argv.join(' ')}: exit ${code}: ${stderr || stdout}`);
}

export interface Running {
  readonly child: ChildProcess;
  /** Resolves with standard output; rejects if the program fails. */
  readonly done: Promise<string>;
}

/** Starts a program in the network namespace `/run/netns/NAME`; it is killed after `timeoutMs`. */
export function startIn(netns: string, timeoutMs: number, ...argv: string[]): Running {
  const child = spawn('nsenter', [`--net=/run/netns/${netns}`, '--', ...argv], {
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let out = '';
  let err = '';
  child.stdout.on('data', (chunk) => {
    out += chunk;
  });
  child.stderr.on('data', (chunk) => {
    err += chunk;
  });
  const timer = setTimeout(() => child.kill('SIGKILL'), timeoutMs);
  const done = new Promise<string>((resolve, reject) => {
    child.on('error', reject);
    child.on('close', (code, signal) => {
      clearTimeout(timer);
      if (code === 0) return resolve(out);
      const output = `${err.trim()} ${out.slice(-500)}`;
      reject(new Error(`${argv.join(' ')}: exit ${code ?? signal}: ${output}`));
    });
  });
  return { child, done };
}
