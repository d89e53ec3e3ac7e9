const F_SETFD = 2;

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

/**
 * Replaces this process by execve(2) (same pid and standard streams) to apply settings that Node and the C library read
 * only at start. Returns in the new process, or if execve is not possible: the agent then needs more memory.
 */
export async function applyMemorySettings(): Promise<void> {
  const { SHOAL_LEAN: done, ...env } = process.env;
  if (done !== undefined) {
    // Child processes do not inherit the settings.
    for (const name of Object.keys(MEMORY_ENVIRONMENT)) delete process.env[name];
    return;
  }
  // execve would close the IPC channel to the parent process, and drop options such as --inspect.
  if (process.platform !== 'linux' || process.channel !== undefined || process.execArgv.length > 0)
    return;
  const pairs = Object.entries({ ...env, ...MEMORY_ENVIRONMENT }).map(
    ([key, value]) => `${key}=${value}`,
  );
  await replaceProcess(MEMORY_FLAGS, pairs).catch(() => {});
}

/** Runs this program again by execve(2). Returns only if that fails. @param environment `KEY=VALUE`. */
export async function replaceProcess(
  nodeFlags: readonly string[],
  environment: readonly string[],
): Promise<void> {
  const { default: koffi } = await import('koffi');
  const libc = koffi.load(null);
  const execve = libc.func('execve', 'int', ['str', 'str *', 'str *']);
  const fcntl = libc.func('fcntl', 'int', ['int', 'int', 'long']);
  // Node sets FD_CLOEXEC on the standard streams.
  for (const descriptor of [0, 1, 2]) fcntl(descriptor, F_SETFD, 0);
  const argv = [process.execPath, ...nodeFlags, ...process.argv.slice(1)];
  execve(process.execPath, [...argv, null], [...environment, null]);
}
