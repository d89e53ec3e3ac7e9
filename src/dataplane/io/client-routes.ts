import { runIpBatch } from './link.js';
import { SysError } from './sys.js';

/**
 * Policy routing for clients outside the overlay. The proxy of published ports connects to tasks from
 * the client's own address, so the task must send its replies through the ingress network, and the
 * proxy's node must accept them although the address is not its own.
 */

/** Routing table, and priority of the first rule; unlikely to be used by others. */
export const CLIENT_TABLE = 9474;
/** Next hops in a task's namespace, with the MAC of the VTEP. Link-local, so they conflict with nothing. */
export const GATEWAY4 = '169.254.94.74';
const GATEWAY6 = 'fe80::9474';
/**
 * Source address of neighbour solicitations on the proxy's node. The link-local address that the kernel
 * assigns is tentative for a second.
 */
const SOLICITOR6 = 'fe80::9475/64';

/**
 * Routes a task's replies to clients through the link, to `mac`. Connections that the task opens keep
 * their routes. If `cidr` is an IPv6 address, it is also added to the link.
 *
 * @param cidr The task's address on the link.
 * @throws SysError NETNS_NOT_FOUND, LINK_CHANGE_FAILED.
 */
export async function addClientRoutes(
  netns: string | undefined,
  name: string,
  cidr: string,
  mac: string,
): Promise<void> {
  const table = `table ${CLIENT_TABLE}`;
  const address = cidr.replace(/\/.*$/, '');
  const isV6 = address.includes(':');
  const gateway = isV6 ? GATEWAY6 : GATEWAY4;
  await runWithRules(
    netns,
    [
      ...(isV6 ? [`address replace ${cidr} dev ${name} nodad`] : []),
      `neigh replace ${gateway} lladdr ${mac} dev ${name} nud permanent`,
      `route replace default via ${gateway} dev ${name} onlink src ${address} ${table}`,
      // Specific routes of the main table take precedence; only its default route is skipped.
      `rule add from ${address} table main suppress_prefixlength 0 pref ${CLIENT_TABLE}`,
      `rule add from ${address} ${table} pref ${CLIENT_TABLE + 1}`,
    ],
    isV6,
  );
}

/**
 * Makes this host accept packets from the link for any destination address: replies to the proxy's
 * connections. If `cidr` is an IPv6 address, it is also added to the link.
 *
 * @param cidr This node's address on the link; determines the address family.
 * @throws SysError LINK_CHANGE_FAILED.
 */
export async function acceptReplies(name: string, cidr: string): Promise<void> {
  const isV6 = cidr.includes(':');
  const all = allOf(isV6);
  const table = `table ${CLIENT_TABLE}`;
  await runWithRules(
    undefined,
    [
      ...(isV6 ? [cidr, SOLICITOR6] : []).map((own) => `address replace ${own} dev ${name} nodad`),
      `route replace local ${all} dev lo ${table}`,
      `rule add from ${all} iif ${name} ${table} pref ${CLIENT_TABLE}`,
    ],
    isV6,
  );
}

/** Reverts `acceptReplies` for both families, also if it was only partly done. */
export async function stopAcceptingReplies(name: string): Promise<void> {
  for (const isV6 of [false, true]) {
    const all = allOf(isV6);
    const table = `table ${CLIENT_TABLE}`;
    const rule = `rule del from ${all} iif ${name} ${table} pref ${CLIENT_TABLE}`;
    const route = `route del local ${all} dev lo ${table}`;
    for (const line of [rule, route])
      await runIpBatch(undefined, [line], isV6).catch(() => undefined);
  }
}

/**
 * Runs `ip` commands of which the last ones add rules. iproute2 cannot replace rules: if they exist,
 * they are kept.
 */
async function runWithRules(
  netns: string | undefined,
  lines: readonly string[],
  isV6: boolean,
): Promise<void> {
  try {
    await runIpBatch(netns, lines, isV6);
  } catch (error) {
    const isFailure = error instanceof SysError && error.detail.code === 'LINK_CHANGE_FAILED';
    if (!isFailure || !/File exists/.test(error.detail.output)) throw error;
  }
}

/**
 * Adds rules of one address family; existing ones are kept.
 *
 * @throws SysError NETNS_NOT_FOUND, LINK_CHANGE_FAILED.
 */
export async function addIpRules(
  netns: string,
  lines: readonly string[],
  isV6: boolean,
): Promise<void> {
  for (const line of lines) await runWithRules(netns, [line], isV6);
}

function allOf(isV6: boolean): string {
  return isV6 ? '::/0' : '0.0.0.0/0';
}
