import { existsSync, readFileSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { AgentError } from '../../base/error.js';
import { EGRESS_BRIDGE } from '../../dataplane/host/index.js';
import { findOverlap } from '../../model/egress-subnet.js';
import type { DetectedProblem } from '../../model/problem-codes.js';
import { createProblem, formatProblem } from '../../model/problem-texts.js';

export type PreflightErrorDetail =
  | { readonly code: 'PREFLIGHT_NOT_ROOT' }
  | { readonly code: 'PREFLIGHT_CAPABILITY'; readonly missing: readonly string[] }
  | { readonly code: 'PREFLIGHT_DEVICE'; readonly path: string }
  | { readonly code: 'PREFLIGHT_COMMAND'; readonly command: string }
  | { readonly code: 'PREFLIGHT_SUBNET'; readonly subnet: string }
  /** The data directory cannot be written, or a file in it is corrupt. */
  | { readonly code: 'PREFLIGHT_DATA_DIR'; readonly path: string }
  /** An agent on another host uses the same identity. */
  | { readonly code: 'PREFLIGHT_CLONED' }
  /** Another agent uses the same data directory. */
  | { readonly code: 'PREFLIGHT_LOCKED'; readonly pid: number };

export class PreflightError extends AgentError<PreflightErrorDetail> {
  /** The requirements that `shoal doctor` checks without an agent have one. */
  readonly problem: DetectedProblem | undefined;

  constructor(detail: PreflightErrorDetail, cause: string | DetectedProblem) {
    super(detail, typeof cause === 'string' ? cause : formatProblem(cause));
    this.problem = typeof cause === 'string' ? undefined : cause;
  }
}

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

function commandExists(name: string): boolean {
  const folders = (process.env['PATH'] ?? '/usr/sbin:/usr/bin:/sbin:/bin').split(':');
  return folders.some((folder) => existsSync(`${folder}/${name}`));
}

/** Checks the requirements of the agent. @throws PreflightError */
export function preflight(outsideSubnet?: string): void {
  checkOutsideSubnet(outsideSubnet);
  if (process.getuid?.() !== 0) {
    throw new PreflightError({ code: 'PREFLIGHT_NOT_ROOT' }, createProblem('requirement/root'));
  }
  const status = readFileSync('/proc/self/status', 'utf8');
  const missing = missingCapabilities(/^CapEff:\s*([0-9a-f]+)/m.exec(status)?.[1] ?? '');
  if (missing.length > 0) {
    throw new PreflightError(
      { code: 'PREFLIGHT_CAPABILITY', missing },
      createProblem('requirement/capability', { missing }),
    );
  }
  if (!existsSync(TUN_DEVICE)) {
    throw new PreflightError(
      { code: 'PREFLIGHT_DEVICE', path: TUN_DEVICE },
      createProblem('requirement/tun', { path: TUN_DEVICE }),
    );
  }
  for (const { name, packageName } of COMMANDS) {
    if (commandExists(name)) continue;
    throw new PreflightError(
      { code: 'PREFLIGHT_COMMAND', command: name },
      createProblem('requirement/command', { name, packageName }),
    );
  }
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
        { code: 'PREFLIGHT_SUBNET', subnet },
        `outside-subnet ${subnet} overlaps ${overlap} on ${name}: choose a subnet that this host does not use`,
      );
  }
}
