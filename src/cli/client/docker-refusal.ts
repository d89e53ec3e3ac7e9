import { type FieldsOf, readSentence } from '../../base/sentence.ts';

/**
 * The errors of Docker's API have no codes. Its words are the protocol, so the agent answers with them, as Docker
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
