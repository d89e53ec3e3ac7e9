/** The netfilter settings of the peers' hosts. */
import { existsSync } from 'node:fs';
import { run, tryRun } from '../../test/support/run.ts';

const CALL_IPTABLES = 'net/bridge/bridge-nf-call-iptables';

/** Loading the module here would change the filtering on the host's own bridges. */
export const whyNoBridgeNetfilter = (): string | undefined =>
  existsSync(`/proc/sys/${CALL_IPTABLES}`)
    ? undefined
    : "br_netfilter is not loaded: run 'modprobe br_netfilter'";

/** Docker Swarm passes bridged packets through netfilter. That costs CPU time, and the peers work without it. */
export function setBridgeNetfilter(netns: string, isOn: boolean): void {
  // Without the module it is off, and `-e` ignores the missing setting.
  run('ip', 'netns', 'exec', netns, 'sysctl', isOn ? '-qw' : '-qew', `${CALL_IPTABLES}=${+isOn}`);
}

const flowtableOn = (devices: string) => `table ip fast {
  flowtable established { hook ingress priority 0; devices = { ${devices} }; }
  chain through { type filter hook forward priority 0; meta l4proto tcp flow add @established; }
}`;

export const hasFlowtables = (): boolean => tryRun('unshare', '--net', 'nft', flowtableOn('lo'));

/** Lets established TCP connections between the devices skip routing and netfilter, if the kernel can. */
export function addFlowtable(netns: string, devices: readonly string[]): void {
  if (hasFlowtables()) run('ip', 'netns', 'exec', netns, 'nft', flowtableOn(devices.join(', ')));
}
