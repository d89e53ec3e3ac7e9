import { statSync } from 'node:fs';
import { attempt } from '../../base/attempt.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import { SOCKET_DEFAULT } from './address.ts';
import { LEAVE_LAB, readLabShell } from './lab-shell.ts';

/** What this host knows about its own agent, which the configuration file or the systemd service describes. */
export interface HostAgent {
  readonly socket: string;
  /** Absent if no agent has locked the data folder, or if this user may not read it. */
  readonly pid: number | undefined;
  readonly isService: boolean;
}

let findHostAgent: (() => Promise<HostAgent>) | undefined;

/** Lets the advice name the agent of this host. Only the agent's code knows its files, so the composition root passes this in. */
export function setHostAgentFinder(find: () => Promise<HostAgent>): void {
  findHostAgent = find;
}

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

const ELSEWHERE =
  "set up or remember a swarm with 'shoal node add USER@HOST', or name a node with SHOAL_HOST=ssh://USER@HOST";
const RESTARTING = 'it may be restarting, so try again in a few seconds';
const FROZEN_IN_LAB =
  "if this persists, the agent is stopped or overloaded, so restart it with 'shoal lab kill NODE' and 'shoal lab start NODE'";
const REQUEST_REMEDIES: Readonly<Record<string, string>> = {
  ETIMEDOUT:
    "if this persists, the agent is stopped or overloaded, so check it with 'systemctl status shoal', and restart it",
  ECONNRESET: RESTARTING,
  EPIPE: RESTARTING,
};

/** Says why a request to the agent got no answer, and what to do about it. */
export async function adviseOnUnreachable(
  socket: string,
  error: NodeJS.ErrnoException,
  findAgent = findHostAgent,
  remedies = LOCAL,
): Promise<{ text: string; remedy: string }> {
  const isLab = socket === readLabShell(process.env)?.socket;
  if (error.code === 'EACCES')
    return { text: `permission denied for ${socket}`, remedy: howToGetAccess(socket, remedies) };
  if (error.code !== 'ENOENT' && error.code !== 'ECONNREFUSED') {
    const text = `request to the agent on ${socket} failed: ${error.message}`;
    if (isLab && error.code === 'ETIMEDOUT') return { text, remedy: FROZEN_IN_LAB };
    return { text, remedy: REQUEST_REMEDIES[error.code ?? ''] ?? '' };
  }
  const text = `no agent ${error.code === 'ENOENT' ? 'socket at' : 'listens on'} ${socket}`;
  if (isLab)
    return {
      text,
      remedy: `this shell is connected to a lab node that is down, so run 'shoal lab up', choose another node with 'shoal lab env NODE', or disconnect with ${LEAVE_LAB}`,
    };
  // The search loads koffi's binary, which a client on musl lacks.
  const agent = process.platform === 'linux' && (await findAgent?.().catch(() => undefined));
  if (!agent) return { text, remedy: ELSEWHERE };
  const { pid, socket: own, isService } = agent;
  const give = remedies.socket;
  if (pid === undefined) {
    const start =
      isService && own === socket ? "see 'systemctl status shoal'," : "start 'shoal agent'";
    const mayBeLaptop = !isService && socket === SOCKET_DEFAULT && remedies === LOCAL;
    return { text, remedy: mayBeLaptop ? `${ELSEWHERE}, or ${start}` : `${start} or give ${give}` };
  }
  return own === socket
    ? {
        text: `the agent (pid ${pid}) is starting or stopping`,
        remedy: 'try again in a few seconds',
      }
    : { text, remedy: `this host's agent listens on ${own}, so give that as ${give}` };
}

export async function explainUnreachable(...request: Parameters<typeof adviseOnUnreachable>) {
  const { text, remedy } = await adviseOnUnreachable(...request);
  return remedy === '' ? text : `${text}: ${remedy}`;
}

function howToGetAccess(socket: string, { sudo }: Remedies): string {
  // If the socket's folder is closed too, its group would not help.
  const gid = attempt(() => statSync(socket).gid);
  if (!gid) return `run as root, for example with ${sudo}`;
  const groups = readOrEmpty('/etc/group')
    .split('\n')
    .map((line) => line.split(':'));
  const [group = gid] = groups.find((fields) => fields[2] === String(gid)) ?? [];
  return `use ${sudo}, or join the group ${group} and log in again`;
}
