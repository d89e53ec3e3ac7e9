import { type ChildProcess, spawn } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import type { Logger } from '../../base/logger.js';
import {
  INHERITED_VARIABLE,
  type PacketFds,
  packetFdsVariable,
  standbyMarker,
} from './processes.js';

/** Set in a process that has the files of the journal as its descriptors 3 and 4. */
export const RESTARTED_VARIABLE = 'SHOAL_RESTARTED';
/** The input of the shell ends when the process that holds the other end dies. The second word is its name in `ps`. */
const SHELL = ['-c', 'trap "" HUP; read _; exec "$@" </dev/null', 'shoal-standby'];
const RETRY_MS = 1000;

/**
 * A shell that waits for the end of this process, and then becomes a new one with the same command line. That one
 * starts its own standby only when it serves again, so a process that cannot start does not try for ever.
 */
export class Standby {
  readonly #socketStem: string;
  readonly #journal: readonly number[];
  readonly #programs: PacketFds;
  readonly #log: Logger;
  #shell: { readonly child: ChildProcess; readonly marker: string } | undefined;
  #retry: NodeJS.Timeout | undefined;

  constructor(
    socketStem: string,
    journal: readonly [number, number],
    programs: PacketFds,
    log: Logger,
  ) {
    this.#socketStem = socketStem;
    this.#journal = journal;
    this.#programs = programs;
    this.#log = log;
    this.#start();
  }

  /** Nothing follows this process any more. */
  dismiss(): void {
    clearTimeout(this.#retry);
    if (this.#shell === undefined) return;
    this.#shell.child.removeAllListeners('exit').kill('SIGKILL');
    rmSync(this.#shell.marker, { force: true });
    this.#shell = undefined;
  }

  #start(): void {
    const { [INHERITED_VARIABLE]: _sockets, ...env } = process.env;
    const command = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
    const child = spawn('/bin/sh', [...SHELL, ...command], {
      detached: true,
      env: { ...env, [RESTARTED_VARIABLE]: '1', ...packetFdsVariable(this.#programs, 5) },
      stdio: ['pipe', 'ignore', 'ignore', ...this.#journal, ...Object.values(this.#programs)],
    });
    child.on('error', ({ message }) =>
      this.#log.warn({ error: message }, 'only the agent can restart the data process'),
    );
    if (child.pid === undefined) return;
    (child.stdin as Socket).on('error', () => {});
    const marker = standbyMarker(this.#socketStem, child.pid);
    this.#shell = { child, marker };
    try {
      writeFileSync(marker, '');
    } catch {
      // The folder is full or gone. An agent then finds the next process only once that listens.
    }
    child.once('exit', () => {
      this.dismiss();
      this.#retry = setTimeout(() => this.#start(), RETRY_MS);
    });
  }
}
