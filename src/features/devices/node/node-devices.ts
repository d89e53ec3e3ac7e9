import { readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Log } from '../../../agent/host/log.ts';
import { errorMessage } from '../../../base/error.ts';
import { decodeText } from '../../../base/text-encoding.ts';
import { NAMED_DEVICES_MAX } from '../../../model/device-values.ts';
import { isOfKind } from '../../../model/devices.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import type { NodeDevices } from '../../../model/swarm-model.ts';
import { type CdiDevice, groupUnits, readCdiDevices } from '../core/cdi.ts';

const POLL_MS = 1_000;
const CDI_FILES_MAX = 256;
const CDI_FILE_BYTES_MAX = 4 << 20;
const UNIT_NAMES_MAX = 16;
/** The files in /dev/pts have this major number. */
const PTS_MAJOR = 136;
const TERMINAL = 'terminal';

export interface DeviceWatchOptions {
  /** A device in a later folder replaces one of the same name. */
  readonly cdiFolders: readonly string[];
  readonly log: Log;
  onChange(): void;
}

interface CdiFile {
  readonly stamp: string;
  readonly content: readonly CdiDevice[] | string;
}

const isPath = (name: string) => name.startsWith('/');

/** Looks for the devices that services name. It does nothing while they name none. */
export class DeviceWatch {
  /** The report for the node's description. */
  value: NodeDevices | undefined;
  /** The CDI devices whose nodes exist, by name. */
  cdi: ReadonlyMap<string, CdiDevice> = new Map();
  readonly #options: DeviceWatchOptions;
  #names: readonly string[] = [];
  #identities = new Map<string, string | undefined>();
  #files = new Map<string, CdiFile>();
  #timer: NodeJS.Timeout | undefined;
  #scanned = Promise.resolve();

  constructor(options: DeviceWatchOptions) {
    this.#options = options;
  }

  isPseudoTerminal(path: string): boolean {
    return this.#identities.get(path)?.startsWith(TERMINAL) === true;
  }

  /** Resolves when it has looked for these names. */
  setNames(names: readonly string[]): Promise<void> {
    const limited = [...new Set(names)].slice(0, NAMED_DEVICES_MAX);
    if (isDeepStrictEqual(limited, this.#names)) return this.#scanned;
    this.#names = limited;
    return this.#scanSoon();
  }

  problems(): DetectedProblem[] {
    return [...this.#files].flatMap(([path, { content }]) =>
      typeof content === 'string' ? createProblem('cdi_invalid', { path, error: content }) : [],
    );
  }

  close(): void {
    this.#names = [];
    clearTimeout(this.#timer);
  }

  #scanSoon(): Promise<void> {
    this.#scanned = this.#scanned.then(async () => {
      await this.#scan(this.#names);
      clearTimeout(this.#timer);
      if (this.#names.length > 0) this.#timer = setTimeout(() => this.#scanSoon(), POLL_MS).unref();
    });
    return this.#scanned;
  }

  async #scan(names: readonly string[]): Promise<void> {
    this.#files = names.every(isPath) ? new Map() : await this.#readCdiFiles();
    const described = [...this.#files.values()].flatMap(({ content }) =>
      typeof content === 'string' ? [] : content,
    );
    const devices = [...new Map(described.map((device) => [device.name, device])).values()];
    const sourcesOf = ({ ownNodes, commonNodes }: CdiDevice) =>
      [...ownNodes, ...commonNodes].map(({ source }) => source);
    const before = this.#identities;
    const identities = new Map<string, string | undefined>();
    for (const path of new Set([...names.filter(isPath), ...devices.flatMap(sourcesOf)]))
      identities.set(path, await identify(path));
    this.#identities = identities;
    const usable = devices.filter((one) => sourcesOf(one).every((path) => identities.get(path)));
    this.cdi = new Map(usable.map((device) => [device.name, device]));

    const isPresent = (name: string) => {
      if (!isPath(name))
        return this.cdi.has(name) || usable.some((one) => isOfKind(one.name, name));
      const identity = identities.get(name);
      // A device that was replaced between two scans is missing for one, so that its tasks start again with the new one.
      return identity !== undefined && identity === (before.get(name) ?? identity);
    };
    const units = groupUnits(devices)
      .filter(([first = '']) => this.cdi.has(first) && names.some((kind) => isOfKind(first, kind)))
      .map((unit) => unit.slice(0, UNIT_NAMES_MAX))
      .slice(0, NAMED_DEVICES_MAX);
    const present = names.filter(isPresent);
    const missing = names.filter((name) => !present.includes(name));
    this.#announce(names.length === 0 ? undefined : { present, missing, units });
  }

  #announce(value: NodeDevices | undefined): void {
    if (isDeepStrictEqual(value, this.value)) return;
    const { log, onChange } = this.#options;
    for (const device of value?.present ?? [])
      if (!this.value?.present.includes(device)) log.info({ device }, 'device found');
    for (const device of value?.missing ?? [])
      if (this.value?.present.includes(device)) log.warn({ device }, 'device lost');
    this.value = value;
    onChange();
  }

  async #readCdiFiles(): Promise<Map<string, CdiFile>> {
    const files = new Map<string, CdiFile>();
    for (const folder of this.#options.cdiFolders) {
      const names = (await readdir(folder).catch(() => [])).filter((name) =>
        /\.(json|ya?ml)$/i.test(name),
      );
      for (const path of names
        .sort()
        .slice(0, CDI_FILES_MAX)
        .map((name) => join(folder, name))) {
        const stats = await stat(path).catch(() => undefined);
        if (!stats?.isFile()) continue;
        const stamp = `${stats.ino} ${stats.size} ${stats.ctimeMs}`;
        const known = this.#files.get(path);
        const content =
          known?.stamp === stamp ? known.content : await readCdiFile(path, stats.size);
        files.set(path, { stamp, content });
      }
    }
    return files;
  }
}

/** Returns a text that changes when another device takes the path; `undefined` if there is none. */
async function identify(path: string): Promise<string | undefined> {
  const stats = await stat(path).catch(() => undefined);
  if (stats?.isCharacterDevice() || stats?.isBlockDevice()) {
    const isTerminal = stats.isCharacterDevice() && ((stats.rdev >> 8) & 0xfff) === PTS_MAJOR;
    return `${isTerminal ? TERMINAL : 'device'} ${stats.ino} ${stats.rdev}`;
  }
  // A folder such as /dev/dri or /dev/bus/usb stands for the devices in it.
  if (!stats?.isDirectory()) return undefined;
  return (await readdir(path).catch(() => [])).length > 0 ? 'folder' : undefined;
}

async function readCdiFile(path: string, sizeBytes: number): Promise<CdiFile['content']> {
  // Engines skip other names, and would not find a device that they must apply.
  if (!/\.(json|yaml)$/.test(path)) return 'its name must end in .json or .yaml, in lower case';
  if (sizeBytes > CDI_FILE_BYTES_MAX) return `it has more than ${CDI_FILE_BYTES_MAX} bytes`;
  try {
    const decoded = decodeText(await readFile(path));
    if ('error' in decoded) return `it is ${decoded.error}`;
    // Few agents need the parser of YAML. It is a CommonJS package, so in the bundle it has only a default export.
    const parse: (text: string) => unknown = path.endsWith('.json')
      ? JSON.parse
      : (await import('yaml')).default.parse;
    return readCdiDevices(parse(decoded.text));
  } catch (error) {
    return errorMessage(error).split(/:?\n/, 1).join('');
  }
}
