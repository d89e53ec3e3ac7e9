import { type ChildProcess, spawn } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { attempt } from '../base/attempt.ts';
import type { Logger } from '../base/logger.ts';
import { applyPriority } from './priority.ts';
import {
  INHERITED_VARIABLE,
  type PacketFds,
  packetFdsVariable,
  standbyMarker,
} from './processes.ts';

/** Set in a process that has the files of the journal as its descriptors 3 and 4. It counts the starts since one served. */
export const RESTARTED_VARIABLE = 'SHOAL_RESTARTED';
/** The input of the shell ends when the process that holds the other end dies. The second word is its name in `ps`. */
const SHELL = ['-c', 'trap "" HUP; read _; exec "$@" </dev/null', 'shoal-standby'];
const RETRY_MS = 1000;
/** A process that cannot start does not try for ever. */
export const STARTS_MAX = 3;

export interface StandbyOptions {
  readonly socketStem: string;
  readonly journal: readonly [number, number];
  readonly programs: PacketFds;
  /** The value of `RESTARTED_VARIABLE` for the next process. */
  readonly nextStart: number;
  readonly log: Logger;
}

/** A shell that waits for the end of this process, and then becomes a new one with the same command line. */
export class Standby {
  readonly #options: StandbyOptions;
  #shell: { readonly child: ChildProcess; readonly marker: string } | undefined;
  #retry: NodeJS.Timeout | undefined;

  constructor(options: StandbyOptions) {
    this.#options = options;
    this.#start();
  }

  /** Ends the standby, so that no successor starts when this process exits. */
  dismiss(): void {
    clearTimeout(this.#retry);
    if (this.#shell === undefined) return;
    this.#shell.child.removeAllListeners('exit').kill('SIGKILL');
    rmSync(this.#shell.marker, { force: true });
    this.#shell = undefined;
  }

  #start(): void {
    const { socketStem, journal, programs, nextStart, log } = this.#options;
    const { [INHERITED_VARIABLE]: _sockets, ...env } = process.env;
    const command = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
    const child = attempt(() =>
      spawn('/bin/sh', [...SHELL, ...command], {
        detached: true,
        env: { ...env, [RESTARTED_VARIABLE]: String(nextStart), ...packetFdsVariable(programs, 5) },
        stdio: ['pipe', 'ignore', 'ignore', ...journal, ...Object.values(programs)],
      }),
    );
    child?.on('error', ({ message }) =>
      log.warn({ error: message }, 'only the agent can restart the data process'),
    );
    if (child?.pid === undefined) {
      this.#retry = setTimeout(() => this.#start(), RETRY_MS).unref();
      return;
    }
    applyPriority(child.pid, 'recovering');
    (child.stdin as Socket).on('error', () => {});
    const marker = standbyMarker(socketStem, child.pid);
    this.#shell = { child, marker };
    // If the folder is full or gone, an agent finds the next process only once that listens.
    attempt(() => writeFileSync(marker, ''));
    child.once('exit', () => {
      this.dismiss();
      this.#retry = setTimeout(() => this.#start(), RETRY_MS);
    });
  }
}
