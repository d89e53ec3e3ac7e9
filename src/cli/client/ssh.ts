// The only file that starts the system's `ssh`, whose configuration, agent and known hosts therefore apply.

import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { Duplex, PassThrough, Readable, type Writable } from 'node:stream';
import { SingleFlight } from '../../base/io/single-flight.ts';
import { CliError } from '../error.ts';
import {
  destinationArguments,
  explainSshFailure,
  type SshDestination,
  wrapForLoginShell,
} from './ssh-words.ts';

const CONNECT_TIMEOUT_S = 10;
/** The shared connection of a command that was killed ends after this time. */
const IDLE_S = 60;
const OUTPUT_CHARS_MAX = 1 << 20;
/** ssh exits with this code after an error of its own. */
const EXIT_SSH = 255;

const OPTIONS = [
  `ConnectTimeout=${CONNECT_TIMEOUT_S}`,
  'ServerAliveInterval=10',
  'ServerAliveCountMax=3',
  'LogLevel=ERROR',
  // A user's configuration may set these for interactive logins.
  'ClearAllForwardings=yes',
  'ForwardAgent=no',
  'ForwardX11=no',
  'PermitLocalCommand=no',
  'RemoteCommand=none',
  'RequestTTY=no',
].flatMap((option) => ['-o', option]);

export interface SshSettings {
  /** ssh may ask on the terminal for a password, or whether to trust a new host. The default is whether stderr is a terminal. */
  readonly mayAsk?: boolean;
  /** A connection that the user's own `ControlMaster` holds open saves the login. */
  readonly mayReuse?: boolean;
  /** These arguments of ssh, such as `-i FILE`, precede all others. */
  readonly options?: readonly string[];
}

export interface SshExit {
  readonly code: number;
  readonly stderr: string;
}

/** A script that runs on the host. */
export interface SshSession {
  readonly stdin: Writable;
  readonly stdout: Readable;
  /** Rejects with CLI_SSH if the connection is lost, which a script's exit code 255 also means. */
  readonly exit: Promise<SshExit>;
  /** Closes the session. The script gets no signal: its input ends, and its writes fail. */
  kill(): void;
}

/** Returns the input and the output of a session as one stream, whose end closes the session. */
export function joinSession({ stdin, stdout, kill }: SshSession): Duplex {
  // Node destroys a child's stdin at its exit, which can precede the last output. `Duplex.from` would then discard that output.
  const writable = new PassThrough();
  writable.pipe(stdin);
  // @ts-expect-error Node documents such a pair of streams, but its types have only a pair of web streams.
  return Duplex.from({ readable: stdout, writable }).on('close', kill);
}

/** Logins that may ask take turns at the terminal. */
let terminalFree: Promise<unknown> = Promise.resolve();

/** Runs scripts on one host. All share one login, which the first one makes; sshd allows ten at once by default. */
export class SshConnection {
  readonly destination: SshDestination;
  readonly #settings: SshSettings;
  #controlPath: string | undefined;
  readonly #login = new SingleFlight<void>();

  constructor(destination: SshDestination, settings: SshSettings = {}) {
    this.destination = destination;
    this.#settings = settings;
  }

  /**
   * Starts a script of `sh`. Other users of both hosts can read it in the list of processes, so secrets belong in its input.
   *
   * @throws CliError CLI_SSH.
   */
  async start(script: string): Promise<SshSession> {
    await this.#logIn();
    const args = this.#arguments(['-o', 'ControlMaster=no', '-o', 'BatchMode=yes']);
    // Ctrl-C does not reach a detached process, so a command can still clean up on the host.
    const child = spawn('ssh', [...args, wrapForLoginShell(script)], { detached: true });
    // The exit tells why a write failed.
    child.stdin.on('error', () => {});
    const exit = this.#awaitExit(child, 'close');
    exit.catch(() => {});
    return { stdin: child.stdin, stdout: child.stdout, exit, kill: () => child.kill() };
  }

  /**
   * Runs a script to its end. The result has the last MiB of each output.
   *
   * @throws CliError CLI_SSH; the error of `input`; the reason of `signal`.
   */
  async run(
    script: string,
    { input, signal }: { input?: string | AsyncIterable<Buffer>; signal?: AbortSignal } = {},
  ): Promise<SshExit & { readonly stdout: string }> {
    const session = await this.start(script);
    const stdout = collectText(session.stdout);
    const source = Readable.from(input ?? []);
    const failed = new Promise<never>((_, reject) => source.on('error', reject));
    const abort = () => source.emit('error', signal?.reason);
    signal?.addEventListener('abort', abort);
    if (signal?.aborted) abort();
    source.pipe(session.stdin);
    try {
      return { ...(await Promise.race([failed, session.exit])), stdout: stdout() };
    } finally {
      signal?.removeEventListener('abort', abort);
      source.destroy();
      session.kill();
    }
  }

  /** Returns the effective configuration for the destination, as `ssh -G` prints it; empty if that fails. */
  readConfiguration(): Promise<string> {
    return new Promise((resolve) => {
      const options = { timeout: CONNECT_TIMEOUT_S * 1000 };
      execFile('ssh', this.#arguments(['-G']), options, (error, text) =>
        resolve(error ? '' : text),
      );
    });
  }

  /** Logs out as soon as the running scripts have ended. A later script logs in again, and so gets the user's new groups. */
  readonly close = (): void => {
    if (this.#controlPath === undefined) return;
    process.off('exit', this.close);
    if (existsSync(this.#controlPath)) this.#control('stop');
    rmSync(dirname(this.#controlPath), { recursive: true, force: true });
    this.#controlPath = undefined;
  };

  #control(command: 'check' | 'stop'): boolean {
    const args = this.#arguments(['-O', command]);
    return spawnSync('ssh', args, { stdio: 'ignore', timeout: 5_000 }).status === 0;
  }

  #arguments(more: readonly string[]): string[] {
    return [
      ...(this.#settings.options ?? []),
      ...OPTIONS,
      ...(this.#controlPath === undefined ? [] : ['-S', this.#controlPath]),
      ...more,
      ...destinationArguments(this.destination),
    ];
  }

  /** ssh logs in in the foreground, where it can ask, and then keeps the connection in the background. */
  async #logIn(): Promise<void> {
    if (this.#controlPath === undefined) {
      if (this.#settings.mayReuse && this.#control('check')) return;
      this.#controlPath = join(mkdtempSync(join(socketFolder(), 'shoal-')), 'ssh');
      process.on('exit', this.close);
    }
    if (this.#login.current === undefined && existsSync(this.#controlPath)) return;
    const mayAsk = this.#settings.mayAsk ?? process.stderr.isTTY === true;
    const logIn = async () => {
      const master = ['-f', '-N', '-o', 'ControlMaster=yes', '-o', `ControlPersist=${IDLE_S}`];
      const args = this.#arguments(mayAsk ? master : [...master, '-o', 'BatchMode=yes']);
      await this.#awaitExit(spawn('ssh', args, { stdio: ['ignore', 'ignore', 'pipe'] }), 'exit');
    };
    const login = this.#login.run(() => (mayAsk ? terminalFree.then(logIn) : logIn()));
    if (mayAsk) terminalFree = Promise.allSettled([terminalFree, login]);
    await login;
  }

  /** @param success The event that follows exit code 0. A jump host's ssh keeps stderr open for as long as the connection lasts. */
  #awaitExit(child: ChildProcess, success: 'exit' | 'close'): Promise<SshExit> {
    const stderr = collectText(child.stderr as Readable);
    return new Promise((resolve, reject) => {
      child.on('error', (cause: NodeJS.ErrnoException) => {
        const message = `cannot run ssh (${cause.code}): install OpenSSH's client`;
        reject(new CliError({ code: 'CLI_SSH', failure: 'no-ssh' }, message, { cause }));
      });
      child.on(success, (code) => {
        if (code !== 0) return;
        child.stderr?.destroy();
        resolve({ code, stderr: stderr() });
      });
      child.on('close', (code) => {
        if (code !== null && code !== EXIT_SSH) return resolve({ code, stderr: stderr() });
        const { failure, message } = explainSshFailure(this.destination, stderr());
        reject(new CliError({ code: 'CLI_SSH', failure }, message));
      });
    });
  }
}

/** A socket's path has at most 103 bytes on macOS, of which ssh needs 17 for a suffix. ssh also expands `%` and `$` in it. */
const socketFolder = () => (/^[\w./-]{1,64}$/.test(tmpdir()) ? tmpdir() : '/tmp');

function collectText(stream: Readable): () => string {
  let text = '';
  stream.setEncoding('utf8').on('data', (chunk: string) => {
    text = (text + chunk).slice(-OUTPUT_CHARS_MAX);
  });
  return () => text;
}
