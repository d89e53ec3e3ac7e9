import { loadNative, nativeUnavailableReason } from '../dataplane/io/index.ts';
import { kernelUnavailableReason } from '../dataplane/kernel/index.ts';
import type { DataPathConfig } from './config.ts';

export interface DriverInfo {
  readonly name: string;
  readonly reason: string;
}

const DATA_PATH_DRIVERS = {
  kernel: 'kernel (eBPF programs at the tc hook)',
  native: 'native (TAP and UDP with segmentation and receive offload)',
  portable: 'portable (node:dgram)',
} as const;

const INGRESS_DRIVERS = {
  native: 'native (threads of the addon)',
  portable: 'portable (node:net and node:dgram)',
} as const;

export function dataPathDriverName(kind: keyof typeof DATA_PATH_DRIVERS): string {
  return DATA_PATH_DRIVERS[kind];
}

export function kernelChosenReason(configured: DataPathConfig['dataPathDriver']): string {
  return configured === 'kernel' ? 'configured' : 'the kernel runs the eBPF programs';
}

export const kernelOffReason = (cause: string) => `the kernel path is off because ${cause}`;

/** The probe creates maps and loads programs, so it runs once, on demand. */
let probed: { readonly cause: string | undefined } | undefined;

/** The packet driver that will be used once this node is in a swarm. */
export function plannedDataPathDriver({ dataPathDriver }: DataPathConfig): DriverInfo {
  if (dataPathDriver === 'native' || dataPathDriver === 'portable')
    return planned(dataPathDriver, DATA_PATH_DRIVERS);
  probed ??= { cause: kernelUnavailableReason() };
  const { cause } = probed;
  if (cause === undefined)
    return { name: DATA_PATH_DRIVERS.kernel, reason: kernelChosenReason(dataPathDriver) };
  const { name, reason } = planned('auto', DATA_PATH_DRIVERS);
  return { name, reason: `${reason}; ${kernelOffReason(cause)}` };
}

/** The proxy driver that will be used once this node is in a swarm. */
export function plannedIngressDriver({ ingressDriver }: DataPathConfig): DriverInfo {
  return planned(ingressDriver, INGRESS_DRIVERS);
}

function planned(
  configured: 'auto' | 'native' | 'portable',
  names: Readonly<Record<'native' | 'portable', string>>,
): DriverInfo {
  if (configured === 'portable') return { name: names.portable, reason: 'configured' };
  if (loadNative() === undefined)
    return { name: names.portable, reason: nativeUnavailableReason() };
  return {
    name: names.native,
    reason: configured === 'native' ? 'configured' : 'the native addon is available',
  };
}
