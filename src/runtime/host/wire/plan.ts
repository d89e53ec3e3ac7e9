/**
 * The plan of a task: settings and steps that the supervisor executes without decisions of its own.
 *
 * ```
 * u32 size of the rest | records: u8 op, u8 argument count, arguments: u32 length, bytes, NUL
 * ```
 *
 * Numbers are little-endian. Upper-case ops are settings. Lower-case ops are steps, executed in order inside the task's
 * namespaces: those before `y` once, those after it at each run of the command. A step with one extra argument is
 * optional: its errors are ignored.
 */
export type PlanRecord = readonly [op: PlanOp, ...values: (string | Uint8Array)[]];

export type PlanOp =
  /** Folder of the task. */
  | 'D'
  /**
   * The folder is in memory. The parent and the name of the task's folder on disk; the seconds of a run, and the bytes of
   * its log, after which the supervisor fills that folder; `1` if it also does so at the exit code 0.
   */
  | 'K'
  /** Flags of unshare(2) for the task's namespaces, decimal. Each run also gets its own PID and mount namespaces. */
  | 'N'
  /** Host name. */
  | 'H'
  /** `1`: the shim provides an init process; `0`: the command is the first process. */
  | 'I'
  /** Allocates a terminal: rows, columns. */
  | 'T'
  /** Logs the output: maximum bytes per file, maximum number of files. */
  | 'L'
  /** A `cgroup.procs` file that the command joins. */
  | 'G'
  /** A file with a line `oom_kill N`. */
  | 'O'
  /** `oom_score_adj`. */
  | 'S'
  /** An argument of the command. */
  | 'A'
  /** An environment variable. */
  | 'E'
  /** Working directory. */
  | 'W'
  /** User id, group id. */
  | 'U'
  /** A supplementary group id. */
  | 'V'
  /** Capability bounding set, hexadecimal. */
  | 'C'
  /** `1`: sets `no_new_privs`. */
  | 'P'
  /** Resource limit: number, soft, hard; -1: unlimited. */
  | 'R'
  /** For `exec`: PID and start time (clock ticks since boot) of the task's first process. */
  | 'X'
  /** Opens a mount source: index, path, `1` to include mounts below it. */
  | 'o'
  /** Mounts: target, source (`@N`: the opened source N), type, flags, data. */
  | 'm'
  /** Sets mount attributes: path, `1` to include mounts below it, flags. */
  | 'a'
  /** Creates a mount point that only the task sees: path; `d`, `f`, or `@N` for the type of source N. */
  | 'p'
  /** Creates a folder or file in the underlying file system; arguments as for `p`. */
  | 'k'
  /** Creates a file: path, octal mode, user id, group id, contents. */
  | 'f'
  /** Writes to an existing file: path, text. */
  | 'w'
  /** Leaves a path out of the copies that later steps `c`, `p` and `q` make of its folder. */
  | 'h'
  /** Replaces a folder with a tmpfs that has the same entries. */
  | 'c'
  /** Replaces the root with a tmpfs that has the same entries: folder where it is set up. */
  | 'q'
  /** Makes the tmpfs mounts of `c`, `p` and `q` read-only. */
  | 'z'
  /** Start of the steps for each run. */
  | 'y'
  /** Unmounts all mounts of a file system type. */
  | 'x'
  /** Brings the loopback interface up. */
  | 'u';

const encoder = new TextEncoder();

/** Arguments are C strings, so a NUL would truncate them. */
export function hasNul(text: string): boolean {
  return text.includes('\0');
}

export function encodePlan(records: readonly PlanRecord[]): Uint8Array {
  const parts = records.flatMap(([op, ...values]) => [
    Uint8Array.of(op.charCodeAt(0), values.length),
    ...values.flatMap((value) => {
      const bytes = typeof value === 'string' ? encoder.encode(value) : value;
      return [u32(bytes.length), bytes, Uint8Array.of(0)];
    }),
  ]);
  const body = Buffer.concat(parts);
  return new Uint8Array(Buffer.concat([u32(body.length), body]));
}

function u32(value: number): Uint8Array {
  return Uint8Array.of(value, value >>> 8, value >>> 16, value >>> 24);
}
