/** The driver option of a network that decides whether a packet's DSCP is copied to the tunnel's outer header. */
export const DSCP_OPTION = 'shoal.copy-dscp';

/** Returns `undefined` if the option is absent or invalid. As with `encrypted`, an empty value means true. */
export function parseDscpOption(text: string | undefined): boolean | undefined {
  if (text === '' || text === 'true') return true;
  return text === 'false' ? false : undefined;
}

/** Encrypted networks must opt in, because the outer header reveals the traffic class (RFC 4301 §5.1.2). */
export function copiesDscp(network: {
  readonly isEncrypted: boolean;
  readonly dscpOption?: boolean;
}): boolean {
  return network.dscpOption ?? !network.isEncrypted;
}
