/** Names the place where a host's firewall drops packets, and words the rule that allows them. */

import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem, defineProblems } from '../../../model/problem-texts.ts';
import type { Blocker, Traffic } from '../wire/doctor.ts';

const EGRESS = 'shoal-out';
const INGRESS = 'shoal-ingress';

/** The chain of iptables' table `filter` that the traffic passes. */
export const BUILT_IN_CHAINS = {
  in: 'INPUT',
  out: 'OUTPUT',
  to_tasks: 'OUTPUT',
  from_tasks: 'INPUT',
  egress: 'FORWARD',
} as const satisfies Record<Traffic['kind'], string>;

/** Returns words such as `in chain forward of table inet filter`. */
export function describeBlocker({ family, table, chain, program, isGuess }: Blocker): string {
  const place = program === undefined ? `${family} ${table}` : `${table} (${program})`;
  return `${isGuess ? 'probably ' : ''}in chain ${chain} of table ${place}`;
}

/** Returns a remedy with the commands that allow the traffic, in the terms of the program that manages the firewall. */
export function allowRemedy(blocker: Blocker, traffic: Traffic): string {
  const { manager, family, table, chain, program, isPolicy } = blocker;
  const run = (commands: readonly string[]) => `run '${commands.join(' && ')}'`;
  if (manager === 'firewalld') {
    const changes = firewalldChanges(chain, traffic)?.map((one) => `--permanent ${one}`);
    return changes === undefined
      ? `allow the traffic in the zone or policy of firewalld that has the chain ${chain}`
      : run([...changes, '--reload'].map((one) => `firewall-cmd ${one}`));
  }
  const matches = matchesOf(traffic);
  const ufw = (verb: string) =>
    run([`ufw ${traffic.kind === 'egress' ? 'route ' : ''}${verb} ${matches.ufw}`]);
  // ufw appends a rule, which would follow the operator's own rule that drops.
  if (manager === 'ufw' && /^ufw6?-user-/.test(chain))
    return `${ufw('prepend allow')}; if ufw skips it because a rule denies exactly this, leave out "prepend"`;
  if (manager === 'ufw') return ufw('allow');
  // Append the rule if possible, so that the operator's exceptions still apply.
  if (program !== undefined) {
    const start = `${program}${table === 'filter' ? '' : ` -t ${table}`} ${isPolicy ? '-A' : '-I'}`;
    const rules = matches.iptables.map((one) => `${start} ${word(chain)} ${one} -j ACCEPT`);
    return `${run(rules)}, and save the rules`;
  }
  const start = `nft ${isPolicy ? 'add' : 'insert'} rule ${family} ${word(table)} ${word(chain)}`;
  const rules = matches.nft.map((match) => `${start} ${match} accept`);
  return `${run(rules)}, and add the same to that chain in nftables.conf`;
}

/** A name with characters that a shell interprets is left for the operator to fill in. */
export const word = (name: string) => (/^[\w./:-]+$/.test(name) ? name : 'NAME');

const NFT_REPLIES = 'ct state established,related';

/** Returns the traffic in the terms of each program. ufw and firewalld allow replies by themselves. */
function matchesOf(traffic: Traffic): { nft: string[]; iptables: string[]; ufw: string } {
  if ('port' in traffic) {
    const { kind, protocol, port } = traffic;
    return {
      nft: [`${protocol} dport ${port}`],
      iptables: [`-p ${protocol} --dport ${port}`],
      ufw: `${kind === 'out' ? 'out ' : ''}${port}/${protocol}`,
    };
  }
  return {
    egress: {
      nft: [`iifname ${EGRESS}`, `oifname ${EGRESS} ${NFT_REPLIES}`],
      // Shoal's own rules drop all but replies, and a rule without matches can be saved by nft too.
      iptables: [`-i ${EGRESS}`, `-o ${EGRESS}`],
      ufw: `in on ${EGRESS}`,
    },
    to_tasks: {
      nft: [`oifname ${INGRESS}`],
      iptables: [`-o ${INGRESS}`],
      ufw: `out on ${INGRESS}`,
    },
    from_tasks: {
      nft: [`iifname ${INGRESS} ${NFT_REPLIES}`],
      iptables: [`-i ${INGRESS} -m conntrack --ctstate ESTABLISHED,RELATED`],
      ufw: `in on ${INGRESS}`,
    },
  }[traffic.kind];
}

/** A zone's own chain ends with its target. Other chains hold rules that the operator wrote in order to drop. */
function firewalldChanges(chain: string, traffic: Traffic): string[] | undefined {
  if (/_(?:pre|deny|post)$|_policy_/.test(chain)) return undefined;
  // The zone `trusted` would be shorter, but opens all ports of the host to tasks.
  if (traffic.kind === 'egress')
    return [
      '--new-zone=shoal-tasks',
      `--zone=shoal-tasks --change-interface=${EGRESS}`,
      '--new-policy=shoal-egress',
      '--policy=shoal-egress --add-ingress-zone=shoal-tasks',
      '--policy=shoal-egress --add-egress-zone=ANY',
      '--policy=shoal-egress --set-target=ACCEPT',
    ];
  if (traffic.kind !== 'in') return undefined;
  const zone = /^(?:filter_)?IN_([\w-]+)$/.exec(chain)?.[1];
  return [`${zone ? `--zone=${zone} ` : ''}--add-port=${traffic.port}/${traffic.protocol}`];
}

/** How far a connection from a task to an address outside the host got. */
export interface EgressProbe {
  readonly address: string;
  /**
   * `sent`: the host has not seen the request. `received`: it has not passed it on. `unmasqueraded`: the request left
   * with the task's address. `left`: no answer came, which says nothing about this host. `answered`: the host has not
   * passed the answer on.
   */
  readonly stage: 'sent' | 'received' | 'unmasqueraded' | 'left' | 'answered' | 'complete';
  readonly blocker: Blocker | undefined;
  /** How far the host's own connection to the address got. */
  readonly hostStage?: EgressProbe['stage'] | undefined;
}

const createEgressProblem = defineProblems({
  'no_egress/unanswered': (f: { address: string }) => ({
    text: `tasks have no egress: ${f.address} answers the host, but not the connections that it forwards for tasks`,
    remedy:
      "check whether the host's policy routing or NAT rules give forwarded packets another link or source address, and whether the network filters by TTL",
  }),
  'no_egress/route': (f: { address: string; drop: { place: string; remedy: string } }) => ({
    text: `this gateway does not forward routed connections to ${f.address}; the firewall drops them ${f.drop.place}`,
    remedy: `${f.drop.remedy}; but change nothing if you block this destination on purpose`,
  }),
});

/** The remedy goes before the rule that drops, which may close only the LAN. */
const UNLESS_DELIBERATE =
  'but change nothing if you restrict tasks on purpose, since only nearby addresses were tried';

/** One target that tasks can reach is enough: the operator may have closed the others on purpose. */
export function egressProblems(all: readonly EgressProbe[]): DetectedProblem[] {
  if (all.some(({ stage }) => stage === 'complete')) return [];
  // Tasks need not reach what the host cannot reach either.
  const probes = all.filter(
    ({ hostStage = 'left' }) => hostStage === 'left' || hostStage === 'complete',
  );
  const lost = probes.find(({ stage }) => stage === 'answered');
  const left = probes.filter(({ stage }) => stage === 'left');
  if (lost === undefined && left.length > 0) {
    const unanswered = left.find(({ hostStage }) => hostStage === 'complete');
    return unanswered ? [createEgressProblem('no_egress/unanswered', unanswered)] : [];
  }
  const probe = lost ?? probes.find((one) => one.blocker) ?? probes[0];
  if (probe === undefined || probe.stage === 'left' || probe.stage === 'complete') return [];
  const { address, stage, blocker } = probe;
  const drop =
    blocker === undefined || stage === 'sent' || stage === 'unmasqueraded'
      ? undefined
      : { place: describeBlocker(blocker), remedy: allowRemedy(blocker, { kind: 'egress' }) };
  const problem = createProblem('no_egress/lost', { address, stage, drop });
  if (drop === undefined || blocker?.isPolicy) return [problem];
  return [{ ...problem, remedy: `${problem.remedy}; ${UNLESS_DELIBERATE}` }];
}

/**
 * Reports the first routed destination that a gateway's firewall blocks. A probe to a device that is switched off never
 * leaves the host either, so an untraced firewall is blamed only if the host itself reaches the device.
 */
export function gatewayProblems(probes: readonly EgressProbe[]): DetectedProblem[] {
  for (const { address, stage, blocker, hostStage } of probes) {
    if (blocker === undefined || stage === 'complete') continue;
    if (blocker.isGuess && hostStage !== 'complete') continue;
    const drop = {
      place: describeBlocker(blocker),
      remedy: allowRemedy(blocker, { kind: 'egress' }),
    };
    return [createEgressProblem('no_egress/route', { address, drop })];
  }
  return [];
}
