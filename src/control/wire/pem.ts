/** Certificates per text; bundles and chains have fewer. */
const PEM_BLOCKS_MAX = 16;
const BLOCK = /-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]*-----END CERTIFICATE-----/g;

/**
 * The certificates of a bundle or chain in order, each ending with a line feed. Empty if there are more than
 * `PEM_BLOCKS_MAX`.
 */
export function pemBlocks(text: string): readonly string[] {
  const blocks = text.match(BLOCK) ?? [];
  return blocks.length > PEM_BLOCKS_MAX ? [] : blocks.map((block) => `${block}\n`);
}

/** Concatenates certificates without duplicates. */
export function joinPem(texts: readonly string[]): string {
  return [...new Set(texts.flatMap((text) => pemBlocks(text)))].join('');
}
