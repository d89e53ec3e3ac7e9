/** What determined the result of one pair, as `--json` stores it. A field is absent if its node did not report it. */
import * as z from 'zod';
import { benchHost } from './protocol.js';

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

export type PairEnd = z.infer<typeof pairEnd>;
export type PairConditions = z.infer<typeof pairConditions>;
