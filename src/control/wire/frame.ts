import { attempt } from '../../base/attempt.ts';
import { FRAME_HEADER_BYTES } from '../../base/frames.ts';

/** Largest message on the control port, except assignments. */
export const MESSAGE_BYTES_MAX = 1 << 20;
/** Largest message with assignments. Larger sets are sent in several messages. */
export const ASSIGNMENTS_BYTES_MAX = 4 << 20;

const decoder = new TextDecoder('utf-8', { fatal: true });

/** Length, then `message` as JSON. */
export function encodeControlFrame(message: unknown): Uint8Array {
  const text = JSON.stringify(message);
  const bodyBytes = Buffer.byteLength(text);
  const frame = Buffer.allocUnsafe(FRAME_HEADER_BYTES + bodyBytes);
  frame.writeUInt32BE(bodyBytes);
  frame.write(text, FRAME_HEADER_BYTES);
  return frame;
}

/** Returns `undefined` if the body is not valid JSON. */
export function decodeJson(body: Uint8Array): unknown {
  return attempt(() => JSON.parse(decoder.decode(body)));
}
