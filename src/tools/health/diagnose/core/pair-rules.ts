import { entryOf } from '../../../../base/collections.js';
import {
  type Arrivals,
  type Examination,
  type Finding,
  PROBE_COPIES,
  type ProbeAttempt,
  type Probes,
  type Traffic,
} from '../wire/doctor.js';
import { allowRemedy, BUILT_IN_CHAINS, describeBlocker } from './firewall-rules.js';
import { failure, note, warning } from './host-rules.js';

/** A node with the answers that it gave. Its position in the list is its number as a sender. */
export interface Examined {
  readonly id: string;
  readonly hostname: string;
  network?: Examination['network'];
  probes?: Probes | undefined;
  arrivals?: Arrivals | undefined;
}

interface Pair {
  readonly from: Examined;
  readonly to: Examined;
  readonly sender: number;
  readonly sent: Probes[number];
}

interface PortFinding extends Finding {
  /** The published TCP ports that the finding is about. */
  readonly published?: readonly { readonly port: number; readonly service: string }[];
}

/** A finding about one end of a pair. Its text does not name the other end, so that equal ones can be merged. */
type Blame = readonly ['from' | 'to', PortFinding];

export interface PairFinding extends PortFinding {
  readonly node: string;
  /** The other ends of the affected pairs: senders or receivers. */
  readonly from?: string[];
  readonly to?: string[];
}

const VXLAN_PORT = 4789;
const USES = { data: 'overlay', gossip: 'gossip', control: 'control' } as const;

/** Compares what each node sent with what the others received. */
export function pairFindings(nodes: readonly Examined[]): PairFinding[] {
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const merged = new Map<string, PairFinding>();
  for (const [sender, from] of nodes.entries())
    for (const sent of from.probes ?? []) {
      const to = byId.get(sent.node);
      if (to === undefined) continue;
      const pair = { from, to, sender, sent };
      for (const [end, finding] of judge(pair)) {
        const other = end === 'from' ? 'to' : 'from';
        const key = `${pair[end].id} ${finding.text}`;
        const entry = entryOf(
          merged,
          key,
          (): PairFinding => ({ node: pair[end].hostname, ...finding, [other]: [] }),
        );
        entry[other]?.push(pair[other].hostname);
      }
    }
  return [...merged.values(), ...nodes.flatMap(judgeProxy)];
}

/** Returns where a node's firewall has dropped the traffic, and the remedy. @param mayGuess Nothing else explains the loss. */
function findDrop({ arrivals }: Examined, traffic: Traffic, mayGuess = false) {
  const key = (one: Traffic) =>
    'port' in one ? `${one.kind} ${one.port}/${one.protocol}` : one.kind;
  const guess = mayGuess ? arrivals?.untraced : undefined;
  const blocker =
    arrivals?.drops?.find((drop) => key(drop.traffic) === key(traffic))?.blocker ??
    (guess && { ...guess, chain: BUILT_IN_CHAINS[traffic.kind] });
  return blocker && { place: describeBlocker(blocker), remedy: allowRemedy(blocker, traffic) };
}

/** A client completes its handshake with the proxy before the proxy connects to a task. */
function judgeProxy(node: Examined): PairFinding[] {
  const unserved = new Set(node.arrivals?.unserved);
  const ports = node.network?.published.filter(({ port }) => unserved.has(port)) ?? [];
  if (ports.length === 0) return [];
  // A guess needs more evidence: rules for the link would stop all ports.
  const drop =
    findDrop(node, { kind: 'from_tasks' }) ??
    findDrop(node, { kind: 'to_tasks' }, ports.length === node.network?.published.length);
  const describe = (some: typeof ports) =>
    `the proxy accepts connections to ${some.map(({ port, service }) => `${port}/tcp (published by ${service})`).join(', ')}, but reaches no task`;
  const found = (published: typeof ports, text: string, remedy: string) => ({
    node: node.hostname,
    published,
    ...failure('published_port_unserved', text, remedy),
  });
  // Without a common cause, each port may have its own.
  if (drop === undefined)
    return ports.map((one) =>
      found(
        [one],
        describe([one]),
        `run 'shoal trace ${one.service}:${one.port} --published' on this node`,
      ),
    );
  const cause = `the firewall drops its packets on shoal-ingress ${drop.place}`;
  return [found(ports, `${describe(ports)}: ${cause}`, drop.remedy)];
}

const pathOf = (from: Examined, to: Examined) =>
  from.network?.paths.find(({ node }) => node === to.id);

function judge(pair: Pair): Blame[] {
  if (isBehindNat(pair)) {
    const text = 'is behind NAT, and reached through punched holes or relays';
    const nat = note(
      'nat',
      text,
      'for plain VXLAN, forward its ports and advertise the public address',
    );
    return [['to', nat], ...judgeOverlay(pair, false)];
  }
  const { attempts } = pair.sent;
  const ports = attempts.map((attempt) => judgePort(pair, attempt));
  const isDataBlocked = attempts.some(
    ({ use }, index) => use === 'data' && ports[index] !== undefined,
  );
  return [...ports.filter((blame) => blame !== undefined), ...judgeOverlay(pair, isDataBlocked)];
}

/** A path knows that it crosses a NAT, but not at which end: that is the one which no probe reaches. */
function isBehindNat({ from, to, sender, sent }: Pair): boolean {
  if (pathOf(from, to)?.cause !== 'nat' && pathOf(to, from)?.cause !== 'nat') return false;
  if (to.arrivals !== undefined)
    return !to.arrivals.beforeFirewall.some((probe) => probe.sender === sender);
  return !sent.attempts.some(({ protocol, result }) => protocol === 'tcp' && result === 'ok');
}

function judgePort(
  { from, to, sender }: Pair,
  { use, protocol, port, result }: ProbeAttempt,
): Blame | undefined {
  const isIn = (probes: Arrivals['beforeFirewall'] = []) =>
    probes.some(
      (probe) => probe.sender === sender && probe.protocol === protocol && probe.port === port,
    );
  const incoming = { kind: 'in', protocol, port } as const;
  // The list does not name senders, and the firewall may have admitted only another one.
  const isOffloaded =
    use === 'published' &&
    to.arrivals?.offloaded?.includes(port) &&
    isIn(to.arrivals.beforeFirewall) &&
    findDrop(to, incoming) === undefined;
  const isAdmitted = isIn(to.arrivals?.behindFirewall) || isOffloaded;
  if (protocol === 'tcp' ? result === 'ok' : isAdmitted) return undefined;
  const key = `${port}/${protocol}`;
  const published = to.network?.published.filter((one) => one.port === port) ?? [];
  const service = published[0]?.service;
  const what = `${key} (${use === 'published' ? `published by ${service}` : USES[use]})`;
  const blocked = (text: string, remedy: string) =>
    // A published port may be meant for clients only.
    use === 'published'
      ? { ...warning('published_port_blocked', text, remedy), published }
      : failure('port_blocked', text, remedy);

  const hasArrived = isAdmitted || isIn(to.arrivals?.beforeFirewall);
  const outgoing = hasArrived
    ? undefined
    : findDrop(from, { kind: 'out', protocol, port }, result === 'EPERM');
  if (outgoing !== undefined && use === 'published')
    return [
      'from',
      note(
        'not_checked',
        `cannot probe ${what}: its firewall blocks outgoing packets ${outgoing.place}`,
        'try the port from a client',
      ),
    ];
  if (outgoing !== undefined || result === 'EPERM')
    return [
      'from',
      blocked(
        `its firewall blocks outgoing packets to ${what}${outgoing ? ` ${outgoing.place}` : ''}`,
        outgoing?.remedy ?? `allow ${key} in its output rules`,
      ),
    ];
  if (result === 'ENETUNREACH')
    return [
      'from',
      blocked(
        `has no route for ${what}`,
        'add a route, or let the other node advertise a reachable address',
      ),
    ];
  if (to.arrivals === undefined) {
    if (protocol === 'udp') return undefined;
    return [
      'to',
      blocked(
        `${what} accepts no connection (${result})`,
        `check that host and agent run, and that firewalls allow ${key}`,
      ),
    ];
  }
  if (isAdmitted && use === 'published')
    return [
      'to',
      blocked(
        `${what} passes the firewall, but connections fail`,
        `check the way back to the clients, and run 'shoal trace ${service}:${port} --published' on this node`,
      ),
    ];
  if (isAdmitted && result === 'ECONNREFUSED')
    return [
      'to',
      blocked(`${what} refuses connections`, "check the listen address, and read the agent's log"),
    ];
  if (isAdmitted)
    return [
      'to',
      blocked(
        `${what} receives requests, but its replies are lost`,
        'allow established connections in the firewalls, and check the route back',
      ),
    ];
  if (hasArrived) {
    const drop = findDrop(to, incoming, true);
    return [
      'to',
      blocked(
        `${what} reaches the host, whose firewall blocks it${drop ? ` ${drop.place}` : ''}`,
        drop?.remedy ??
          `allow it there, as with 'ufw allow ${key}' or 'firewall-cmd --add-port=${key}'`,
      ),
    ];
  }
  const isOnlyLoss = to.arrivals.beforeFirewall.some((probe) => probe.sender === sender);
  if (
    use === 'data' &&
    port === VXLAN_PORT &&
    isOnlyLoss &&
    (from.network?.isVmware || to.network?.isVmware)
  )
    return [
      'to',
      failure(
        'vmware_nsx',
        `${what} is lost on a path through VMware, where NSX takes this port for itself`,
        "unless a firewall drops it, create the swarm with another port: 'docker swarm init --data-path-port 7789'",
      ),
    ];
  return [
    'to',
    blocked(
      `${what} is lost before it reaches the host`,
      `allow ${key} in this direction in routers, security groups and the sender's firewall`,
    ),
  ];
}

/** @param isExplained The data port is blocked, and reported as such. */
function judgeOverlay({ from, to, sender, sent }: Pair, isExplained: boolean): Blame[] {
  const path = pathOf(from, to);
  const findings: Finding[] = [];
  if (path?.cause === 'small_mtu')
    findings.push(
      warning(
        'path_mtu',
        `the path drops packets above ${path.mtuBytes} bytes; overlays adapt to that`,
        `raise the MTU of the links in between, or set that of ${from.network?.link} to ${path.mtuBytes}`,
      ),
    );
  const frames = to.arrivals?.overlay?.filter((frame) => frame.sender === sender);
  if (frames === undefined || sent.overlayBytes === undefined) {
    const isAgentUp = sent.attempts.some(
      ({ protocol, result }) => protocol === 'tcp' && result === 'ok',
    );
    if (path?.cause === 'port_blocked' && isAgentUp && !isExplained)
      findings.push(
        failure(
          'port_blocked',
          path.reason,
          "run 'shoal doctor' on a manager to find the direction",
        ),
      );
  } else if (frames.length > 0) {
    findings.push(...judgeFrames(frames, sent.overlayBytes, from.network?.link));
  } else if (!isExplained) {
    findings.push(
      failure(
        'overlay_broken',
        'its overlay packets do not arrive',
        "compare paths and counters.drops in 'shoal status' on both nodes, and see 'shoal fault ls'",
      ),
    );
  }
  return findings.map((finding) => ['from', finding]);
}

function judgeFrames(
  frames: NonNullable<Arrivals['overlay']>,
  fullBytes: number,
  link = '',
): Finding[] {
  const intact = (kind: string) =>
    frames.filter((frame) => frame.kind === kind && frame.isIntact).length;
  /** Random loss does not take all of one kind and spare most of another. */
  const failsBeside = (kind: string, control: string) =>
    intact(kind) === 0 && intact(control) > PROBE_COPIES / 2;
  const turnOff = (features: string) =>
    `run 'ethtool -K ${link} ${features}' on this node, and make that permanent`;
  if (failsBeside('offloaded', 'small'))
    return [
      failure(
        'checksum_offload',
        `overlay packets are damaged or lost if ${link} computes their checksums`,
        turnOff('tx off'),
      ),
    ];
  if (failsBeside('full', 'small'))
    return [
      failure(
        'path_mtu',
        `small overlay packets arrive, those of ${fullBytes} bytes do not`,
        `raise the MTU of the links in between, or lower that of ${link}`,
      ),
    ];
  if (failsBeside('segmented', 'full'))
    return [
      failure(
        'segmentation_offload',
        `overlay packets are damaged or lost if ${link} segments them: small requests pass, bulk transfers crawl`,
        turnOff(
          'tx-udp_tnl-segmentation off tx-udp_tnl-csum-segmentation off tx-udp-segmentation off',
        ),
      ),
    ];
  if (intact('small') + intact('full') > PROBE_COPIES) return [];
  return [
    warning(
      'packet_loss',
      'half or more of its overlay packets are damaged or lost',
      "check the links in between; 'shoal status' shows the loss of each path",
    ),
  ];
}
