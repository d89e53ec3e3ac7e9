import { writeSync } from 'node:fs';
import { emitKeypressEvents, type Key } from 'node:readline';
import { exitCodeOfSignal } from '../foreground.ts';
import { type Line, paint } from './lines.ts';
import { describeTerminal, type Size } from './streams.ts';

/** These switch to xterm's alternate screen, hide the cursor and turn line wrapping off, and undo it. */
const ENTER = '\x1b[?1049h\x1b[?25l\x1b[?7l';
const LEAVE = '\x1b[?7h\x1b[?25h\x1b[?1049l';
const ENDING_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR2', 'SIGALRM'] as const;
const CONTROL_KEYS: Readonly<Record<string, NodeJS.Signals>> = { c: 'SIGINT', '\\': 'SIGQUIT' };

export interface FullScreenView {
  render(size: Size): readonly Line[];
  /** The name is that of `readline`, such as `q` or `down`. @returns False to end the view. */
  onKey(name: string): boolean;
}

/** Shows a view on the whole terminal. It restores the terminal when the process ends in any way that it can notice. */
export class FullScreen {
  readonly #end = Promise.withResolvers<number>();
  /** Resolves to the exit code when the user or a signal has ended the view. */
  readonly ended: Promise<number> = this.#end.promise;
  readonly #view: FullScreenView;
  readonly #undo: (() => void)[] = [];
  #isShown = false;

  constructor(view: FullScreenView) {
    this.#view = view;
    const { stdin, stdout } = process;
    for (const signal of ENDING_SIGNALS) this.#on(process, signal, () => this.#endBy(signal));
    // The stack of a bug must be printed on the ordinary screen, or it would vanish with this one.
    for (const event of ['exit', 'uncaughtExceptionMonitor', 'unhandledRejection'])
      this.#on(process, event, () => this.#leave());
    this.#on(process, 'SIGTSTP', () => this.#suspend());
    this.#on(process, 'SIGCONT', () => this.#enter());
    this.#on(stdout, 'resize', () => this.draw());
    for (const event of ['end', 'error']) this.#on(stdin, event, () => this.#endBy('SIGHUP'));
    emitKeypressEvents(stdin);
    this.#on(stdin, 'keypress', (_: unknown, key: Key) => this.#onKey(key));
    this.#enter();
  }

  draw(): void {
    // A terminal that reads slowly misses frames, which would otherwise pile up.
    if (!this.#isShown || process.stdout.writableLength > 0) return;
    const terminal = describeTerminal();
    const lines = this.#view.render(terminal);
    const rows = Array.from(
      { length: terminal.rows },
      (_, row) => `\x1b[${row + 1}H\x1b[K${paint(lines[row] ?? [], terminal)}`,
    );
    process.stdout.write(rows.join(''));
  }

  close(): void {
    this.#leave();
    for (const undo of this.#undo.splice(0)) undo();
    process.stdin.pause();
  }

  #on<Args extends unknown[]>(
    emitter: NodeJS.EventEmitter,
    event: string,
    listener: (...args: Args) => void,
  ): void {
    const untyped = listener as (...args: unknown[]) => void;
    emitter.prependListener(event, untyped);
    this.#undo.push(() => emitter.off(event, untyped));
  }

  /** In raw mode the terminal sends no signals for Ctrl-C, Ctrl-\ and Ctrl-Z. */
  #onKey({ name = '', ctrl, sequence }: Key): void {
    const control = sequence === '\x1c' ? '\\' : ctrl ? name : '';
    const signal = CONTROL_KEYS[control];
    if (signal !== undefined) this.#endBy(signal);
    else if (control === 'z') process.kill(0, 'SIGTSTP');
    else if (ctrl || this.#view.onKey(name)) this.draw();
    else this.#end.resolve(0);
  }

  #endBy(signal: NodeJS.Signals): void {
    this.#end.resolve(exitCodeOfSignal(signal));
  }

  #suspend(): void {
    this.#leave();
    process.kill(process.pid, 'SIGSTOP');
  }

  #enter(): void {
    process.stdin.setRawMode(true);
    if (!this.#isShown) process.stdout.write(ENTER);
    this.#isShown = true;
    this.draw();
  }

  #leave(): void {
    if (!this.#isShown) return;
    this.#isShown = false;
    try {
      writeSync(process.stdout.fd, LEAVE);
      process.stdin.setRawMode(false);
    } catch {
      // The terminal has been closed.
    }
  }
}
