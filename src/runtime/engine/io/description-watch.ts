/**
 * Notices when an engine's plugins or labels may have changed, without polling the engine.
 *
 * - Docker emits events when a managed plugin is enabled or disabled, and when it reloads its labels.
 * - Anything may have changed in a restart, so each new connection counts.
 * - A legacy plugin only leaves a socket or a file in a known directory. Docker ignores it until a request names it, or
 *   lists all volumes. So a change in those directories is followed by such a listing.
 */
import { readdirSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { attempt } from '../../../base/attempt.ts';
import { coalesce } from '../../../base/io/coalesce.ts';
import { addHousekeeping } from '../../../base/io/housekeeping.ts';
import { type EngineClient, WORK_MS_MAX } from './engine-client.ts';
import { type EngineEvent, EngineEvents } from './engine-events.ts';

const LEGACY_DIRECTORIES = [
  '/run/docker/plugins',
  '/etc/docker/plugins',
  '/usr/lib/docker/plugins',
];
/** A managed plugin has its socket in a directory that is named after its id. */
const MANAGED_ID = /^[0-9a-f]{64}$/;
const SCAN_INTERVAL_MS = 10_000;

const FILTERS = {
  type: ['plugin', 'daemon', 'volume'],
  event: ['enable', 'disable', 'remove', 'reload', 'create'],
};

export class DescriptionWatch {
  readonly #client: EngineClient;
  readonly #onChange: () => void;
  readonly #events: EngineEvents;
  readonly #stopScans: () => void;
  /** The legacy plugins' files when the engine last loaded them. */
  #loaded = '';
  #isConnected = false;

  constructor(client: EngineClient, onChange: () => void, scanIntervalMs = SCAN_INTERVAL_MS) {
    this.#client = client;
    this.#onChange = onChange;
    // After a failure `#loaded` is unchanged, so the next scan tries again.
    const scan = coalesce(
      () => this.#loadLegacyPlugins(),
      () => {},
    );
    this.#events = new EngineEvents(client, {
      onConnected: () => {
        this.#isConnected = true;
        this.#loaded = '';
        onChange();
        void scan();
      },
      onEvent: (event) => {
        if (!isLocalVolume(event)) onChange();
      },
      onLost: () => {
        this.#isConnected = false;
      },
    });
    this.#events.start(FILTERS);
    this.#stopScans = addHousekeeping(() => void scan(), scanIntervalMs);
  }

  close(): void {
    this.#isConnected = false;
    this.#events.close();
    this.#stopScans();
  }

  async #loadLegacyPlugins(): Promise<void> {
    if (!this.#isConnected || (await this.#client.isPodman())) return;
    // An engine with a /run of its own, as in a lab, has its plugins beside its socket.
    const beside = join(dirname(this.#client.socketPath()), 'docker/plugins');
    const files = [...new Set([beside, ...LEGACY_DIRECTORIES])].flatMap(listPluginFiles).join();
    if (files === this.#loaded) return;
    // The engine waits for each plugin that does not respond.
    await this.#client.act({ path: '/volumes', msMax: WORK_MS_MAX });
    this.#loaded = files;
    this.#onChange();
  }
}

/** The first volume of any other driver may have loaded a legacy plugin. */
const isLocalVolume = ({ attributes }: EngineEvent): boolean => attributes['driver'] === 'local';

/** Includes each entry's modification time, which changes when a plugin recreates its socket. */
function listPluginFiles(directory: string): string[] {
  return (attempt(() => readdirSync(directory)) ?? [])
    .filter((name) => !MANAGED_ID.test(name))
    .map((name) => join(directory, name))
    .map((path) => `${path}@${attempt(() => statSync(path).mtimeMs)}`);
}
