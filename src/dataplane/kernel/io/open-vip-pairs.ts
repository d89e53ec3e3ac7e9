import { VipPairs } from '../core/vip-pairs.js';
import { MAPS } from '../wire/layout.js';
import { BpfMap } from './bpf.js';

/** @param fd `KernelPath.vipPairsFd`. @param onFailure Called instead of throwing into the packet loop. */
export function openVipPairs(fd: number, onFailure: (reason: string) => void): VipPairs {
  const map = new BpfMap(fd, MAPS.vip_pairs);
  const guard = (change: () => void) => {
    try {
      change();
    } catch (error) {
      onFailure((error as Error).message);
    }
  };
  return new VipPairs({
    set: (key, value) => guard(() => map.set(key, value)),
    delete: (key) => guard(() => map.delete(key)),
  });
}
