import { mkdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { attempt } from '../../base/attempt.js';
import { type AgentConfig, CONFIG_FILE_DEFAULT } from '../host/config.js';
import { SERVICE_FOLDER } from '../host/locations.js';

/**
 * The paths that hold keys or give control of this node. Tasks of the image `host` see them only through a mount.
 *
 * The engine's socket is not among them: hiding it would give each task its own copy of `/run`, where tasks and the
 * host's daemons meet.
 */
export function privatePaths(config: AgentConfig) {
  // Only a folder that exists can be hidden, and the agent may fill this one later: with the proxies' sockets
  // and the secrets of containers, wherever its own socket is. If it cannot be made, it cannot be filled either.
  attempt(() => mkdirSync(SERVICE_FOLDER, { recursive: true, mode: 0o755 }));
  const files = [config.socket, config.configFile, config.keys['tls-key']];
  return {
    folders: [config.dataDir, SERVICE_FOLDER, dirname(CONFIG_FILE_DEFAULT)],
    files: files.filter((path) => path !== undefined),
  };
}
