import { closeSync, fstatSync, mkdirSync, openSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { type DestinationStream, destination, type Logger, pino } from 'pino';
import { attempt } from '../../base/attempt.ts';
import { errorMessage } from '../../base/error.ts';
import { type AgentConfig, invalidConfig } from './config.ts';
import { LogRepeats } from './log-repeats.ts';
import { readFileTail, readJournalTail, takeLastLines } from './log-tail.ts';

export type Log = Logger;

/** A pipe or a terminal cannot be read back, so this much of what went there is kept. */
const KEPT_BYTES = 32 << 10;

/** syslog(3) priorities of the levels. */
const PRIORITIES: Readonly<Record<string, number>> = {
  trace: 7,
  debug: 7,
  info: 6,
  warn: 4,
  error: 3,
  fatal: 2,
};

/** Writes the log to standard output or to a file. */
export class LogOutput implements DestinationStream {
  readonly #stdout = destination({ dest: 1, sync: true });
  readonly #isJournal = isJournal(1);
  #file: number | undefined;
  #kept = '';

  /** @throws ConfigError */
  constructor(path: string | undefined) {
    this.open(path);
  }

  /** Continues in this file, also after it was rotated. @throws ConfigError, and keeps the previous output. */
  open(path: string | undefined): void {
    const previous = this.#file;
    this.#file = path === undefined ? undefined : openLogFile(path);
    if (previous !== undefined) closeSync(previous);
  }

  write(line: string): void {
    if (this.#file === undefined) {
      this.#stdout.write(this.#isJournal ? withPriority(line) : line);
      this.#kept += line;
      if (this.#kept.length > 2 * KEPT_BYTES) this.#kept = takeLastLines(this.#kept, KEPT_BYTES);
      return;
    }
    // A full disk loses the line, but must not stop the agent.
    attempt(() => writeFileSync(this.#file as number, line));
  }

  async readRecent(): Promise<string> {
    const isInJournal = this.#file === undefined && this.#isJournal;
    const stored = isInJournal
      ? readJournalTail()
      : readFileTail(`/proc/self/fd/${this.#file ?? 1}`);
    return (await stored) ?? this.#kept;
  }
}

function openLogFile(path: string): number {
  try {
    mkdirSync(dirname(path), { recursive: true });
    return openSync(path, 'a');
  } catch (error) {
    throw invalidConfig(
      'log-file',
      `cannot open the log file (${errorMessage(error)}): choose another --log-file`,
    );
  }
}

/** The variable alone proves nothing: processes with redirected output inherit it too (systemd.exec(5)). */
function isJournal(descriptor: number): boolean {
  const { dev, ino } = fstatSync(descriptor, { bigint: true });
  return process.env['JOURNAL_STREAM'] === `${dev}:${ino}`;
}

/** journald removes the prefix and stores it as the priority (sd-daemon(3)). */
function withPriority(line: string): string {
  const [, level = 'info'] = /^\{"level":"(\w+)"/.exec(line) ?? [];
  return `<${PRIORITIES[level]}>${line}`;
}

/** Opens the log: one JSON object per line. */
export function openLog(
  config: Pick<AgentConfig, 'logLevel' | 'logFile' | 'hostname'>,
  to = new LogOutput(config.logFile),
): Log {
  const options = {
    level: config.logLevel,
    base: { node: config.hostname },
    timestamp: () => `,"time":"${new Date().toISOString()}"`,
    formatters: {
      level: (label: string) => ({ level: label }),
      // `node` names the writer of every line, so the node that an event concerns needs another key.
      log: ({ node, ...fields }: Record<string, unknown>) => ({ aboutNode: node, ...fields }),
    },
  };
  const repeats = new LogRepeats();
  const write = (line: string): void => {
    const kept = repeats.filter(line, performance.now());
    if (kept !== undefined) to.write(kept);
  };
  return pino(options, { write });
}
