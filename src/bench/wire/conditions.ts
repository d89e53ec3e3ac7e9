/** What determined the result of one pair, as `--json` stores it. A field is absent if its node did not report it. */
import * as z from 'zod';
import { benchHost } from './protocol.ts';

const pairEnd = z.object({
  /** The node's packet driver. */
  driver: z.string(),
  /** The path from this node to the other. `via` names the relay. */
  path: z
    .object({
      transport: z.string(),
      via: z.string().optional(),
      mtuBytes: z.number().optional(),
      uplink: z.string().optional(),
    })
    .optional(),
  host: benchHost.optional(),
});

export const pairConditions = z.object({
  sender: pairEnd,
  receiver: pairEnd,
  isNetworkEncrypted: z.boolean(),
  /** A path had another transport, relay or uplink after the trials than before them. */
  hasPathChanged: z.boolean(),
  relayBitsPerSecond: z.number().optional(),
  /** Injected faults. Only a rate limit has `bitsPerSecond`. */
  faults: z.array(z.object({ text: z.string(), bitsPerSecond: z.number().optional() })),
});

/** Shares of the time in which a thread was on a CPU, on a run queue, and in a cgroup that its quota had stopped. */
const threadUse = z.object({
  runPercent: z.number(),
  waitPercent: z.number(),
  throttledPercent: z.number(),
  /** That quota, as a share of one core. */
  quotaPercent: z.number().optional(),
});

/** Each process is represented by its busiest thread. */
const flowEnd = z.object({
  load: threadUse,
  dataProcess: threadUse.optional(),
  /** Of the core with the most softirq time. */
  softirqPercent: z.number(),
  /** Packets that the packet threads lost to full queues. */
  drops: z.number(),
});

/** What one TCP stream waited for. */
export const flowEvidence = z.object({
  /** Shares of the time in which the sending socket had no data, and in which the receive window was full. */
  emptyPercent: z.number(),
  windowPercent: z.number(),
  sender: flowEnd,
  receiver: flowEnd,
});

export type ThreadUse = z.infer<typeof threadUse>;
export type FlowEvidence = z.infer<typeof flowEvidence>;
export type PairEnd = z.infer<typeof pairEnd>;
export type PairConditions = z.infer<typeof pairConditions>;
