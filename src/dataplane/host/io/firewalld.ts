/** Installs the policy that lets tasks pass firewalld, whose nftables table rejects what other tables accept. */
import { existsSync, readdirSync } from 'node:fs';
import { rename, rm, writeFile } from 'node:fs/promises';
import { attempt } from '../../../base/attempt.ts';
import { readOrEmpty } from '../../../base/io/read-or-empty.ts';
import { NOT_INSTALLED, runCommand, SysError } from '../../io/index.ts';
import { hasUnmanagedRules, isSameConfiguration, policyFile, richRule } from '../core/firewalld.ts';
import type { FirewalldItem } from '../core/items.ts';
import { hasNftChain } from './nftables.ts';

const ZONES = '/etc/firewalld/zones';
/** Policies need firewalld 0.9. */
const POLICIES = '/etc/firewalld/policies';
/** An exit code of firewall-cmd. */
const INVALID_POLICY = 140;
const LISTINGS = [['--list-all-zones'], ['--list-all-policies'], ['--direct', '--get-all-rules']];

const pathOf = ({ name }: FirewalldItem) => `${POLICIES}/${name}.xml`;
const firewallCmd = (...args: string[]) => runCommand('firewall-cmd', args);
const isRunning = () => hasNftChain('inet', 'firewalld', 'filter_FORWARD');

const changeRuntime = (verb: 'add' | 'remove', { name, subnets }: FirewalldItem) =>
  firewallCmd(`--policy=${name}`, ...subnets.map((one) => `--${verb}-rich-rule=${richRule(one)}`));

/**
 * An operator who has assigned the link to a zone has decided what it may reach.
 *
 * @param isInstalled The policy stays while firewalld restarts.
 */
export function needsPolicy(link: string, isInstalled: boolean): boolean {
  if (!existsSync(POLICIES) || !(isInstalled || isRunning())) return false;
  return !attempt(() => readdirSync(ZONES))?.some(
    (file) => file.endsWith('.xml') && readOrEmpty(`${ZONES}/${file}`).includes(`"${link}"`),
  );
}

export function hasPolicy(policy: FirewalldItem): boolean {
  const file = readOrEmpty(pathOf(policy));
  return policy.subnets.every((subnet) => file.includes(`"${subnet}"`));
}

/**
 * Only a reload activates a new policy. If that would change anything else, the policy waits for the operator's next
 * reload. Many zones forward the tasks' traffic without it, so reporting is left to doctor's probe.
 */
export async function addPolicy(policy: FirewalldItem): Promise<void> {
  const isNew = isRunning() && (await changeRuntime('add', policy)).code === INVALID_POLICY;
  const reloads = isNew && (await isReloadHarmless());
  const path = pathOf(policy);
  await writeFile(`${path}.partial`, policyFile(policy.subnets), { flush: true });
  await rename(`${path}.partial`, path);
  if (!isNew) return;
  // An invalid file would put firewalld into its failed state at the next reload.
  const { code, stderr: output } = await firewallCmd('--check-config');
  if (code !== 0) {
    await rm(path);
    throw new SysError({ code: 'LINK_CHANGE_FAILED', output }, `firewall-cmd: ${output}`);
  }
  if (reloads) await firewallCmd('--reload');
}

/** The running firewalld keeps the policy, without rules, until its next reload. */
export async function removePolicy(policy: FirewalldItem): Promise<void> {
  for (const suffix of ['', '.old']) await rm(pathOf(policy) + suffix, { force: true });
  if (isRunning()) await changeRuntime('remove', policy);
}

async function isReloadHarmless(): Promise<boolean> {
  for (const program of ['iptables-save', 'ip6tables-save']) {
    const { code, stdout } = await runCommand(program, []);
    if (code !== NOT_INSTALLED && (code !== 0 || hasUnmanagedRules(stdout))) return false;
  }
  for (const args of LISTINGS) {
    const [now, saved] = await Promise.all([
      firewallCmd(...args),
      firewallCmd('--permanent', ...args),
    ]);
    if (now.code !== 0 || !isSameConfiguration(now.stdout, saved.stdout)) return false;
  }
  // Sets usually hold bans that exist only at runtime.
  const { code, stdout } = await firewallCmd('--get-ipsets');
  return code === 0 && stdout.trim() === '';
}
