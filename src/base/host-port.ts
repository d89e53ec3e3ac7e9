export interface HostPort {
  /** An IP address without brackets, or a name. */
  readonly address: string;
  readonly port: number;
}

/**
 * Splits `host:port` or `[v6]:port`. The host may be empty, and the port may be missing, also after an IPv6 address
 * without brackets. Returns `undefined` if there is a port and it is not a number from 0 to 65535.
 */
export function splitHostPort(text: string): { address: string; port?: number } | undefined {
  const [, address = text, port] =
    /^\[([^\]]*)\](?::(.*))?$/.exec(text) ?? /^([^:]*):([^:]*)$/.exec(text) ?? [];
  if (port === undefined) return { address };
  return /^\d{1,5}$/.test(port) && Number(port) <= 65_535
    ? { address, port: Number(port) }
    : undefined;
}

/** Like `splitHostPort`, but the port is required, and so is the host unless it has a default. */
export function parseHostPort(text: string, defaultAddress = ''): HostPort | undefined {
  const { address: given, port } = splitHostPort(text) ?? {};
  const address = given || defaultAddress;
  return address === '' || port === undefined ? undefined : { address, port };
}

/** Puts an IPv6 address in brackets, as in a URL. */
export const formatHost = (address: string) => (address.includes(':') ? `[${address}]` : address);

export const formatHostPort = ({ address, port }: HostPort) => `${formatHost(address)}:${port}`;
