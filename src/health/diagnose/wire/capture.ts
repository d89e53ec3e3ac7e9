/** `shoal capture` reads a stream from each node: lines of JSON, each a batch. */
import * as z from 'zod';
import { canonicalAddress } from '../../../base/ip-address.ts';
import { countField, nameField } from './fields.ts';

export const CAPTURE_MS_MAX = 3_600_000;
export const SNAP_BYTES_MAX = 262_144;
/** The filter is short because the request travels in a URL. */
export const FILTER_INSTRUCTIONS_MAX = 256;
export const BATCH_BYTES_MAX = 16 << 20;

const byte = countField.max(255);

export const captureRequest = z.object({
  network: nameField,
  /** Names of services, tasks or attachments; empty: all. */
  endpoints: z.array(nameField).max(64),
  /** Classic BPF. */
  filter: z
    .array(z.tuple([countField.max(0xffff), byte, byte, z.uint32()]))
    .min(1)
    .max(FILTER_INSTRUCTIONS_MAX)
    .optional(),
  snapBytes: countField.min(1).max(SNAP_BYTES_MAX),
  durationMs: countField.max(CAPTURE_MS_MAX),
});
export type CaptureRequest = z.infer<typeof captureRequest>;

const address = nameField.refine((text) => canonicalAddress(text) !== undefined);

export const captureBatch = z.object({
  /** Interfaces that are captured from now on. A node numbers its own from 0. */
  links: z.array(z.object({ name: nameField, description: nameField })),
  /** New or changed names of addresses. */
  names: z.array(z.tuple([address, nameField])),
  packets: z.array(
    z.object({
      link: countField,
      atUs: countField,
      length: z.uint32(),
      isOutgoing: z.boolean(),
      base64: z.string(),
    }),
  ),
  /** Packets that were not captured since the last batch, by interface. */
  drops: z.array(z.tuple([countField, z.uint32()])),
  warnings: z.array(nameField),
});
export type CaptureBatch = z.infer<typeof captureBatch>;
