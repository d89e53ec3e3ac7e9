import { existsSync } from 'node:fs';
import { lockHolder } from '../agent/host/data-dir.ts';
import { locateAgent } from '../agent/host/locations.ts';
import type { HostAgent } from '../cli/client/unreachable.ts';

const UNIT_FOLDERS = ['/etc/systemd/system', '/lib/systemd/system', '/usr/lib/systemd/system'];

/** Finds this host's agent, for the advice of a command that cannot reach one. */
export function findHostAgent(): HostAgent {
  const { socket, dataDir } = locateAgent({});
  const isService = UNIT_FOLDERS.some((folder) => existsSync(`${folder}/shoal.service`));
  return { socket, pid: lockHolder(dataDir), isService };
}
