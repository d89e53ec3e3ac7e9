import { existsSync, readFileSync, statSync } from 'node:fs';

/** What this host knows about its own agent, which the configuration file or the systemd service describes. */
export interface HostAgent {
  readonly socket: string;
  /** Absent if no agent has locked the data folder, or if this user may not read it. */
  readonly pid: number | undefined;
  readonly isService: boolean;
}

const UNIT_FOLDERS = ['/etc/systemd/system', '/lib/systemd/system', '/usr/lib/systemd/system'];

/** These words say how a user names another socket, and how one becomes root. */
interface Remedies {
  readonly socket: string;
  readonly sudo: string;
}

const LOCAL: Remedies = { socket: '--socket', sudo: 'sudo' };
/** The client's own `--socket` and sudo would act on the client's machine. */
export const OVER_SSH: Remedies = {
  socket: 'the path in ssh://HOST/PATH',
  sudo: 'a login whose sudo needs neither a password nor a terminal',
};

/** Says why a request to the agent got no answer, and what to do about it. */
export async function explainUnreachable(
  socket: string,
  error: NodeJS.ErrnoException,
  findAgent: () => Promise<HostAgent> = findHostAgent,
  remedies = LOCAL,
): Promise<string> {
  if (error.code === 'EACCES')
    return `permission denied for ${socket}: ${howToGetAccess(socket, remedies)}`;
  const failed = `request to the agent on ${socket} failed: ${error.message}`;
  if (error.code === 'ETIMEDOUT')
    return `${failed}: if that repeats, the agent is stopped or overloaded, so look at it with 'systemctl status shoal', and restart it`;
  if (error.code !== 'ENOENT' && error.code !== 'ECONNREFUSED') {
    const isCut = error.code === 'ECONNRESET' || error.code === 'EPIPE';
    const remedy = isCut ? ': it may be restarting, so try again in a few seconds' : '';
    return `${failed}${remedy}`;
  }
  const cause = `no agent ${error.code === 'ENOENT' ? 'socket at' : 'listens on'} ${socket}`;
  if (process.platform !== 'linux') return `${cause}: name a node with SHOAL_HOST=ssh://USER@HOST`;
  const agent = await findAgent();
  if (agent.pid !== undefined)
    return agent.socket === socket
      ? `the agent (pid ${agent.pid}) is starting or stopping: try again in a few seconds`
      : `${cause}: this host's agent listens on ${agent.socket}, so give that as ${remedies.socket}`;
  return agent.isService && agent.socket === socket
    ? `${cause}: see 'systemctl status shoal', or give ${remedies.socket}`
    : `${cause}: start 'shoal agent' or give ${remedies.socket}`;
}

async function findHostAgent(): Promise<HostAgent> {
  const { locateAgent } = await import('../../agent/host/locations.js');
  const { lockHolder } = await import('../../agent/host/data-dir.js');
  const { socket, dataDir } = locateAgent({});
  const isService = UNIT_FOLDERS.some((folder) => existsSync(`${folder}/shoal.service`));
  return { socket, pid: lockHolder(dataDir), isService };
}

function howToGetAccess(socket: string, { sudo }: Remedies): string {
  try {
    const { gid } = statSync(socket);
    const group = readFileSync('/etc/group', 'utf8')
      .split('\n')
      .map((line) => line.split(':'))
      .find((fields) => fields[2] === String(gid))?.[0];
    if (gid !== 0) return `use ${sudo}, or join the group ${group ?? gid} and log in again`;
  } catch {
    // The socket's folder is closed too, so its group would not help.
  }
  return `run as root, for example with ${sudo}`;
}
