import { unreachable } from '../../base/assert.js';
import { SwarmError } from '../../model/swarm-error.js';
import type { PacketIo, PacketIoConfig, PacketIoKind } from '../core/packet-io.js';
import { NativePacketIo } from './native.js';
import { loadNative, nativeUnavailableReason } from './native-binding.js';
import { PortablePacketIo } from './portable.js';

const CONFIGURED = 'selected by the configuration';

export interface PacketIoDependencies {
  /** See `NativeDependencies.poll`; only called by drivers with a `wakeFd`. */
  readonly poll: () => boolean;
  readonly sleepMs?: () => number;
  /** One number per `STATS_FIELDS`, possibly in shared memory. */
  readonly stats?: Float64Array;
}

export interface OpenedPacketIo {
  readonly io: PacketIo;
  /** Why this driver was selected, for the log. */
  readonly reason: string;
  /**
   * Eventfd that wakes the driver's loop, which then calls `poll`. `undefined`: the driver uses the
   * thread's event loop, and `start` returns immediately.
   */
  readonly wakeFd: number | undefined;
}

/**
 * Opens a packet driver and binds its port. `auto` selects the native driver if it is available, else
 * the portable one.
 *
 * @throws SwarmError SWARM_PORT_TAKEN; SWARM_UNSUPPORTED if `native` is not available.
 */
export function openPacketIo(
  kind: PacketIoKind | 'auto',
  config: PacketIoConfig,
  dependencies: PacketIoDependencies,
): OpenedPacketIo {
  switch (kind) {
    case 'auto':
      return (
        openNative(config, dependencies, 'the native packet driver is available') ??
        openPortable(config, dependencies, nativeUnavailableReason())
      );
    case 'native': {
      const opened = openNative(config, dependencies, CONFIGURED);
      if (opened !== undefined) return opened;
      throw new SwarmError({ code: 'SWARM_UNSUPPORTED' }, nativeUnavailableReason());
    }
    case 'portable':
      return openPortable(config, dependencies, CONFIGURED);
    default:
      return unreachable(kind);
  }
}

function openNative(
  config: PacketIoConfig,
  dependencies: PacketIoDependencies,
  reason: string,
): OpenedPacketIo | undefined {
  const binding = loadNative();
  if (binding === undefined) return undefined;
  const io = new NativePacketIo(config, { binding, ...dependencies });
  return { io, reason, wakeFd: io.wakeFd };
}

function openPortable(
  config: PacketIoConfig,
  { stats }: PacketIoDependencies,
  reason: string,
): OpenedPacketIo {
  return { io: new PortablePacketIo(config, stats), reason, wakeFd: undefined };
}
