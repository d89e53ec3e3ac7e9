/**
 * Decides what clients without a login learn from errors and messages. Those quote commands, paths and variables in
 * more ways than could be removed, so none of their text is passed on: a known phrase only selects one of the sentences
 * here.
 */
import type { Cell } from './page.js';

/** The sentence to show, then the lower-case phrases that select it. Without phrases, the sentence selects itself. */
type Cause = readonly [shown: string, ...phrases: string[]];

/** Stands for a value that a user has given. */
export const HIDDEN_VALUE: Cell = { text: "shown by 'shoal ui'", tone: 'muted' };
const UNKNOWN = "the reason is shown by 'shoal ui'";

/** Texts without variable parts, which are shown as they are. */
const FIXED: ReadonlySet<string> = new Set([
  ...['', 'accepted', 'preparing', 'prepared', 'starting', 'started', 'finished', 'shutdown'],
  'pending task scheduling',
  'scheduler assigned task to node',
  'scheduler confirmed task can run on preassigned node',
  'waiting for addresses',
  ...['update in progress', 'update completed', 'rollback completed'],
  'manually requested rollback',
]);

/** Patterns of the scheduler's reasons, each of which is followed by a number of nodes. */
const OBSTACLES = [
  'insufficient resources',
  'no host task support',
  'no container engine',
  'missing plugin',
  'scheduling constraints not satisfied',
  'unsupported platform',
  'host-mode port already in use',
  'more than \\d{1,6} published ports',
  'limit of \\d{1,6} tasks reached',
];
const OBSTACLE = new RegExp(
  `^(?:(?:${OBSTACLES.join('|')}) on \\d{1,6} nodes?|\\d{1,6} nodes? not available for new tasks|max replicas per node limit exceed)$`,
);

/** The first match applies, so specific causes precede general ones. */
const CAUSES: readonly Cause[] = [
  ['unhealthy container'],
  ['out of memory'],
  ['the task supervisor was killed'],
  ['the command was not found', 'executable file not found'],
  ['no command specified'],
  ['the working directory is missing or invalid', 'working directory', 'chdir to cwd'],
  ['the user or group does not exist', 'unable to find user', 'unable to find group'],
  ['the source of a bind mount does not exist', 'bind source path does not exist'],
  ['a template cannot be expanded', 'expanding ', 'failed to expand'],
  ['the command is missing or not executable', 'exec: "'],
  ['waits for a secret or config from a manager', 'waiting for secret', 'waiting for config'],
  ['the node has no container engine', 'needs a container engine'],
  ['the container engine is too old for an option', 'upgrade the engine'],
  ['the registry refused access to the image', 'pull access denied', 'unauthorized'],
  ['the image was not found', 'no such image', 'manifest unknown', 'manifest for'],
  ['the image cannot be pulled', 'pull', 'registry', '/v2/', 'resolve reference'],
  ['the container engine is not available', 'container engine'],
  ['its node is down: this is the last known state', "is down: this is the task's"],
  ['its node has not accepted the task', 'has not accepted the task'],
  ['its node has been deleted', 'node that has been deleted'],
  ['assigned node no longer meets constraints'],
  ['a network has no free address', 'address is left on network'],
  ['its networks were not attached in time', 'networks not attached'],
  ['the port is in use on this node', 'is in use on this node', 'port is already allocated'],
  ['the port cannot be opened', 'cannot be opened'],
  ['update paused after a task failed', 'update paused'],
  ['update rolled back after a task failed', 'update rolled back'],
  ['rollback paused after a task failed', 'rollback paused'],
  ['the previous spec cannot be used any more', 'the spec before cannot be used'],
  ['a mount or volume cannot be set up', 'mount', 'volume', 'tmpfs', 'cannot be set up'],
  ['a log option is invalid', 'log driver', 'max-size', 'max-file'],
  ['a sysctl is invalid', 'sysctl', '/proc/sys/'],
  ['a ulimit is invalid', 'ulimit'],
  ['a capability is invalid', 'capability'],
  ['the stop signal is invalid', 'invalid signal'],
  ['a host name or DNS setting is invalid', 'invalid hostname', 'invalid hosts', 'invalid dns'],
  ['no space left on device'],
  ['permission denied'],
  ['no such file or directory'],
  ['an option is not supported on the node', 'not support'],
];

/** Why a node is not active in its swarm. */
const NODE_CAUSES: readonly Cause[] = [
  ['a stored file is damaged', 'damaged'],
  ['the node was removed from its swarm', 'removed'],
  ['a certificate has expired', 'expired'],
  ['the disk is full', 'no space left', 'enospc'],
  ['a port is in use', 'is in use'],
];

function causeIn(text: string, causes: readonly Cause[]): string | undefined {
  const lower = text.toLowerCase();
  return causes.find(([shown, ...phrases]) =>
    (phrases.length > 0 ? phrases : [shown]).some((phrase) => lower.includes(phrase)),
  )?.[0];
}

/** The public form of an error or message of a task, an update or a port. */
export function publicReason(text: string): string {
  // The task of a global service has only the obstacle of its own node.
  if (FIXED.has(text) || OBSTACLE.test(text)) return text;
  if (text.startsWith('no suitable node')) {
    const obstacles = text.slice('no suitable node ('.length, -1).split('; ');
    const known = obstacles.filter((obstacle) => OBSTACLE.test(obstacle)).join('; ');
    return known === '' ? 'no suitable node' : `no suitable node (${known})`;
  }
  const [exit] = /^task: non-zero exit \(-?\d{1,3}\)/.exec(text) ?? [];
  if (exit === text) return exit;
  const cause = causeIn(text, CAUSES) ?? UNKNOWN;
  return exit === undefined ? cause : `${exit}: ${cause}`;
}

/** The public form of the error of a node. */
export function publicNodeError(text: string): string {
  if (text === '') return '';
  const cause = causeIn(text, NODE_CAUSES) ?? 'the node is not active in its swarm';
  return `${cause}: 'shoal status' has the details`;
}
