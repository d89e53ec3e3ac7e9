/** Shoal's firewalld policy, and the conditions under which firewalld may be reloaded for it (ADR 77). */

const familyOf = (subnet: string) => (subnet.includes(':') ? 'ipv6' : 'ipv4');

export const richRule = (subnet: string) =>
  `rule family="${familyOf(subnet)}" source address="${subnet}" accept`;

/**
 * Returns a file in the format of firewalld.policy(5). `ANY` excludes the host itself, so no port of the host opens. The
 * priority puts the policy after the operator's, and before the zone's target.
 */
export function policyFile(subnets: readonly string[]): string {
  return [
    '<?xml version="1.0" encoding="utf-8"?>',
    '<policy priority="32000" target="CONTINUE">',
    ...subnets.map(
      (one) => `  <rule family="${familyOf(one)}"><source address="${one}"/><accept/></rule>`,
    ),
    '  <ingress-zone name="ANY"/>',
    '  <egress-zone name="ANY"/>',
    '</policy>\n',
  ].join('\n');
}

/** Compares two listings of firewall-cmd. Interface bindings, which make a zone active, survive a reload. */
export function isSameConfiguration(runtime: string, permanent: string): boolean {
  const settings = (listing: string) =>
    listing
      .split('\n')
      .filter((line) => !line.startsWith('  interfaces:'))
      .map((line) => line.replace(/ \((?:active|default|default, active)\)$/, ''))
      .join('\n');
  return settings(runtime) === settings(permanent);
}

/** A reload can flush iptables. Returns whether `iptables-save` has rules that neither Docker nor Shoal would restore. */
export function hasUnmanagedRules(saved: string): boolean {
  return saved
    .split('\n')
    .filter((line) => line.startsWith('-A ') && line !== '-A DOCKER-USER -j RETURN')
    .some(
      (line) =>
        line.startsWith('-A DOCKER-USER ') ||
        !(
          /(?:^-A|-j) (?:DOCKER|SHOAL-)/.test(line) ||
          (/ (?:docker0|docker_gwbridge|br-[0-9a-f]{12}) /.test(line) &&
            /-j (?:ACCEPT|MASQUERADE)$/.test(line))
        ),
    );
}
