import { foldSiteValue } from '../sites.ts';

/** 32-bit FNV-1a. Stack names contain its result, so it must not change. */
function hashOf(text: string): string {
  let hash = 0x811c9dc5;
  for (const byte of new TextEncoder().encode(text)) hash = Math.imul(hash ^ byte, 0x01000193);
  return (hash >>> 0).toString(16).padStart(8, '0');
}

/** Spells a site for use in names: `São Paulo` is `sao-paulo`. Letters without a Latin form are replaced by a hash. */
export function slugOf(value: string): string {
  const folded = foldSiteValue(value).normalize('NFKD').replaceAll(/\p{M}/gu, '');
  const words = folded.split(/[^a-z0-9]+/).filter(Boolean);
  const losesLetters = /[^\p{ASCII}\p{P}\p{Z}]/u.test(folded);
  if (losesLetters || words.length === 0) words.push(hashOf(foldSiteValue(value).normalize()));
  return words.join('-');
}

export const nameInstance = (fleet: string, site: string): string => `${fleet}-${slugOf(site)}`;
