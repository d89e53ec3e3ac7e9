/** Finds the settings of a valid configuration that do not fit this host, for `shoal agent --validate`. */
import { readFileSync, statSync } from 'node:fs';
import { attempt } from '../../base/attempt.ts';
import { bindAddresses, listOwnAddresses } from '../../dataplane/services/proxy/index.ts';
import { PreflightError } from '../../model/preflight-error.ts';
import type { AgentConfig } from './config.ts';
import { findListenProblems } from './listen-check.ts';
import { checkOutsideSubnet } from './preflight.ts';

function findSubnetOverlap(subnet: string | undefined): string[] {
  try {
    checkOutsideSubnet(subnet);
    return [];
  } catch (error) {
    if (error instanceof PreflightError) return [error.message];
    throw error;
  }
}

/** A modem's interface may appear later, so a missing one is no error. */
function findMissingUplinks(uplinks: readonly string[]): string[] {
  if (uplinks.length === 0) return [];
  // Unlike sysfs, this file follows the network namespace. It also lists links without an address.
  const lines = readFileSync('/proc/net/dev', 'utf8').split('\n');
  const present = new Set(lines.map((line) => line.split(':', 1)[0]?.trim()));
  const missing = uplinks.filter((name) => !present.has(name));
  if (missing.length === 0) return [];
  return [
    `uplinks names ${missing.join(', ')}, which this host lacks: unless it is plugged in later, choose an interface that 'ip link' lists, and not a NetworkManager connection`,
  ];
}

/** Returns each cause with its remedy. It creates no file, and does not disturb a running agent. */
export async function findHostWarnings(config: AgentConfig): Promise<string[]> {
  const { ingressBind, logFile, outsideSubnet } = config;
  const warnings = [
    ...(await findListenProblems(config)),
    ...findSubnetOverlap(outsideSubnet),
    ...findMissingUplinks(config.uplinks),
  ];
  if (bindAddresses(ingressBind, listOwnAddresses()).addresses.length === 0)
    warnings.push(
      "ingress-bind matches no interface or address of this host, so published ports stay closed here: choose one that 'ip address' lists",
    );
  if (logFile !== undefined && attempt(() => statSync(logFile).isDirectory()))
    warnings.push(`log-file ${logFile} is a directory: name a file in it`);
  return warnings;
}
