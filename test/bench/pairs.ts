/** Conditions and evidence of a pair of nodes, for the tests of `bench mesh`. */
import type { FlowEvidence, PairConditions, PairEnd } from '../../src/bench/wire/conditions.ts';

export const endOf = (bitsPerSecond?: number): PairEnd => ({
  driver: 'kernel',
  path: { transport: 'vxlan' },
  host: {
    version: '1',
    kernel: '6.1',
    cores: 4,
    relayBitsPerSecond: 0,
    isGsoOff: false,
    link: { name: 'eth0', mtuBytes: 1500, bitsPerSecond },
  },
});
export const RELAYED = { ...endOf(), path: { transport: 'relay', via: 'hub' } };

export const given = (changes: Partial<PairConditions> = {}) => ({
  conditions: {
    sender: endOf(),
    receiver: endOf(),
    isNetworkEncrypted: false,
    hasPathChanged: false,
    faults: [],
    ...changes,
  },
});

export const threadOf = (runPercent: number, waitPercent = 0, throttledPercent = 0) => ({
  runPercent,
  waitPercent,
  throttledPercent,
});

const CALM = { load: threadOf(1), dataProcess: threadOf(1), softirqPercent: 0, drops: 0 };

/** Without changes, a flow that waits for the network. */
export const flowOf = (
  socket: Partial<FlowEvidence> = {},
  sender: Partial<FlowEvidence['sender']> = {},
  receiver: Partial<FlowEvidence['receiver']> = {},
): FlowEvidence => ({
  emptyPercent: 0,
  windowPercent: 0,
  sender: { ...CALM, ...sender },
  receiver: { ...CALM, ...receiver },
  ...socket,
});
