/** Finds an agent's data folder and sockets for the commands that clean up after it, whatever its configuration holds. */

import { readFileSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { attempt } from '../../base/attempt.ts';
import { errorMessage } from '../../base/error.ts';
import { writeFileAtomically } from '../../base/io/atomic-file.ts';
import { SERVICE_RUN_DIR } from '../../base/io/run-directory.ts';
import { parseJson } from '../../base/json.ts';
import type { Logger } from '../../base/logger.ts';
import { type DecodedText, decodeText } from '../../base/text-encoding.ts';
import { type AgentConfig, CONFIG_FILE_DEFAULT, invalidConfig, parseConfig } from './config.ts';

/** Lasts until a reboot, as do the processes and interfaces that it helps to find. */
const RECORD = join(SERVICE_RUN_DIR, 'service.json');
const KEYS = ['data-dir', 'socket', 'engine-socket'] as const;

type Locations = { readonly [Key in (typeof KEYS)[number]]?: string | undefined };

/** Saves the locations of the service's agent: they may come from flags in a drop-in, and the file may change. */
export function recordLocations({ dataDir, socket, engineSocket }: AgentConfig, log: Logger): void {
  const locations = { 'data-dir': resolve(dataDir), socket, 'engine-socket': engineSocket };
  try {
    writeFileAtomically(RECORD, JSON.stringify(locations));
  } catch (error) {
    log.warn({ path: RECORD, error: errorMessage(error) }, 'locations of the service not saved');
  }
}

export const forgetLocations = (): void => rmSync(RECORD, { force: true });

/**
 * The defaults, with the locations from the flags, else those of the service's last agent, else those of the
 * configuration file. With `config` or `data-dir` the caller means another agent, so the service's do not count.
 *
 * @throws ConfigError for a wrong flag, or if only a file that is not text could name the data folder.
 */
export function locateAgent({
  config,
  ...flags
}: Locations & { readonly config?: string | undefined }): AgentConfig {
  const path = config ?? CONFIG_FILE_DEFAULT;
  const file = readText(path);
  if (file === undefined && config !== undefined)
    throw invalidConfig('config', `config file ${config} cannot be read: pass --data-dir instead`);
  const isService = (config ?? flags['data-dir']) === undefined;
  const recorded = isService ? findLocations(readText(RECORD)) : {};
  if (file && 'error' in file && (flags['data-dir'] ?? recorded['data-dir']) === undefined)
    throw invalidConfig('config', `config file ${path} is ${file.error}, or pass --data-dir`);
  return parseConfig({ ...findLocations(file), ...recorded }, flags);
}

const readText = (path: string) => attempt(() => decodeText(readFileSync(path)));

/** The valid locations in a file, which need not be valid JSON. */
function findLocations(file: DecodedText | undefined): Locations {
  const text = file && 'text' in file ? file.text : '';
  const lines = text.split('\n').filter((line) => !/^\s*(\/\/|#)/.test(line));
  const found = KEYS.flatMap((key) => {
    // Paths have at most 4,096 bytes. Of a repeated key the last one counts, as in JSON.parse.
    const pattern = new RegExp(`"${key}"\\s*:\\s*("(?:[^"\\\\]|\\\\.){1,4096}")`, 'g');
    const value = parseJson([...lines.join('\n').matchAll(pattern)].at(-1)?.[1] ?? '');
    return value !== undefined && isValid(key, value) ? [[key, value]] : [];
  });
  return Object.fromEntries(found);
}

function isValid(key: string, value: unknown): boolean {
  return attempt(() => parseConfig({ [key]: value }, {})) !== undefined;
}

/** The folder of the containers' `hosts` and `resolv.conf`, in the data folder. */
export const NAMES_FOLDER = 'container-names';
