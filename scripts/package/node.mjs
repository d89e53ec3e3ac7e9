// Downloads the Node that packages contain.
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { put, runTool } from './files.mjs';

/** The image in src/setup/supply.ts and the workflow of releases have this line of Node too. */
export const NODE_MAJOR = 26;
const DOWNLOAD_MS_MAX = 1_800_000;

/** @param {string} url */
async function download(url) {
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(DOWNLOAD_MS_MAX) });
    if (!response.ok) throw new Error(`status ${response.status}`);
    return Buffer.from(await response.arrayBuffer());
  } catch (error) {
    const { message, cause } = /** @type {Error & { cause?: Error }} */ (error);
    throw new Error(`cannot download ${url}: ${cause?.message || message}`);
  }
}

/**
 * Unpacks the newest build of `NODE_MAJOR` for Linux, and returns the path of its program.
 *
 * @param {import('./architectures.mjs').Architecture} architecture
 * @param {string} folder
 */
export async function downloadNode({ name }, folder) {
  // node-gyp reads this variable too.
  const mirror = process.env['NODEJS_ORG_MIRROR'] || 'https://nodejs.org/dist';
  const address = `${mirror.replace(/\/$/, '')}/latest-v${NODE_MAJOR}.x`;
  const sums = (await download(`${address}/SHASUMS256.txt`)).toString();
  const line = new RegExp(`^(\\w{64})  (node-v[\\d.]+-linux-${name})\\.tar\\.gz$`, 'm');
  const [, sum, build] = line.exec(sums) ?? [];
  if (build === undefined) throw new Error(`${address} has no Node for Linux on ${name}`);
  const bytes = await download(`${address}/${build}.tar.gz`);
  if (createHash('sha256').update(bytes).digest('hex') !== sum)
    throw new Error(`the SHA-256 of ${address}/${build}.tar.gz is wrong`);
  const archive = join(folder, `${build}.tar.gz`);
  put(archive, bytes);
  runTool('tar', ['-xzf', archive, '-C', folder, `${build}/bin/node`, `${build}/LICENSE`]);
  return join(folder, build, 'bin/node');
}
