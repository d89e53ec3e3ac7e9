import { errorMessage } from '../../base/error.ts';
import { firewallFailureLevel } from '../../dataplane/host/index.ts';
import {
  addClientRoutes,
  addDatagramRoutes,
  addOutboundRoutes,
  catchStrayReplies,
  filterIngressLink,
} from '../../dataplane/io/index.ts';
import { ingressAddress6, VIP_MAC_TEXT } from '../../dataplane/overlay/index.ts';
import { hostPortAddresses, hostPortNumberOf } from '../../model/host-port-subnet.ts';
import type { NetworkId } from '../../model/swarm-model.ts';
import type { Log } from '../host/log.ts';
import type { Assigned, Attachment } from './attachment.ts';
import type { HostClient } from './host-client.ts';

type Host = Pick<HostClient, 'acceptReplies'>;

interface IngressNetwork {
  readonly id: NetworkId;
  readonly subnets: readonly { readonly subnet: string }[];
}

/** `connections` means TCP only, and `datagrams` means UDP too. */
type Support = 'none' | 'connections' | 'datagrams';

/**
 * Sets up the routes by which the proxy of published ports connects to tasks from the client's own
 * address. Without them tasks see the proxy's address instead. Restricts a task's interface to its
 * published ports, and can be called again when these change.
 *
 * IPv6 needs an IPv6 address on the interface. If the ingress network has no IPv6 subnet, one is derived
 * from its id.
 *
 * @returns The changed fields of the attachment.
 */
export async function enableTransparentProxy(
  attachment: Attachment,
  { id, subnets }: IngressNetwork,
  { host, log }: { readonly host: Host; readonly log: Log },
): Promise<Partial<Attachment>> {
  const { saved, netns, assigned } = attachment;
  const number = hostPortNumberOf(saved);
  const derived =
    number === undefined
      ? ingressAddress6(id, subnets, saved.addresses)
      : hostPortAddresses(number).cidr6;
  const address4 = saved.addresses.find((cidr) => !cidr.includes(':'));
  const address6 = derived ?? saved.addresses.find((cidr) => cidr.includes(':'));
  if (assigned?.ports !== undefined && netns !== undefined) {
    const cidrs = [address4, address6].filter((cidr) => cidr !== undefined);
    await filterIngressLink(netns, saved.ifname, cidrs, allPortsOf(assigned)).catch(
      async ({ message }: Error) =>
        log[await firewallFailureLevel()](
          { attachment: saved.id, error: message },
          'unpublished ports open on ingress network',
        ),
    );
  }
  const support4 = await enableFamily(attachment, address4, host, log);
  // Other nodes assume that a task which supports IPv6 clients supports IPv4 clients too.
  const support6 =
    support4 === 'none' ? 'none' : await enableFamily(attachment, address6, host, log);
  return {
    ...(support6 !== 'none' &&
      derived !== undefined &&
      !saved.addresses.includes(derived) && {
        saved: { ...saved, addresses: [...saved.addresses, derived] },
      }),
    ...(assigned?.purpose === 'ingress'
      ? support4 !== 'none' && {
          transparentFamilies: support6 === 'none' ? ['ipv4'] : ['ipv4', 'ipv6'],
        }
      : {
          ...(support4 !== 'none' && assigned?.hostPorts && { servesHostPorts: true }),
          ...(support4 === 'datagrams' && { answersDatagrams: true }),
          ...(support4 === 'datagrams' && support6 === 'datagrams' && { answersDatagrams6: true }),
        }),
  };
}

function allPortsOf({ ports, hostPorts }: Assigned) {
  const select = (protocol: 'tcp' | 'udp') =>
    [ports, hostPorts].flatMap((one) => one?.[protocol] ?? []);
  return { tcp: select('tcp'), udp: select('udp') };
}

/** @param cidr The interface's address of this family. */
async function enableFamily(
  { saved, netns, assigned }: Attachment,
  cidr: string | undefined,
  host: Host,
  log: Log,
): Promise<Support> {
  if (cidr === undefined) return 'none';
  let support: Support = 'none';
  try {
    if (assigned?.purpose === 'ingress') {
      const error = await host.acceptReplies(cidr);
      if (error !== undefined)
        log[await firewallFailureLevel()]({ error }, 'host ports open on ingress network');
      return 'datagrams';
    }
    if (assigned?.purpose !== 'task' || netns === undefined) return 'none';
    await addClientRoutes(netns, saved.ifname, cidr, assigned.gatewayMac ?? VIP_MAC_TEXT);
    support = 'connections';
    const ports = allPortsOf(assigned).udp;
    const routes = { name: saved.ifname, address: cidr, ports };
    if (!cidr.includes(':'))
      await addOutboundRoutes(netns, routes).catch(({ message }: Error) =>
        log.info({ attachment: saved.id, error: message }, 'no egress from the ingress address'),
      );
    await catchStrayReplies(netns, saved.ifname, cidr).catch(({ message }: Error) =>
      log.info({ attachment: saved.id, error: message }, "replies follow the task's own rules"),
    );
    if (ports.length === 0) return support;
    await addDatagramRoutes(netns, routes);
    return 'datagrams';
  } catch (error) {
    const detail = { attachment: saved.id, error: errorMessage(error) };
    // Expected on hosts with IPv6 disabled.
    if (cidr.includes(':')) log.debug(detail, 'IPv6 client addresses not preserved');
    else
      log[support === 'none' ? 'warn' : await firewallFailureLevel()](
        detail,
        'client addresses not preserved',
      );
  }
  return support;
}
