/** Reads a stream to its end. Throws `tooLarge()` as soon as it has more than `bytesMax`. */
export async function readBounded(
  stream: AsyncIterable<Uint8Array>,
  bytesMax: number,
  tooLarge = () => new Error(`body exceeds ${bytesMax} bytes`),
): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  let sizeBytes = 0;
  for await (const chunk of stream) {
    sizeBytes += chunk.length;
    if (sizeBytes > bytesMax) throw tooLarge();
    chunks.push(chunk);
  }
  return Buffer.concat(chunks, sizeBytes);
}
