import { existsSync, readFileSync } from 'node:fs';
import { networkInterfaces, release } from 'node:os';
import { isInstalled } from '../../base/io/is-installed.ts';
import { EGRESS_BRIDGE } from '../../dataplane/host/index.ts';
import { findOverlap } from '../../model/egress-subnet.ts';
import { isKernelTooOld } from '../../model/host-minimums.ts';
import { type PreflightCode, PreflightError } from '../../model/preflight-error.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem } from '../../model/problem-texts.ts';

const unmet = (code: PreflightCode, cause: DetectedProblem) => new PreflightError({ code }, cause);

/** Required capabilities, with their bit numbers from linux/capability.h. */
const CAPABILITIES = [
  { bit: 12, name: 'CAP_NET_ADMIN', why: 'to create TAP devices and set addresses' },
  { bit: 21, name: 'CAP_SYS_ADMIN', why: 'to enter network namespaces' },
] as const;

/** @param capEffHex `CapEff` of /proc/self/status. */
function missingCapabilities(capEffHex: string): readonly string[] {
  const mask = BigInt(`0x${capEffHex || '0'}`);
  return CAPABILITIES.filter(({ bit }) => ((mask >> BigInt(bit)) & 1n) === 0n).map(
    ({ name, why }) => `${name} (${why})`,
  );
}

const TUN_DEVICE = '/dev/net/tun';
const COMMANDS = [
  { name: 'ip', packageName: 'iproute2' },
  { name: 'nsenter', packageName: 'util-linux' },
] as const;

/** Checks the requirements of the agent. @throws PreflightError */
export function preflight(outsideSubnet?: string, linux = release()): void {
  if (isKernelTooOld(linux))
    throw unmet('PREFLIGHT_KERNEL', createProblem('requirement/kernel', { release: linux }));
  checkOutsideSubnet(outsideSubnet);
  if (process.getuid?.() !== 0)
    throw unmet('PREFLIGHT_NOT_ROOT', createProblem('requirement/root'));
  const status = readFileSync('/proc/self/status', 'utf8');
  const missing = missingCapabilities(/^CapEff:\s*([0-9a-f]+)/m.exec(status)?.[1] ?? '');
  if (missing.length > 0)
    throw unmet('PREFLIGHT_CAPABILITY', createProblem('requirement/capability', { missing }));
  if (!existsSync(TUN_DEVICE))
    throw unmet('PREFLIGHT_DEVICE', createProblem('requirement/tun', { path: TUN_DEVICE }));
  const absent = COMMANDS.find(({ name }) => !isInstalled(name));
  if (absent) throw unmet('PREFLIGHT_COMMAND', createProblem('requirement/command', absent));
}

/** The bridge would take an address of the host's own network. @throws PreflightError */
export function checkOutsideSubnet(
  subnet: string | undefined,
  interfaces = networkInterfaces(),
): void {
  if (subnet === undefined) return;
  for (const [name, addresses = []] of Object.entries(interfaces)) {
    const overlap = findOverlap(
      subnet,
      addresses.flatMap(({ cidr }) => cidr ?? []),
    );
    if (overlap !== undefined && name !== EGRESS_BRIDGE)
      throw new PreflightError(
        { code: 'PREFLIGHT_SUBNET' },
        `outside-subnet ${subnet} overlaps ${overlap} on ${name}: choose a subnet that this host does not use`,
      );
  }
}
