import { readFileSync } from 'node:fs';
import { attempt } from '../attempt.ts';
import { type LimitCalls, type RaisedLimits, raiseLimits } from '../descriptor-limits.ts';

/** Set by `bin/shoal`, because Node raises the soft limit before any JavaScript runs. */
const ORIGINAL_SOFT_LIMIT = 'SHOAL_STARTED_NOFILE';

/** Removes the variable of `bin/shoal` from the environment; returns the soft limit before Node raised it, if known. */
export function takeOriginalSoftLimit(env: NodeJS.ProcessEnv = process.env): number | undefined {
  const text = env[ORIGINAL_SOFT_LIMIT] ?? '';
  delete env[ORIGINAL_SOFT_LIMIT];
  return /^[0-9]{1,10}$/.test(text) ? Number(text) : undefined;
}

/** `raiseLimits` for this process; `undefined` if the limits cannot be read. */
export async function raiseDescriptorLimits(): Promise<RaisedLimits | undefined> {
  const startedSoft = takeOriginalSoftLimit();
  try {
    const kernelMax = Number(readFileSync('/proc/sys/fs/nr_open', 'utf8'));
    return raiseLimits(await loadCalls(), startedSoft, kernelMax);
  } catch {
    return undefined;
  }
}

const RLIMIT_NOFILE = 7;

/** RLIM_INFINITY is 2^64 - 1, which is not a safe integer. */
const limitOf = (value = 0n) => Math.min(Number(value), Number.MAX_SAFE_INTEGER);

async function loadCalls(): Promise<LimitCalls> {
  const { libcFunction } = await import('./ffi.ts');
  const types = ['int', 'int', 'void *', 'void *'];
  const declare = (name: string) => libcFunction(name, 'int', types);
  // The call with 64-bit limits is `prlimit64` in glibc, and `prlimit` in musl.
  const prlimit = attempt(() => declare('prlimit64')) ?? declare('prlimit');
  return {
    get: () => {
      const limits = new BigUint64Array(2);
      if (prlimit(0, RLIMIT_NOFILE, null, limits) !== 0) throw new Error('prlimit');
      return { soft: limitOf(limits[0]), hard: limitOf(limits[1]) };
    },
    set: ({ soft, hard }) =>
      prlimit(0, RLIMIT_NOFILE, BigUint64Array.of(BigInt(soft), BigInt(hard)), null) === 0,
  };
}
