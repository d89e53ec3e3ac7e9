import { AgentError } from '../../base/error.js';

// Has the messages about stored state that a node cannot use. docs/operate.md has the procedures.

/** Files without which the store can still be read. */
const REPLACEABLE_FILES = ['identity.json', 'member.json'];
const DAMAGE_CODES = [
  'FILE_DAMAGED',
  'RAFT_STORAGE_CORRUPT',
  'RAFT_STORAGE_KEY',
  'RAFT_SNAPSHOT_MISSING',
  'CONTROL_STORE_CORRUPT',
];

/** @returns Cause and remedies, or `undefined` if the error is not about a damaged file. */
export function describeDamage(error: unknown, isManager: boolean): string | undefined {
  if (!(error instanceof AgentError) || !DAMAGE_CODES.includes(error.code)) return undefined;
  // Raft's errors end with a general remedy.
  const [cause = ''] = error.message.split('; ');
  const rejoin = `run 'docker swarm leave${isManager ? ' --force' : ''}' and join again`;
  if (!isManager) return `${cause}: restore it from a backup and restart the agent, or ${rejoin}`;
  const alone = REPLACEABLE_FILES.some((name) => cause.includes(name))
    ? "'docker swarm init --force-new-cluster'"
    : "'shoal snapshot restore', or restore the data folder from a backup and restart the agent";
  return `${cause}: if the swarm has other managers, ${rejoin}; otherwise run ${alone}`;
}

export function describeUnusedStore(dataDir: string): string {
  return `${dataDir} holds a manager's state, although the node is in no swarm: 'docker swarm init --force-new-cluster' continues that swarm; a plain init or join moves the state aside`;
}

export function describeSetAside(folder: string): string {
  return `the state of a former swarm was moved to ${folder}: it contains keys and secrets, so delete it when it is no longer needed`;
}
