/** The kernel's statistics of eBPF programs. They work for the programs of any build, because no layout is read. */
import { closeSync, readdirSync, readFileSync } from 'node:fs';
import { attempt } from '../../src/base/attempt.ts';
import { bpf, openProgram } from '../../src/dataplane/kernel/io/bpf.ts';

/** Nanoseconds for one unit on both nodes together, by the name of a program or of threads. */
export type Costs = Record<string, number>;

export interface ProgramTime {
  readonly runs: number;
  readonly nanos: number;
}

/** Times each run of every program on the machine. @returns A descriptor; closing it ends that. */
export const enableStatistics = (): number => bpf('ENABLE_STATS', 0);

function readName(fd: number): string {
  // In `struct bpf_prog_info`, 64 bytes precede the name.
  const info = Buffer.alloc(80);
  bpf('OBJ_GET_INFO_BY_FD', fd, info.length, info);
  return info.toString('latin1', 64, info.indexOf(0, 64));
}

const readField = (text: string, name: string) =>
  Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(text)?.[1]);

/** The programs that some processes hold. Those of one name, one on each node, count together. */
export class HeldPrograms {
  readonly #programs: readonly {
    readonly id: number;
    readonly name: string;
    readonly fd: number;
  }[];

  constructor(pids: readonly number[]) {
    const ids = pids.flatMap((pid) =>
      (attempt(() => readdirSync(`/proc/${pid}/fdinfo`)) ?? []).map((fd) =>
        readField(
          attempt(() => readFileSync(`/proc/${pid}/fdinfo/${fd}`, 'utf8')) ?? '',
          'prog_id',
        ),
      ),
    );
    this.#programs = [...new Set(ids.filter(Number.isFinite))]
      .map((id) => ({ id, fd: openProgram(id) }))
      .map(({ id, fd }) => ({ id, name: readName(fd), fd }));
  }

  findName(id: number): string | undefined {
    return this.#programs.find((program) => program.id === id)?.name;
  }

  /** Returns the totals by name, which grow only while the statistics are enabled. */
  read(): ReadonlyMap<string, ProgramTime> {
    const times = new Map<string, ProgramTime>();
    for (const { name, fd } of this.#programs) {
      const text = readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8');
      const { runs = 0, nanos = 0 } = times.get(name) ?? {};
      times.set(name, {
        runs: runs + readField(text, 'run_cnt'),
        nanos: nanos + readField(text, 'run_time_ns'),
      });
    }
    return times;
  }

  close(): void {
    for (const { fd } of this.#programs) closeSync(fd);
  }
}
