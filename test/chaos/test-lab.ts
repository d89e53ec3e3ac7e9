import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { namesOf, progress, type readOptions } from '../../bench/support/command-line.js';
import { outputOf } from '../../bench/support/run.js';
import { compileLoad } from '../../bench/support/tools.js';
import { packageRoot } from '../../src/base/io/package-root.js';
import { Lab, type LabUpOptions } from '../../src/tools/lab/lab.js';
import { formSwarm } from '../../src/tools/lab/swarm.js';
import { netnsPath } from '../../src/tools/lab/tools.js';
import { keepLabLogs } from '../support/logs.js';
import type { LoadOptions, LoadReport } from './programs/http-load.js';

const CONVERGED_MS_MAX = 60_000;
const PROGRAM_MS_MAX = 2 * 60 * 60_000;

/** Path of a program that runs on the lab's nodes. */
export const programPath = (name: string): string =>
  fileURLToPath(new URL(`./programs/${name}.js`, import.meta.url));

/** A lab with a service under test. */
export class TestLab {
  readonly lab: Lab;
  /** Aborts when the removal of the lab begins: no agent may be started afterwards. */
  readonly ending: AbortSignal;

  constructor(lab: Lab, ending: AbortSignal) {
    this.ending = ending;
    this.lab = lab;
  }

  /** Address of the node, for published ports. */
  address(node: string): string {
    return this.lab.node(node).address;
  }

  on(node: string, ...command: string[]): Promise<string> {
    const env = this.lab.envOf(node);
    return outputOf(this.lab.commandIn(node, command), { env, timeoutMs: PROGRAM_MS_MAX });
  }

  docker(...command: string[]): Promise<string> {
    return this.on('node1', 'docker', ...command);
  }

  /** Runs a program of `programs/` in the network of a node. @returns Its result. */
  async program<Result>(node: string, name: string, options: object): Promise<Result> {
    const argv = [process.execPath, programPath(name), JSON.stringify(options)];
    return JSON.parse(await this.on(node, ...argv)) as Result;
  }

  /** Runs a program like `program`, but attached to an overlay network. */
  async attached<Result>(
    node: string,
    network: string,
    name: string,
    options: object,
  ): Promise<Result> {
    const shoal = [process.execPath, join(packageRoot(), 'dist/main.js')];
    const program = [process.execPath, programPath(name), JSON.stringify(options)];
    const text = await this.on(node, ...shoal, 'run', '--network', network, '--', ...program);
    return JSON.parse(text) as Result;
  }

  async untilRunning(service: string, replicas: number): Promise<void> {
    const endMs = performance.now() + CONVERGED_MS_MAX;
    for (;;) {
      const states = await this.docker('service', 'ps', '--format', '{{.CurrentState}}', service);
      if (states.split('\n').filter((line) => line.startsWith('Running')).length === replicas)
        return;
      if (performance.now() > endMs) throw new Error(`${service} does not start: ${states}`);
      await delay(200);
    }
  }

  async vipOf(service: string, network: string): Promise<string> {
    const format = '{{range .Endpoint.VirtualIPs}}{{.NetworkID}} {{.Addr}}\n{{end}}';
    const vips = await this.docker('service', 'inspect', '--format', format, service);
    const id = await this.docker('network', 'inspect', '--format', '{{.ID}}', network);
    const line = vips.split('\n').find((text) => text.startsWith(id)) ?? '';
    return (line.split(' ')[1] ?? '').replace(/\/.*/, '');
  }

  /** Starts an HTTP load on node1. */
  startLoad(options: LoadOptions): Promise<RunningLoad> {
    const withTool = { onceTool: compileLoad('http-once'), ...options };
    return startProgram(this.lab.node('node1').netns, 'http-load', withTool);
  }
}

/** Starts a load of `programs/` in a named network namespace. */
export async function startProgram(
  netns: string,
  name: string,
  options: object,
): Promise<RunningLoad> {
  const argv = [process.execPath, programPath(name), JSON.stringify(options)];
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

  /** Milliseconds since the start, the time scale of its report. */
  nowMs(): number {
    return Math.round(performance.now() - this.startedMs);
  }

  async stop<Report = LoadReport>(): Promise<Report> {
    const closed = once(this.#child, 'close');
    this.#child.kill('SIGTERM');
    await closed;
    return JSON.parse(this.#stdout) as Report;
  }
}

export const failuresIn = (report: LoadReport): number =>
  Object.values(report).reduce((sum, { failed }) => sum + failed, 0);

/** Options that the parts with a service have in common. */
export const COMMON_OPTIONS = {
  only: { type: 'string' },
  driver: { type: 'string', default: 'auto' },
  json: { type: 'boolean', default: false },
  keep: { type: 'boolean', default: false },
} as const;

export const COMMON_HELP = `  --driver NAME  packet driver of the agents: native, portable or auto (default)
  --json         print the results as JSON
  --keep         keep the lab afterwards
`;

const DRIVERS = ['auto', 'native', 'portable'] as const;

/** Parses the values of `COMMON_OPTIONS`. */
export function commonFlags<Name extends string>(
  values: ReturnType<typeof readOptions<typeof COMMON_OPTIONS>>,
  cases: readonly Name[],
) {
  const [driver = 'auto'] = namesOf('driver', values.driver, DRIVERS);
  const only = values.only === undefined ? cases : namesOf('only', values.only, cases);
  return { cases: only, driver, json: values.json, keep: values.keep };
}

/** Runs `work` on a new lab, which is removed afterwards, also after a signal. */
export async function withLab(
  options: LabUpOptions & {
    readonly keep: boolean;
    /** Changes the lab's network before the agents start. */
    readonly rewire?: (lab: Lab) => Promise<void>;
    /** Removes what else the lab has needed, when its agents have ended. */
    readonly afterwards?: () => Promise<unknown>;
  },
  work: (test: TestLab) => Promise<void>,
): Promise<void> {
  const { keep, rewire, afterwards, ...shape } = options;
  const parent = mkdtempSync(join(tmpdir(), 'shoal-chaos-'));
  const lab = new Lab({ dir: join(parent, 'lab') });
  let ending: Promise<void> | undefined;
  const abort = new AbortController();
  const end = () => {
    abort.abort();
    ending ??= (async () => {
      if (keep) return progress(`lab kept: ${lab.dir}`);
      keepLabLogs(lab.dir);
      await lab.down().finally(afterwards);
      rmSync(parent, { recursive: true, force: true });
    })();
    return ending;
  };
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  const interrupt = () => void end().finally(() => process.exit(130));
  for (const signal of signals) process.once(signal, interrupt);
  try {
    await lab.raise({ nodes: 3, ...shape });
    await rewire?.(lab);
    await lab.startAgents(shape);
    if (shape.swarm ?? true) await formSwarm(lab.nodes, shape.managers, shape.signal);
    await work(new TestLab(lab, abort.signal));
  } finally {
    await end();
    for (const signal of signals) process.off(signal, interrupt);
  }
}

export interface CaseResult {
  readonly name: string;
  readonly isGood: boolean;
  readonly text: string;
  /** Measurements, for `--json`. */
  readonly [detail: string]: unknown;
}

/** Prints each result, or all as JSON at the end, and sets the exit code. */
export class Results {
  readonly #isJson: boolean;
  readonly #all: CaseResult[] = [];

  constructor(isJson: boolean) {
    this.#isJson = isJson;
  }

  add(result: CaseResult): void {
    this.#all.push(result);
    if (this.#isJson) return;
    process.stdout.write(`${result.isGood ? 'ok  ' : 'FAIL'} ${result.name}: ${result.text}\n`);
  }

  finish(): void {
    if (this.#isJson) process.stdout.write(`${JSON.stringify(this.#all, null, 2)}\n`);
    process.exitCode = this.#all.every(({ isGood }) => isGood) ? 0 : 1;
  }
}
