import type { AttachTarget, DetachRequest, LocalAttachment } from '../../api/index.ts';
import type { Guest, GuestLinks } from '../../data-process/guests/model/guest.ts';
import { netnsPathOf, netnsPathOfPid, type TargetPorts } from '../../dataplane/io/index.ts';
import type { EndpointRecord } from '../../dataplane/overlay/index.ts';
import type { TaskObject } from '../../model/service-model.ts';
import type { AttachmentId, NetworkId } from '../../model/swarm-model.ts';
import type { SavedAttachment } from '../host/state-file.ts';

/** An interface of this node in an overlay network. Its id is also the id of its port in the tables. */
export interface Attachment {
  readonly saved: SavedAttachment;
  readonly vni: number;
  readonly mtuBytes: number;
  /** Path of the network namespace; `undefined`: the agent's own. */
  readonly netns: string | undefined;
  /** `waiting` until the interface is configured. */
  readonly state: 'up' | 'waiting';
  /** Address families in which this host accepts replies to its clients' addresses on this interface. */
  readonly transparentFamilies?: readonly ('ipv4' | 'ipv6')[];
  /** UDP datagrams may keep the client's source address: see `EndpointRecord.answersDatagrams`. */
  readonly answersDatagrams?: boolean;
  readonly answersDatagrams6?: boolean;
  /** The interface's filter and routes are set up for `Assigned.hostPorts`. */
  readonly servesHostPorts?: true;
  /** `assigned` is absent for attachments requested through this node's API. */
  readonly assigned?: Assigned;
}

/** Properties of an attachment that the managers created. Not saved: assigned again after a restart. */
export interface Assigned {
  /** `ingress`: the host's own interface in the ingress network. `gateway`: the router of a network's routes. */
  readonly purpose: 'ingress' | 'task' | 'gateway';
  readonly service?: NonNullable<EndpointRecord['service']>;
  /** A task's published ports. They matter on the ingress network only. */
  readonly ports?: TargetPorts;
  /** Its ports in host mode, which do not follow updates of the service. */
  readonly hostPorts?: TargetPorts;
  /** All clients of a host-port link enter through this node, so replies go directly to the node's MAC. */
  readonly gatewayMac?: string;
  readonly endpointState?: NonNullable<EndpointRecord['state']>;
  readonly isFailing?: true;
  readonly hostname?: string;
  readonly isWaiting?: true;
}

/** Path of the target's network namespace; `undefined`: the agent's own. */
export function netnsOf(target: AttachTarget): string | undefined {
  switch (target.kind) {
    case 'netns':
      return netnsPathOf(target.path);
    case 'pid':
      return netnsPathOfPid(target.pid);
    case 'host':
    case 'tap':
      return undefined;
  }
}

/** Returns `undefined` unless the attachment is a virtual machine's. */
export function guestLinksOf({
  target,
  ifname,
  gateways = [],
}: SavedAttachment): GuestLinks | undefined {
  return target.kind === 'tap' ? { tap: target.name, port: ifname, gateways } : undefined;
}

export function guestOf(saved: SavedAttachment, mtuBytes: number): Guest | undefined {
  const links = guestLinksOf(saved);
  const { name, mac, addresses, networkId, networkName } = saved;
  return links && { ...links, name, mac, addresses, mtuBytes, networkId, networkName };
}

export function matches({ saved, netns }: Attachment, request: DetachRequest): boolean {
  if (request.id !== undefined && !saved.id.startsWith(request.id)) return false;
  const { network = saved.networkId } = request;
  if (network !== saved.networkName && network !== saved.networkId) return false;
  if (request.netns !== undefined && netns !== netnsPathOf(request.netns)) return false;
  if (request.pid !== undefined && netns !== netnsPathOfPid(request.pid)) return false;
  if (request.tap !== undefined && guestLinksOf(saved)?.tap !== request.tap) return false;
  return request.host !== true || saved.target.kind === 'host';
}

/** The attachment as the API returns it. */
export function viewAttachment({ saved, mtuBytes, state }: Attachment): LocalAttachment {
  return {
    id: saved.id as AttachmentId,
    networkId: saved.networkId as NetworkId,
    networkName: saved.networkName,
    target: saved.target,
    ifname: saved.ifname,
    addresses: saved.addresses,
    mac: saved.mac,
    name: saved.name,
    aliases: saved.aliases,
    mtuBytes,
    state,
    ...(saved.container !== undefined && { container: saved.container }),
  };
}

export function hostTargetPorts({ ports }: Pick<TaskObject, 'ports'>): Pick<Assigned, 'hostPorts'> {
  const own = ports.filter(({ publishMode }) => publishMode === 'host');
  return own.length === 0 ? {} : { hostPorts: toTargetPorts(own) };
}

export function toTargetPorts(
  published: readonly { readonly protocol: string; readonly targetPort: number }[],
): TargetPorts {
  const select = (wanted: string) =>
    published.flatMap(({ protocol, targetPort }) => (protocol === wanted ? targetPort : []));
  return { tcp: select('tcp'), udp: select('udp') };
}
