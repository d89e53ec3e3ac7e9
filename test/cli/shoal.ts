import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { copyArguments } from '../../scripts/test-loader/tree.mjs';
import { makeTempDir } from '../support/cleanup/index.ts';
import type { Wait } from '../support/until.ts';

export const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));

const built = join(root, 'dist/main.js');

/** The built command, or the sources if there is no build, which takes a second longer per call. */
export const shoalCommand: readonly string[] = existsSync(built)
  ? [process.execPath, '--', built]
  : [process.execPath, ...process.execArgv, '--', join(root, 'src/main.ts')];

export interface Finished {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: string;
  readonly stderr: string;
}

export function startShoal(
  args: readonly string[],
  env: NodeJS.ProcessEnv = {},
  launcher: readonly string[] = [],
): { readonly child: ChildProcess; readonly finished: Promise<Finished> } {
  const [program = '', ...before] = [...launcher, ...shoalCommand];
  const { DOCKER_HOST: _host, SHOAL_HOST: _agent, SHOAL_SOCKET: _socket, ...own } = process.env;
  const child = spawn(program, [...before, ...args], {
    // The user's own remembered swarm must get no command.
    env: { ...own, XDG_CONFIG_HOME: '/nonexistent', ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let stdout = '';
  let stderr = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    stdout += text;
  });
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    stderr += text;
  });
  const finished = once(child, 'close').then(([code, signal]) => ({
    code,
    signal,
    stdout,
    stderr,
  }));
  return { child, finished };
}

export function shoal(args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<Finished> {
  return startShoal(args, env).finished;
}

export interface Call {
  readonly method: string;
  readonly path: string;
  readonly body: unknown;
}

type Answer = {
  readonly status: number;
  readonly body: unknown;
  readonly headers?: Readonly<Record<string, string>>;
};

export type Teardown = { teardown(work: () => unknown): unknown };

/** A temporary folder, removed after the test. */
export function scratch(t: Teardown): string {
  const folder = makeTempDir('shl-');
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** An HTTP server on a unix socket that replaces the agent and records the requests. */
export async function fakeAgent(
  t: Teardown,
  answer: (call: Call) => Answer | Promise<Answer>,
): Promise<{ readonly socket: string; readonly calls: Call[] }> {
  const socket = join(scratch(t), 'agent.sock');
  const calls: Call[] = [];
  const server = createServer(async (request, response) => {
    let text = '';
    for await (const chunk of request) text += chunk;
    const call = {
      method: request.method ?? '',
      path: request.url ?? '',
      body: text === '' ? undefined : JSON.parse(text),
    };
    calls.push(call);
    const { status, body, headers } = await answer(call);
    response.writeHead(status, headers);
    response.end(typeof body === 'string' ? body : JSON.stringify(body));
  });
  server.listen(socket);
  await once(server, 'listening');
  t.teardown(() => server.close());
  return { socket, calls };
}

export const CLI_WAIT: Wait = { timeoutMs: 30_000, pollMs: 20 };

/** Returns a quicker `shoal` for many command lines. They run in one process, so the caller awaits each before the next. */
export function startRunner(
  t: Teardown,
  socket: string,
): (args: readonly string[]) => Promise<Finished> {
  const env = { ...process.env, SHOAL_SOCKET: socket };
  const runner = fileURLToPath(new URL('./runner.ts', import.meta.url));
  const child = spawn(process.execPath, copyArguments(runner), {
    env,
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  });
  // A command may have left a handler for SIGTERM.
  t.teardown(() => child.kill('SIGKILL'));
  return async (args) => {
    child.send(args);
    return (await once(child, 'message'))[0];
  };
}
