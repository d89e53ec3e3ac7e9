/** Request and reply between a process and its child, one at a time. */
import { type ChildProcess, fork } from 'node:child_process';
import { errorMessage } from '../../../../base/error.ts';
import { builtProgram } from '../../../../base/io/package-root.ts';
import type { Reply } from '../core/messages.ts';

export class Subprocess<Order extends object, Result> implements AsyncDisposable {
  readonly #child: ChildProcess;
  readonly #ended: Promise<Reply<Result>>;

  /** @param describeExit Returns the error message for an exit code or signal. */
  constructor(program: string, describeExit: (status: string) => string) {
    this.#child = fork(builtProgram(program), {
      execArgv: ['--max-semi-space-size=2'],
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
    this.#ended = new Promise((resolve) => {
      this.#child.on('error', ({ message }) => resolve({ error: message }));
      this.#child.on('exit', (code, signal) =>
        resolve({ error: describeExit(signal ?? `exit code ${code}`) }),
      );
    });
  }

  async ask(order: Order): Promise<Result> {
    const replied = new Promise<Reply<Result>>((resolve) => this.#child.once('message', resolve));
    // If sending fails, the child's exit gives the reason.
    this.#child.send(order, () => {});
    const reply = await Promise.race([replied, this.#ended]);
    if ('error' in reply) throw new Error(reply.error);
    return reply.result;
  }

  /** Kills the process, and waits until it has ended. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#ended;
  }
}

/** The child's side. It exits when the channel to its parent closes. */
export function serveParent<Order, Result>(handle: (order: Order) => Promise<Result>): void {
  const send = (reply: Reply<Result>) => process.send?.(reply);
  process.on('disconnect', () => process.exit());
  process.on('message', (order) =>
    handle(order as Order).then(
      (result) => send({ result }),
      (error) => send({ error: errorMessage(error) }),
    ),
  );
}
