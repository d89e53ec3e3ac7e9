/** `bin/shoal` applies these settings to the agent, and the agent to the data process. */
import type { EventEmitter } from 'node:events';

/** Marks a process with these settings; limits glibc to one malloc arena. */
export const MEMORY_ENVIRONMENT = { SHOAL_LEAN: '1', MALLOC_ARENA_MAX: '1' } as const;

/** Below this, a worker with ten tasks evicts the pages of Node's code faster than it can work. */
export const MEMORY_MIB_MIN = 160;

/**
 * By default V8's young generation grows to 48 MB per thread, and glibc keeps a malloc arena per thread: together a
 * quarter of the agent's memory. A young generation of 12 MB (three semi-spaces) causes no measurable slowdown.
 */
export const MEMORY_FLAGS = ['--max-semi-space-size=4'] as const;

/**
 * On a large host, V8 lets the old generation grow to four times its live size between collections, and dead buffers
 * such as evicted Raft entries wait as long. This is the factor that V8 itself uses when it conserves memory (ADR 105).
 */
export const OLD_GENERATION_FLAG = '--heap-growing-percent=30';

let limitBytes: number | undefined;

function readLimitBytes(): number {
  limitBytes ??= process.constrainedMemory() || Number.POSITIVE_INFINITY;
  return limitBytes;
}

/** The host's memory, or the limit of this process's cgroup if that is lower. */
export const readMemoryBytes = (): number =>
  Math.min(readLimitBytes(), process.getBuiltinModule('node:os').totalmem());

/** Under such a limit of its cgroup, a peak of 15 MB evicts the pages of Node's code, and the node stalls. */
export const isMemoryTight = (): boolean => readLimitBytes() < 192 * 2 ** 20;

const setFlags = (...flags: string[]) =>
  process.getBuiltinModule('node:v8').setFlagsFromString(flags.join(' '));

/**
 * V8 accepts the compiled code that Node has for its own modules only under the default flags. So these apply while such
 * a module loads, and from the creation of a thread until its launcher runs (ADR 25).
 *
 * Flags are shared by all threads, which may be collecting. So never switch a flag that V8 expects to stay constant, such
 * as those of the memory reducer: a failed check aborts the process.
 */
export function setV8Flags(kind: 'tuned' | 'default'): void {
  // The main thread's heap has its size by now, and other threads have their `resourceLimits`.
  const flags = ['--max-semi-space-size=0'];
  const isTuned = kind === 'tuned' && !isMemoryTight();
  flags.push(isTuned ? OLD_GENERATION_FLAG : '--heap-growing-percent=0');
  // On a busy host a helper thread frees dead buffers so late that they start a full collection (`noteStreamed`).
  flags.push(`--${kind === 'tuned' ? 'no-' : ''}concurrent-array-buffer-sweeping`);
  // With this factor the young generation keeps its first size.
  if (isMemoryTight()) flags.push('--semi-space-growth-factor=1');
  setFlags(...flags);
}

type Collector = (options?: { type: 'minor' } | { type: 'major'; flavor: 'last-resort' }) => void;
let collector: Collector | undefined;

/** Returns V8's `gc`, which only a context that is created under this flag has. */
export function getCollector(): Collector {
  if (collector !== undefined) return collector;
  setFlags('--expose-gc');
  collector = process.getBuiltinModule('node:vm').runInNewContext('gc') as Collector;
  setFlags('--no-expose-gc');
  return collector;
}

/** `finishStart` emits this on `process`. The launcher that writes the code cache shares no module with its program. */
export const STARTED_EVENT = 'shoal:started';

/** `flushCodeCache` emits this on `process`. */
export const FLUSH_CACHE_EVENT = 'shoal:flush-cache';

/** Writing a code cache blocks the thread for up to 0.2 s. A process that is about to take over traffic does it now. */
export function flushCodeCache(): void {
  (process as EventEmitter).emit(FLUSH_CACHE_EVENT);
}

/** A start is over after this time, and has usually written its code caches. */
const START_MS = 10_000;
/** Compaction frees 7 MiB for 0.2 s and a copy of the heap. That pays with little memory, and pauses a large heap too long. */
const COMPACT_BELOW_BYTES = { memory: 600 * 2 ** 20, heap: 48 * 2 ** 20 };

/**
 * On a small host, compacts this thread's heap. It also drops the bytecode, most of which only the start has needed: V8
 * would keep that for six full collections, and compiles a function again if it is called.
 */
function compactHeap(): void {
  const { memory, heap } = COMPACT_BELOW_BYTES;
  if (readMemoryBytes() >= memory || process.memoryUsage().heapUsed >= heap) return;
  const collect = getCollector();
  // Compaction copies the heap, for which a tight limit has no room.
  const flags = isMemoryTight()
    ? []
    : ['optimize-for-size', 'compact-on-every-full-gc', 'stress-flush-code'];
  setFlags(...flags.map((name) => `--${name}`));
  // After any other kind of collection V8 keeps the emptied pages in a pool, so compaction would add up to 30 MiB.
  collect({ type: 'major', flavor: 'last-resort' });
  setFlags(...flags.map((name) => `--no-${name}`));
  // `--optimize-for-size` has set another flag, with which the next start would refuse a code cache.
  setV8Flags('tuned');
}

/**
 * After the start, gives back about 20 MB that are no longer used. V8 shrinks its heap only in a collection, which an
 * idle process has minutes later. glibc keeps freed blocks between used ones.
 */
export function finishStart(): void {
  (process as EventEmitter).emit(STARTED_EVENT);
  const release = async () => {
    compactHeap();
    getCollector()({ type: 'minor' });
    const { libcFunction } = await import('./ffi.ts');
    libcFunction('malloc_trim', 'int', ['size_t'])(0);
  };
  // Another C library may lack the function.
  for (const afterMs of isMemoryTight() ? [0, START_MS / 4, START_MS] : [START_MS])
    setTimeout(() => release().catch(() => {}), afterMs).unref();
}

/** A worker thread has its own heap. It compacts before the main thread does, because all threads share V8's flags. */
export function finishThreadStart(): void {
  setTimeout(compactHeap, START_MS * 0.7).unref();
}
