import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { netnsPath } from '../../src/lab/tools.ts';
import { shoalArgv, type TestLab } from '../e2e/support/lab.ts';
import { compileLoad } from '../support/compile.ts';
import type { LoadOptions, LoadReport } from './programs/http-load.ts';

/** Path of a program that runs on the lab's nodes. */
export const programPath = (name: string): string =>
  fileURLToPath(new URL(`./programs/${name}.js`, import.meta.url));

const programArgv = (name: string, options: object): readonly string[] => [
  process.execPath,
  programPath(name),
  JSON.stringify(options),
];

/** Runs a program of `programs/` in a node's namespace. @returns Its result. */
export async function runProgram<Result>(
  test: TestLab,
  node: string,
  name: string,
  options: object,
): Promise<Result> {
  return JSON.parse(await test.on(node, ...programArgv(name, options))) as Result;
}

/** Like `runProgram`, but attached to an overlay network. */
export async function runAttached<Result>(
  test: TestLab,
  node: string,
  network: string,
  name: string,
  options: object,
): Promise<Result> {
  const attach = [...shoalArgv, 'run', '--network', network, '--'];
  return JSON.parse(await test.on(node, ...attach, ...programArgv(name, options))) as Result;
}

/** Starts an HTTP load on node1. */
export function startHttpLoad({ lab }: TestLab, options: LoadOptions): Promise<RunningLoad> {
  const withTool = { onceTool: compileLoad('http-once'), ...options };
  return startProgram(lab.node('node1').netns, 'http-load', withTool);
}

/** Starts a load of `programs/` in a named network namespace. */
export const startProgram = (netns: string, name: string, options: object): Promise<RunningLoad> =>
  startLoad(netns, programArgv(name, options));

/** Starts a command that writes to standard error when it is ready, and prints a JSON report on SIGTERM. */
export async function startLoad(netns: string, argv: readonly string[]): Promise<RunningLoad> {
  const child = spawn('nsenter', [`--net=${netnsPath(netns)}`, ...argv], {
    // The scheduler shares processors by session: in this one, all clients together would weigh as much as one agent.
    detached: true,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const load = new RunningLoad(child);
  await once(child.stderr, 'data');
  load.startedMs = performance.now();
  return load;
}

const running = new Set<ChildProcess>();
process.once('exit', () => {
  for (const child of running) child.kill('SIGTERM');
});

export class RunningLoad {
  readonly #child: ChildProcess;
  #stdout = '';
  startedMs = 0;

  constructor(child: ChildProcess) {
    this.#child = child;
    running.add(child);
    child.once('close', () => running.delete(child));
    child.stdout?.on('data', (chunk) => {
      this.#stdout += chunk;
    });
  }

  get pid(): number {
    return this.#child.pid as number;
  }

  /** Milliseconds since the start, the time scale of its report. */
  nowMs(): number {
    return Math.round(performance.now() - this.startedMs);
  }

  async stop<Report = LoadReport>(): Promise<Report> {
    const { exitCode, signalCode, spawnargs } = this.#child;
    if (!running.has(this.#child))
      throw new Error(`the load ended early (${signalCode ?? exitCode}): ${spawnargs.join(' ')}`);
    const closed = once(this.#child, 'close');
    this.#child.kill('SIGTERM');
    await closed;
    return JSON.parse(this.#stdout) as Report;
  }
}

export const failuresIn = (report: LoadReport): number =>
  Object.values(report).reduce((sum, { failed }) => sum + failed, 0);
