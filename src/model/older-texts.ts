/**
 * Older releases send only a sentence where this one sends a code or a field. These functions recover the facts. The
 * phrases are those of the released programs, so they stay as they are when this release changes its wording.
 */
import { type FieldsOf, readSentence } from '../base/sentence.ts';

/** A service's problem in the status of an agent without an overview, such as `a task is starting`, may pass by itself. */
export const isOlderPassingProblem = (problem: string): boolean => problem.startsWith('a task ');

/** A node's report names the nodes of a fault only in its text. Returns a test for a host name. */
export function readFaultNodes(text: string): (name: string) => boolean {
  const named = new Set(text.split(/[ ,]+/));
  // A fault between services names no node, however long its text is.
  const isTruncated =
    text.endsWith('…') && !/ (service|stack|attachment|task|address|port):/.test(text);
  return (name) => isTruncated || named.has(name);
}

/** An overview has only the summary of a problem. Returns its rest if it begins with `NAME: `. */
export const withoutNodeName = (summary: string, name: string): string | undefined =>
  summary.startsWith(`${name}: `) ? summary.slice(name.length + 2) : undefined;

/** An agent of release 0.2 gives a warning without a code in its status, and with one to `shoal doctor`. */
export const quotesOlderWarning = (summary: string, warning: string): boolean =>
  summary.includes(warning);

/** An agent of release 0.5 repeats its notices to `shoal doctor`, with newer numbers, and does not mark them. */
export function repeatsOlderNotice(listed: string, repeated: string): boolean {
  const words = (text: string) => text.replace(/\d+/g, '');
  return words(listed).includes(words(repeated));
}

/**
 * The errors of Docker's API have no codes. Its words are the protocol, so every release answers with them, as Docker
 * does. The first template that fits applies.
 */
const DOCKER_REFUSALS = [
  // Docker gives a worker the advice for a node without a swarm when it creates a network.
  ['SWARM_NOT_MANAGER', 'This node is not a swarm manager. Use{}'],
  ['SWARM_NOT_MANAGER', 'This node is not a swarm manager. Worker{}'],
  ['SWARM_INACTIVE', 'This node is not a swarm manager. {reason}'],
  ['SWARM_NOT_PART', 'This node is not part of a swarm{}'],
  ['SWARM_ALREADY_ACTIVE', 'This node is already part of a swarm{}'],
  ['SWARM_LOCKED', 'Swarm is encrypted and needs{}'],
  ['SWARM_NO_QUORUM', 'The swarm does not have a leader{}'],
  ['SWARM_JOIN_TIMEOUT', 'Timeout was reached before node joined.{} Reason: {reason}'],
  ['SWARM_JOIN_TIMEOUT', 'Timeout was reached before node joined.{}'],
  ['SWARM_TOKEN_MALFORMED', 'invalid join token{}'],
  ['SWARM_TOKEN_REFUSED', 'A valid join token is necessary{}'],
  ['SWARM_AMBIGUOUS_ADDRESS', 'could not choose an IP address{}'],
  ['SWARM_AMBIGUOUS_ADDRESS', "could not find the system's IP{}"],
  ['SWARM_OUT_OF_SEQUENCE', 'update out of sequence{}'],
  ['SWARM_NAME_TAKEN', 'name conflicts with an existing object: {kind} {ref} already exists'],
  ['SWARM_NAME_TAKEN', '{kind} with name {ref} already exists'],
  ['SWARM_NAME_TAKEN', '{kind} {ref} already exists'],
  ['SWARM_NODE_NOT_DOWN', "node {ref} is not down and can't be removed"],
  ['SWARM_IN_USE', 'network {ref} is in use by {kind} {user}'],
  ['SWARM_IN_USE', "{kind} '{ref}' is in use by the following {}"],
  ['SWARM_NOT_ATTACHABLE', 'network {ref} not manually attachable'],
  ['API_NO_ROUTE', 'page not found'],
  ['SWARM_NOT_FOUND', '{kind} {ref} not found'],
  // Release 0.5 added a remedy in `trace` and `capture`.
  ['SWARM_NOT_FOUND', '{kind} {ref} not found: see {}'],
] as const;

type RefusalField = Exclude<FieldsOf<(typeof DOCKER_REFUSALS)[number][1]>, ''>;

export interface DockerRefusal extends Partial<Record<RefusalField, string>> {
  readonly code: (typeof DOCKER_REFUSALS)[number][0] | undefined;
  /** The message without the status of gRPC, which Docker's control plane puts in front. */
  readonly text: string;
}

export function readDockerRefusal(message: string): DockerRefusal {
  const text = message.replaceAll(/rpc error: code = \w+ desc = /g, '');
  for (const [code, template] of DOCKER_REFUSALS) {
    const fields: Partial<DockerRefusal> | undefined = readSentence(template, text);
    if (fields === undefined) continue;
    const { kind = 'node', ref = '', user = '' } = fields;
    const isKind = /^(?:node|network|service|task|secret|config)$/.test(kind);
    if (isKind && !/\s/.test(ref + user)) return { ...fields, code, text };
  }
  return { code: undefined, text };
}

/** Release 0.5 names the program that has a published port only in the message. Returns `''` if it was not found. */
export function readOlderPortHolder(message: string): string | undefined {
  if (message.includes('by another program')) return '';
  return /by process \d+ \(([^()]*)\)/.exec(message)?.[1];
}

/** `shoal install` of any release puts this comment in the files that it may replace. Returns its offset, or -1. */
export const findInstallMark = (file: string): number =>
  file.indexOf("# Written by 'shoal install'");

/** Logs and `warnings` are plain text. Returns the offset at which a warning begins to quote the value of a label. */
export function findQuotedLabelValue(text: string): number | undefined {
  const label = /\blabel shoal\.[\w.-]{1,64}(?:=| names )/.exec(text);
  return label === null ? undefined : label.index + label[0].length;
}

/** Returns `task NAME` if one of a status's `warnings` is about a task. */
export const readWarnedTask = (warning: string): string | undefined =>
  /^task \S+/.exec(warning)?.[0];

/** A release before 0.5 says so on stderr when ssh runs `shoal dial-stdio`. */
export const lacksDialStdio = (stderr: string): boolean =>
  stderr.includes("unknown command 'dial-stdio'");

/** The error of a readiness timeout as release 0.8 wrote it. Its logs replay with these words, so they must not change. */
const OLDER_TIMEOUT_TEXT = 'not ready after {seconds} s: {lack}; it listens on {ports}: {remedy}';

export const isOlderTimeoutText = (text: string): boolean =>
  readSentence(OLDER_TIMEOUT_TEXT, text) !== undefined;
