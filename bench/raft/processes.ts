import { type ChildProcess, execFile, fork } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { Build } from '../support/other-build.ts';

const run = promisify(execFile);

/** Runs a program that prints its result as JSON. */
export async function runJson<Result>(
  path: string,
  args: readonly string[],
  timeoutMs = 120_000,
): Promise<Result> {
  const { stdout } = await run(path, [...args], { timeout: timeoutMs, killSignal: 'SIGKILL' });
  return JSON.parse(stdout) as Result;
}

/** Another process may take the port before the caller does. */
export async function freePort(address: string): Promise<number> {
  const server = createServer();
  server.listen(0, address);
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  server.close();
  await once(server, 'close');
  return port;
}

export async function endOf(child: ChildProcess): Promise<void> {
  if (child.exitCode === null && child.signalCode === null) await once(child, 'exit');
}

/** Path of one of this benchmark's programs, in `build` or else in the running build. */
export function workerPath(name: string, build?: Build): string {
  return build === undefined
    ? fileURLToPath(new URL(`./${name}.js`, import.meta.url))
    : join(build.dir, 'dist/bench/raft', `${name}.js`);
}

type Message = { readonly kind: string };
type Response = { readonly call: number; readonly result?: unknown; readonly error?: string };

/** A program of this bench in its own process, with requests and responses over IPC. */
export class Worker<Request extends Message> {
  readonly child: ChildProcess;
  readonly #pending = new Map<number, (response: Response) => void>();
  #lastCall = 0;

  constructor(name: string, execArgv: readonly string[] = [], build?: Build, env = process.env) {
    this.child = fork(workerPath(name, build), { execArgv: [...execArgv], env });
    this.child.on('message', (response: Response) => {
      this.#pending.get(response.call)?.(response);
      this.#pending.delete(response.call);
    });
    this.child.on('exit', () => {
      for (const settle of this.#pending.values()) settle({ call: 0, error: `${name} exited` });
      this.#pending.clear();
    });
  }

  request<Result>(request: Request): Promise<Result> {
    const call = ++this.#lastCall;
    return new Promise((resolve, reject) => {
      this.#pending.set(call, ({ error, result }) =>
        error === undefined ? resolve(result as Result) : reject(new Error(error)),
      );
      this.child.send({ ...request, call });
    });
  }

  async kill(): Promise<void> {
    this.child.kill('SIGKILL');
    await endOf(this.child);
  }
}

/** Serves the requests of a `Worker`, in its process. */
export function serve<Request extends Message>(work: (request: Request) => Promise<unknown>): void {
  process.on('message', (request: Request & { readonly call: number }) => {
    const { call } = request;
    work(request).then(
      (result) => process.send?.({ call, result }),
      (error: unknown) => process.send?.({ call, error: String((error as Error).stack ?? error) }),
    );
  });
  process.on('disconnect', () => process.exit(0));
}
