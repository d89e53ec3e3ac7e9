import { unreachable } from '../../base/assert.ts';
import { AgentError, errorMessage } from '../../base/error.ts';
import type { Rights } from '../../model/access.ts';
import { type ObjectKind, SwarmError, type SwarmErrorDetail } from '../../model/swarm-error.ts';

const API_STATUS = {
  API_BAD_REQUEST: 400,
  API_FORBIDDEN: 403,
  API_NOT_FOUND: 404,
  API_CONFLICT: 409,
  API_BODY_TOO_LARGE: 413,
  /** Refused by the classic Swarm API, with its message. */
  API_REFUSED: 500,
  /** A container could not be attached to a network of the swarm. */
  API_NOT_ATTACHED: 500,
  /** Another process listens on the socket. */
  API_SOCKET_TAKEN: 500,
  API_SOCKET_REFUSED: 500,
  API_UNSUPPORTED: 501,
  /** An engine or node cannot be reached, or too many streams are open. */
  API_UNAVAILABLE: 503,
};

export type ApiErrorDetail =
  | { readonly code: keyof typeof API_STATUS }
  /** An error of Docker's control plane. */
  | { readonly code: 'API_CONTROL_REFUSED'; readonly status: ControlStatus };

/** gRPC status names, which appear in the error messages of Docker's control plane. */
const CONTROL_STATUS = {
  InvalidArgument: 400,
  FailedPrecondition: 400,
  PermissionDenied: 403,
  AlreadyExists: 409,
  Unimplemented: 501,
  Unknown: 500,
};
export type ControlStatus = keyof typeof CONTROL_STATUS;

/** A request that the API layer rejects. Its detail determines the HTTP status. */
export class ApiError extends AgentError<ApiErrorDetail> {}

export const badRequest = (message: string) => new ApiError({ code: 'API_BAD_REQUEST' }, message);

export const apiNotFound = (message: string) => new ApiError({ code: 'API_NOT_FOUND' }, message);

export const conflict = (message: string) => new ApiError({ code: 'API_CONFLICT' }, message);
export const forbidden = (message: string) => new ApiError({ code: 'API_FORBIDDEN' }, message);
export const unavailable = (message: string) => new ApiError({ code: 'API_UNAVAILABLE' }, message);
export const notSupported = (message: string) => new ApiError({ code: 'API_UNSUPPORTED' }, message);

/** @param needed What the caller lacks, such as `the role admin`. */
export function roleRefusal({ role, stacks }: Rights, action: string, needed: string): ApiError {
  const held = role === 'deployer' ? `deployer of ${stacks.join(', ')}` : role;
  return forbidden(`the role ${held} may not ${action}: this needs ${needed}`);
}

export const controlRefusal = (status: ControlStatus, message: string) =>
  new ApiError({ code: 'API_CONTROL_REFUSED', status }, message);

export interface ApiRefusal {
  readonly status: number;
  readonly message: string;
  readonly retryAfterSeconds?: number;
}

/** Facts about the request that affect status or message. */
export interface RefusalContext {
  /** This manager is locked, so it does not know the others. */
  readonly isLocked?: boolean;
  /** Docker returns 403 on network creation where other requests return 503. */
  readonly creatingNetwork?: boolean;
  readonly managers?: { readonly reachable: number; readonly total: number };
  /** Docker's control plane validates this request, so errors have its format. */
  readonly byControlPlane?: boolean;
  /** For a service's spec, errors about unsupported options have that format too. */
  readonly isServiceSpec?: boolean;
}

/** An error in the form of Docker's control plane. */
const rpcRefusal = (status: ControlStatus, message: string): ApiRefusal => ({
  status: CONTROL_STATUS[status],
  message: `rpc error: code = ${status} desc = ${message}`,
});

export const INACTIVE_TEXT =
  'This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.';
const WORKER_TEXT =
  "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.";
const ALREADY_TEXT =
  'This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.';
const TIMEOUT_TEXT =
  'Timeout was reached before node joined. The attempt to join the swarm will continue in the background. Use the "docker info" command to see the current swarm status of your node.';
const NO_LEADER_TEXT =
  "rpc error: code = Unknown desc = The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.";
const LOCKED_TEXT =
  'Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to unlock it.';
const LEAVING_TEXT =
  'You are attempting to leave the swarm on a node that is participating as a manager. ';

const ADDRESS_TEXT = {
  advertise:
    'advertise address must be a non-zero IP address or network interface (with optional port number)',
  listen: 'listen address must be an IP address or network interface (with optional port number)',
  dataPath:
    'data path address must be a non-zero IP address or network interface (without a port number)',
  remote: 'remote address must be a host name or an IP address (with optional port number)',
} as const;

function leaveText(last: boolean, { managers, isLocked }: RefusalContext): string {
  if (isLocked === true)
    return 'Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message.';
  // Docker's message ends with a space.
  if (last) {
    return `${LEAVING_TEXT}Removing the last manager erases all current state of the swarm. Use \`--force\` to ignore this message. `;
  }
  const loss =
    managers !== undefined && managers.reachable - 1 <= Math.floor(managers.total / 2)
      ? `Removing this node leaves ${managers.reachable - 1} managers out of ${managers.total}. Without a Raft quorum your swarm will be inaccessible. `
      : '';
  return `${LEAVING_TEXT}${loss}The only way to restore a swarm that has lost consensus is to reinitialize it with \`--force-new-cluster\`. Use \`--force\` to suppress this message.`;
}

function nameRefusal(kind: ObjectKind, name: string): ApiRefusal {
  if (kind === 'network')
    return { status: 409, message: `network with name ${name} already exists` };
  const conflict = kind === 'service' ? 'name conflicts with an existing object: ' : '';
  return rpcRefusal('AlreadyExists', `${conflict}${kind} ${name} already exists`);
}

/**
 * Maps an error of the swarm to Docker's status and exact message, which clients match. Source: recorded
 * responses of Docker with API 1.45.
 */
export function swarmRefusal(
  detail: SwarmErrorDetail,
  message: string,
  context: RefusalContext = {},
): ApiRefusal {
  switch (detail.code) {
    case 'SWARM_INACTIVE':
      return {
        status: context.creatingNetwork ? 403 : 503,
        // Docker's advice to create a swarm would be harmful for a node with damaged state.
        message: detail.reason
          ? `This node is not a swarm manager. ${detail.reason}`
          : INACTIVE_TEXT,
      };
    case 'SWARM_NOT_MANAGER':
      return context.creatingNetwork
        ? { status: 403, message: INACTIVE_TEXT }
        : { status: 503, message: WORKER_TEXT };
    case 'SWARM_STARTING':
      return { status: 503, message, retryAfterSeconds: 1 };
    case 'SWARM_ALREADY_ACTIVE':
      return { status: 503, message: ALREADY_TEXT };
    case 'SWARM_NOT_PART':
      return { status: 503, message: 'This node is not part of a swarm' };
    case 'SWARM_MANAGER_LEAVE':
      return { status: 503, message: leaveText(detail.last, context) };
    case 'SWARM_BAD_ADDRESS':
      return { status: 400, message: ADDRESS_TEXT[detail.kind] };
    case 'SWARM_AMBIGUOUS_ADDRESS':
      // The CLI itself adds that one can be specified with --advertise-addr.
      return {
        status: 400,
        message:
          detail.candidates.length === 0
            ? "could not find the system's IP address"
            : `could not choose an IP address to advertise since this system has multiple addresses (${detail.candidates.join(' and ')})`,
      };
    case 'SWARM_TOKEN_MALFORMED':
      return { status: 500, message: 'invalid join token' };
    case 'SWARM_TOKEN_REFUSED':
      return rpcRefusal('InvalidArgument', 'A valid join token is necessary to join this cluster');
    case 'SWARM_CA_MISMATCH':
      return {
        status: 500,
        message: `remote CA does not match fingerprint. Expected: ${detail.expected}`,
      };
    case 'SWARM_JOIN_TIMEOUT':
      return {
        status: 503,
        message: detail.reason ? `${TIMEOUT_TEXT} Reason: ${detail.reason}` : TIMEOUT_TEXT,
      };
    case 'SWARM_NO_MANAGER':
      return { status: 500, message: detail.isUnreachable ? message : NO_LEADER_TEXT };
    case 'SWARM_NO_QUORUM':
      return { status: 500, message: NO_LEADER_TEXT };
    case 'SWARM_LOCKED':
      return { status: 503, message: LOCKED_TEXT };
    case 'SWARM_NOT_LOCKED':
      return { status: 409, message: 'swarm is not locked' };
    case 'SWARM_UNLOCK_KEY_REFUSED':
      return { status: 401, message: 'swarm could not be unlocked: invalid key provided' };
    case 'SWARM_NOT_FOUND':
      return { status: 404, message: `${detail.kind} ${detail.ref} not found` };
    case 'SWARM_AMBIGUOUS':
      return {
        status: 400,
        message: `${detail.kind} ${detail.ref} is ambiguous (${detail.count} matches found)`,
      };
    case 'SWARM_NAME_TAKEN':
      return nameRefusal(detail.kind, detail.name);
    case 'SWARM_IN_USE':
      return detail.kind === 'secret' || detail.kind === 'config'
        ? rpcRefusal('InvalidArgument', `${detail.kind} '${detail.id}' is in use by ${detail.by}`)
        : rpcRefusal('FailedPrecondition', `${detail.kind} ${detail.id} is in use by ${detail.by}`);
    case 'SWARM_OUT_OF_SEQUENCE':
      return rpcRefusal('Unknown', 'update out of sequence');
    case 'SWARM_NODE_NOT_DOWN':
      return rpcRefusal(
        'FailedPrecondition',
        `node ${detail.nodeId} is not down and can't be removed`,
      );
    case 'SWARM_NOT_ATTACHABLE':
      return rpcRefusal('PermissionDenied', `network ${detail.network} not manually attachable`);
    case 'SWARM_INVALID':
      return context.byControlPlane
        ? rpcRefusal('InvalidArgument', message)
        : { status: 400, message };
    case 'SWARM_PRECONDITION':
      return rpcRefusal('FailedPrecondition', message);
    case 'SWARM_INTERNAL':
    case 'SWARM_EXHAUSTED':
    case 'SWARM_OUTCOME_UNKNOWN':
      return { status: 500, message };
    case 'SWARM_UNSUPPORTED':
      return context.isServiceSpec
        ? rpcRefusal('Unimplemented', message)
        : { status: 501, message };
    case 'SWARM_UNREACHABLE':
      return { status: 503, message };
    case 'SWARM_PORT_TAKEN':
      return { status: 409, message };
    default:
      return unreachable(detail);
  }
}

/** Docker's error for a container that cannot start because it cannot join a network. */
export function attachRefusal(network: string, error: unknown): ApiError {
  const detail = error instanceof AgentError ? error.detail : undefined;
  const message = errorMessage(error);
  const why =
    detail?.code === 'SWARM_NOT_FOUND'
      ? `rpc error: code = NotFound desc = network ${network} not found`
      : error instanceof SwarmError
        ? swarmRefusal(error.detail, message).message
        : message;
  return new ApiError(
    { code: 'API_NOT_ATTACHED' },
    `Could not attach to network ${network}: ${why}`,
    { cause: error },
  );
}

export function apiRefusal(detail: ApiErrorDetail, message: string): ApiRefusal {
  if (detail.code === 'API_CONTROL_REFUSED') return rpcRefusal(detail.status, message);
  return { status: API_STATUS[detail.code], message };
}
