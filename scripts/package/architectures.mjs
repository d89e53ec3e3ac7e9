import { readFileSync } from 'node:fs';

/** By the names of Node, Debian, GNU toolchains and ELF's `e_machine`. */
export const ARCHITECTURES = [
  { name: 'x64', debian: 'amd64', triplet: 'x86_64-linux-gnu', machine: 62 },
  { name: 'arm64', debian: 'arm64', triplet: 'aarch64-linux-gnu', machine: 183 },
];

/** @typedef {(typeof ARCHITECTURES)[number]} Architecture */

/**
 * @param {string} path A program.
 * @param {Architecture[]} expected
 */
export function architectureOf(path, expected) {
  const bytes = readFileSync(path);
  const isElf = bytes.length >= 20 && bytes.toString('latin1', 0, 4) === '\x7fELF';
  const found = expected.find(({ machine }) => isElf && machine === bytes.readUInt16LE(18));
  if (found !== undefined) return found;
  throw new Error(
    `${path} is not a Linux program for ${expected.map(({ name }) => name).join(' or ')}`,
  );
}
