import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib';
import type { Command } from '../../src/control/store/core/command.ts';
import { encodeBatch, type StoreMachine } from '../../src/control/store/core/machine.ts';

/** Commands from an empty state on, with the results of the version that introduced their feature level. */
export interface GoldenLog {
  readonly steps: readonly { readonly command: Command; readonly result: string }[];
  /** Hash of the final snapshot, which includes the history and the texts of refusals. */
  readonly snapshot: string;
}

const fileOf = (level: number) => `test/compatibility/level-${level}.json.br`;

export function readLogs(level: number): GoldenLog[] {
  return JSON.parse(brotliDecompressSync(readFileSync(fileOf(level))).toString());
}

/** Never overwrites. */
export function writeLogs(level: number, logs: readonly GoldenLog[]): void {
  writeFileSync(fileOf(level), brotliCompressSync(JSON.stringify(logs)), { flag: 'wx' });
}

const hashOf = (data: string | Buffer) =>
  createHash('sha256').update(data).digest('hex').slice(0, 8);

/** Applies commands to a new machine. @param commandsFor Is read one command at a time. */
export function play(
  Machine: typeof StoreMachine,
  commandsFor: (machine: StoreMachine) => Iterable<Command>,
): GoldenLog {
  const machine = new Machine({
    onFatal: (error) => {
      throw error;
    },
  });
  const steps: { command: Command; result: string }[] = [];
  let result = '';
  machine.watch((changes) => {
    result = `changed ${hashOf(JSON.stringify(changes))}`;
  });
  for (const command of commandsFor(machine)) {
    const index = steps.length + 1;
    const [outcome] = machine.apply({
      index,
      data: encodeBatch([{ dedupe: `${index}`, command }]),
    });
    result = outcome instanceof Error ? `${outcome.code}: ${outcome.message}` : 'unchanged';
    machine.applied();
    steps.push({ command, result });
  }
  return { steps, snapshot: hashOf(Buffer.concat([...machine.capture()])) };
}
