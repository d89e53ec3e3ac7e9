import { mkdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { type AgentConfig, CONFIG_FILE_DEFAULT } from '../host/config.js';
import { SERVICE_FOLDER } from '../host/locations.js';

/**
 * The paths that hold keys or give control of this node. Tasks of the image `host` see them only through a mount.
 *
 * The engine's socket is not among them: hiding it would give each task its own copy of `/run`, where tasks and the
 * host's daemons meet.
 */
export function privatePaths(config: AgentConfig) {
  try {
    // Only a folder that exists can be hidden, and the agent may fill this one later: with the proxies' sockets
    // and the secrets of containers, wherever its own socket is.
    mkdirSync(SERVICE_FOLDER, { recursive: true, mode: 0o755 });
  } catch {
    // If the folder cannot be made, the agent cannot put anything there either.
  }
  const files = [config.socket, config.configFile, config.keys['tls-key']];
  return {
    folders: [config.dataDir, SERVICE_FOLDER, dirname(CONFIG_FILE_DEFAULT)],
    files: files.filter((path) => path !== undefined),
  };
}
