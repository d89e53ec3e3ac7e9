// Generates the fuzzers' seed corpus, in the format that harness.h describes.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fc } from '../../support/properties.ts';
import { type Frame, frames, superFrame, TCP } from '../../support/super-frames.ts';

/** The targets use six mode bits. */
const MODES = 64;
const SEPARATOR = Buffer.from('NEXT');

/** Short payloads concentrate the mutations on headers. */
function encodePacket(mode: number, frame: Frame, payloadBytes: number, gsoSize = 8): Buffer {
  const payload = Buffer.alloc(payloadBytes, mode);
  return Buffer.concat([Buffer.of(mode, 0), superFrame({ ...frame, payload, gsoSize }), SEPARATOR]);
}

export async function writeSeeds(directory: string): Promise<void> {
  const samples = await fc.sample(frames, { seed: 1, numRuns: 4 * MODES });
  const seeds = samples.map((frame, i) => {
    const mode = i % MODES;
    const round = Math.floor(i / MODES);
    if (round === 0) return [encodePacket(mode, frame, 1), encodePacket(mode, frame, 20)];
    return [round === 1 ? encodePacket(mode, frame, 1300, 600) : encodePacket(mode, frame, 30)];
  });
  // More flows than the coalescer tracks, and more segments than a super-frame may have.
  seeds.push(samples.slice(0, 24).map((frame, i) => encodePacket(i % 2, frame, 16)));
  seeds.push(...samples.slice(0, 8).map((frame, i) => [encodePacket(i, frame, 135, 1)]));
  // Every truncation of a TCP super-frame.
  for (const ipv6 of [false, true]) {
    const packet = encodePacket(2, { ...samples[0]!, ipv6, protocol: TCP, tagged: true }, 16);
    for (let length = 1; length < packet.length; length++) seeds.push([packet.subarray(0, length)]);
  }
  for (const [i, packets] of seeds.entries())
    writeFileSync(join(directory, `seed-${i}`), Buffer.concat(packets));
}
