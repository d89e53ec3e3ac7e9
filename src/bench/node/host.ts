import { readFileSync } from 'node:fs';
import { availableParallelism, cpus, release } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import type { SwarmView } from '../../agent/swarm/swarm-view.ts';
import { FULL_VERSION } from '../../base/io/build-info.ts';
import { cpuUseBetween } from '../core/host.ts';
import type { BenchHost, CpuUse } from '../wire/protocol.ts';

/** Measures the whole host, because packets are processed in softirqs and the data process too. */
export async function measureCpu(
  { warmUpMs, durationMs }: { readonly warmUpMs: number; readonly durationMs: number },
  signal: AbortSignal,
): Promise<CpuUse | undefined> {
  const readAfter = async (ms: number) => {
    await delay(ms, undefined, { signal });
    return readFileSync('/proc/stat', 'utf8');
  };
  return cpuUseBetween(await readAfter(warmUpMs), await readAfter(durationMs));
}

export function describeBenchHost(
  { paths }: SwarmView<'paths'>,
  peerAddress: string,
  relayBytesPerSecond: number,
): BenchHost {
  return {
    version: FULL_VERSION,
    kernel: release(),
    cores: availableParallelism(),
    cpuModel: cpus()[0]?.model,
    relayBitsPerSecond: 8 * relayBytesPerSecond,
    isGsoOff: paths.withoutGso().some(({ address }) => address === peerAddress),
    ...(paths.usesChaCha(peerAddress) && { usesChaCha: true }),
  };
}
