import { spawnSync } from 'node:child_process';
import { errorMessage } from '../../base/error.ts';
import { sendUnixDatagram } from '../../dataplane/io/index.ts';
import type { Log } from './log.ts';

const SYSTEMCTL_MS_MAX = 5_000;
/** systemd's default `TimeoutStartSec`, and `TimeoutStopSec` of the unit. */
const EXTENSIONS_MS = { start: 90_000, stop: 15_000 };

/** Reports the agent's state to systemd, as in sd_notify(3). Does nothing if the agent was started otherwise. */
export class ServiceManager {
  readonly #socket: string;
  readonly #watchdogMs: number;
  readonly #log: Pick<Log, 'warn'>;
  #timer: NodeJS.Timeout | undefined;

  /** Removes systemd's variables from `env`, so that child processes do not report in the agent's name. */
  constructor(env: NodeJS.ProcessEnv, log: Pick<Log, 'warn'>) {
    const { NOTIFY_SOCKET = '', WATCHDOG_USEC = 0, WATCHDOG_PID = process.pid } = env;
    this.#socket = NOTIFY_SOCKET;
    this.#watchdogMs = Number(WATCHDOG_PID) === process.pid ? Number(WATCHDOG_USEC) / 1000 : 0;
    this.#log = log;
    for (const name of ['NOTIFY_SOCKET', 'WATCHDOG_USEC', 'WATCHDOG_PID']) delete env[name];
  }

  /** Reports readiness, and from then on that the event loop runs. @param status For `systemctl status`. */
  ready(status: () => string): void {
    this.#send(`READY=1\nSTATUS=${status()}`);
    if (!(this.#watchdogMs > 0)) return;
    const keepAlive = () => this.#send(`WATCHDOG=1\nSTATUS=${status()}`);
    // After an injected `kill` or `stop`, the agent restarts in the same process, and the watchdog has kept counting.
    keepAlive();
    this.#timer = setInterval(keepAlive, this.#watchdogMs / 4).unref();
  }

  stopping(): void {
    clearInterval(this.#timer);
    this.#send('STOPPING=1\nSTATUS=');
  }

  /** Whether systemd runs the agent, and is powering off or rebooting the host. */
  isHostStopping(): boolean {
    if (this.#socket === '') return false;
    const options = { encoding: 'utf8', timeout: SYSTEMCTL_MS_MAX } as const;
    return spawnSync('systemctl', ['is-system-running'], options).stdout?.trim() === 'stopping';
  }

  /** Keeps systemd from killing the starting or stopping agent until `work` is done. */
  async extendTimeout(work: Promise<void> | undefined, phase: 'start' | 'stop'): Promise<void> {
    const extend = () => this.#send(`EXTEND_TIMEOUT_USEC=${EXTENSIONS_MS[phase] * 1000}`);
    const timer = setInterval(extend, EXTENSIONS_MS[phase] / 5);
    try {
      await work;
    } finally {
      clearInterval(timer);
      extend();
    }
  }

  #send(message: string): void {
    if (this.#socket === '') return;
    try {
      sendUnixDatagram(this.#socket.replace(/^@/, '\0'), Buffer.from(message));
    } catch (error) {
      this.#log.warn({ error: errorMessage(error) }, 'notifying systemd failed');
    }
  }
}
