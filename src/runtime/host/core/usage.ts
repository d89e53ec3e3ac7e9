import { withoutUndefined } from '../../../base/collections.ts';
import type { TaskProcess, TaskStats } from '../../core/runtime.ts';
import type { CgroupLayout } from './cgroups.ts';

/** Control groups of version 1 show a value above this for "no limit". */
const UNLIMITED = 2 ** 62;

/** @param read Reads a file of the task's group in a controller's hierarchy; `undefined` if it does not exist. */
export function usageOf(
  layout: CgroupLayout,
  read: (controller: string, file: string) => string | undefined,
): Omit<TaskStats, 'atMs'> {
  const isV2 = layout.version === 2;
  const number = (controller: string, file: string) => limitOf(read(controller, file));
  const field = (controller: string, file: string, key: string) => {
    const match = new RegExp(`^${key} (\\d+)$`, 'm').exec(read(controller, file) ?? '');
    return match === null ? undefined : Number(match[1]);
  };
  const nanoseconds = (value: number | undefined, factor: number) =>
    value === undefined ? undefined : BigInt(Math.round(value)) * BigInt(factor);

  const used = number('memory', isV2 ? 'memory.current' : 'memory.usage_in_bytes');
  // Like Docker, exclude the reclaimable part of the page cache.
  const inactive = field('memory', 'memory.stat', isV2 ? 'inactive_file' : 'total_inactive_file');
  return withoutUndefined({
    cpuNs: isV2
      ? nanoseconds(field('cpu', 'cpu.stat', 'usage_usec'), 1000)
      : nanoseconds(number('cpuacct', 'cpuacct.usage'), 1),
    cpuSystemNs: isV2
      ? nanoseconds(field('cpu', 'cpu.stat', 'system_usec'), 1000)
      : nanoseconds(number('cpuacct', 'cpuacct.usage_sys'), 1),
    memoryBytes: used === undefined ? undefined : Math.max(0, used - (inactive ?? 0)),
    memoryMaxBytes: number('memory', isV2 ? 'memory.peak' : 'memory.max_usage_in_bytes'),
    memoryLimitBytes: number('memory', isV2 ? 'memory.max' : 'memory.limit_in_bytes'),
    pids: number('pids', 'pids.current'),
    pidsLimit: number('pids', 'pids.max'),
  });
}

function limitOf(text: string | undefined): number | undefined {
  if (text === undefined || !/^\d+\s*$/.test(text)) return undefined;
  const value = Number(text);
  return value >= UNLIMITED ? undefined : value;
}

/** Parses files of `/proc/PID`; `undefined` if they are incomplete because the process has exited. */
export function processOf(
  pid: number,
  files: { readonly stat: string; readonly status: string; readonly cmdline: string },
  clock: { readonly bootMs: number; readonly ticksPerSecond: number },
): TaskProcess | undefined {
  const name = /^[^(]*\((.*)\)/s.exec(files.stat)?.[1];
  const fields = files.stat.slice(files.stat.lastIndexOf(')') + 2).split(' ');
  const uid = /^Uid:\s+(\d+)/m.exec(files.status)?.[1];
  const [, parent, , , terminal] = fields;
  if (name === undefined || uid === undefined || fields.length < 20) return undefined;
  const tickMs = 1000 / clock.ticksPerSecond;
  const argv = files.cmdline.split('\0').filter((argument) => argument !== '');
  return {
    pid,
    parentPid: Number(parent),
    uid: Number(uid),
    startedAtMs: clock.bootMs + Number(fields[19]) * tickMs,
    cpuMs: (Number(fields[11]) + Number(fields[12])) * tickMs,
    tty: ttyOf(Number(terminal)),
    command: argv.length === 0 ? `[${name}]` : argv.join(' '),
  };
}

/** Name of a terminal such as `pts/3` by its device number. */
function ttyOf(device: number): string {
  const major = (device >> 8) & 0xfff;
  const minor = (device & 0xff) | ((device >> 12) & 0xfff00);
  if (major >= 136 && major <= 143) return `pts/${(major - 136) * 256 + minor}`;
  return device === 0 ? '?' : `tty${minor}`;
}
