/** `bin/shoal` applies these settings to the agent, and the agent to the data process. */

/** Marks a process with these settings; limits glibc to one malloc arena. */
export const MEMORY_ENVIRONMENT = { SHOAL_LEAN: '1', MALLOC_ARENA_MAX: '1' } as const;

/**
 * Optimizes a function after 15 times as much work as by default: compiling those that run only now and then took a tenth
 * of an agent's CPU time, and 5 MB. The option is specific to the V8 of Node 20.
 */
export const COMPILER_FLAGS = process.versions.v8.startsWith('11.3.')
  ? ['--interrupt-budget=1000000']
  : [];

/**
 * By default V8's young generation grows to 48 MB per thread, and glibc keeps a malloc arena per thread: together a
 * quarter of the agent's memory. A young generation of 12 MB (three semi-spaces) causes no measurable slowdown.
 */
export const MEMORY_FLAGS = ['--max-semi-space-size=4', ...COMPILER_FLAGS] as const;

/** Under such a limit of its cgroup, a peak of 15 MB evicts the pages of Node's code, and the node stalls. */
export const isMemoryTight = (): boolean =>
  (process.constrainedMemory() || Number.POSITIVE_INFINITY) < 192 * 2 ** 20;

/** A start is over after this time, and has usually written its code caches. */
const START_MS = 10_000;

/**
 * After the start, gives back about 20 MB that are no longer used. V8 shrinks its young
 * generation only in a collection, which an idle process has minutes later. glibc keeps freed blocks between used ones.
 */
export function finishStart(): void {
  const release = async () => {
    const { setFlagsFromString } = await import('node:v8');
    setFlagsFromString('--expose-gc');
    const collect = (await import('node:vm')).runInNewContext('gc');
    setFlagsFromString('--no-expose-gc');
    collect({ type: isMemoryTight() ? 'major' : 'minor' });
    const { default: koffi } = await import('koffi');
    koffi.load(null).func('malloc_trim', 'int', ['size_t'])(0);
  };
  // Another C library may lack the function.
  for (const afterMs of isMemoryTight() ? [0, START_MS / 4, START_MS] : [START_MS])
    setTimeout(() => release().catch(() => {}), afterMs).unref();
}
